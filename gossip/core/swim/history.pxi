# history.pxi: the last events of each member that was suspected, failed or left, for `why`.

cdef struct history_t:
    uint64_t count                      # events ever added
    bint is_down                        # since it last joined or refuted
    event_t[HISTORY_FACTS_MAX] events   # a ring; `since_ns` is the time of the event

cdef struct histories_t:
    uint64_t changes
    uint32_t count                          # of the used indexes
    uint64_t[HISTORY_MEMBERS_MAX] names     # their hashes
    uint64_t[HISTORY_MEMBERS_MAX] changed   # `changes` at the last event
    history_t* members[HISTORY_MEMBERS_MAX]


cdef uint32_t histories_find(const histories_t* self, uint64_t name) noexcept nogil:
    """The index of this name; NONE if it has no history."""
    cdef uint32_t at
    for at in range(self.count):
        if self.names[at] == name:
            return at
    return NONE


cdef uint32_t histories_claim(histories_t* self) noexcept nogil:
    """An unused index, or else the one that has not changed for longest; NONE if out of memory."""
    cdef uint32_t at, oldest = 0
    cdef uint64_t lowest = UINT64_MAX
    if self.count < HISTORY_MEMBERS_MAX:
        self.members[self.count] = <history_t*>calloc(1, sizeof(history_t))
        if self.members[self.count] == NULL:
            return NONE
        self.count += 1
        return self.count - 1
    for at in range(self.count):
        if self.changed[at] < lowest:
            oldest, lowest = at, self.changed[at]
    return oldest


cdef bint histories_add(histories_t* self, table_t* table, int64_t now_ns, const event_t* event,
                        slice_t data) noexcept nogil:
    """Records an event that means trouble, or follows some. Returns False if out of memory."""
    cdef bint is_back = event.kind in (EVENT_JOINED, EVENT_REFUTED)
    cdef bint is_down = event.kind in (EVENT_UNREACHED, EVENT_FAILED, EVENT_LEFT)
    cdef bint is_trouble = is_down or event.kind in (
        EVENT_SUSPECTED, EVENT_CONFIRMED, EVENT_UDP_FAILS, EVENT_ELSEWHERE)
    if not (is_trouble or is_back or event.kind == EVENT_REAPED):
        return True
    cdef uint64_t name = table_hash(table, identity_name(event.identity))
    cdef uint32_t at = histories_find(self, name)
    if at == NONE:
        if not is_trouble:
            return True
        at = histories_claim(self)
        if at == NONE:
            return False
        self.names[at], self.members[at].count, self.members[at].is_down = name, 0, False
    cdef history_t* history = self.members[at]
    if event.kind == EVENT_UNREACHED and history.is_down:
        return True
    cdef uint8_t* copy = <uint8_t*>malloc(data.len + 1)
    if copy == NULL:
        return False
    if data.len:
        memcpy(copy, data.ptr, data.len)
    cdef event_t* kept = &history.events[history.count % HISTORY_FACTS_MAX]
    identity_retain(event.identity)
    event_release(kept, table.identities)
    kept[0] = event[0]
    kept.data, kept.size, kept.since_ns = copy, data.len, now_ns
    history.is_down = is_down or (history.is_down and not is_back)
    history.count += 1
    self.changes += 1
    self.changed[at] = self.changes
    return True


cdef void histories_copy(const histories_t* self, uint64_t name, events_t* to) noexcept nogil:
    cdef uint32_t at = <uint32_t>NONE if self == NULL else histories_find(self, name)
    cdef uint64_t i, count = 0
    cdef event_t event
    if at != NONE:
        count = self.members[at].count
    for i in range(count - min(count, <uint64_t>HISTORY_FACTS_MAX), count):
        event = self.members[at].events[i % HISTORY_FACTS_MAX]
        events_push(to, &event, slice_of(event.data, event.size))


cdef void histories_free(histories_t* self, identities_t* identities) noexcept nogil:
    cdef uint32_t at, i
    for at in range(0 if self == NULL else self.count):
        for i in range(<uint32_t>HISTORY_FACTS_MAX):
            event_release(&self.members[at].events[i], identities)
        free(self.members[at])
    free(self)
