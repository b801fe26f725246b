# dedup.pxi: detects duplicate user events and queries (Serf §10, §11.3). It stores opaque 64-bit
# keys by Lamport time.
#
# The ring buffer has a slot for each recent time, and a new time reuses the slot of an old one. A
# slot holds a limited number of keys, so a flood with a single time is refused.

cdef enum DedupVerdict:
    DEDUP_NEW
    DEDUP_OLD                   # older than the ring, or than `minimum`
    DEDUP_SEEN
    DEDUP_FULL                  # too many keys with that time, or no memory

cdef struct moment_t:
    uint64_t ltime
    uint32_t count              # keys; 0: the slot is empty
    uint32_t capacity
    uint64_t* keys
    buffer_t kept               # event bytes, stored for replay in a push/pull
    uint32_t kept_count

cdef struct dedup_t:
    moment_t* ring
    uint32_t size
    uint64_t minimum            # earlier times are rejected regardless of the clock
    size_t kept_bytes           # of all slots
    uint64_t counted            # times before this were checked by dedup_missed; 0: none yet


cdef bint dedup_init(dedup_t* self, uint32_t size) noexcept nogil:
    memset(self, 0, sizeof(dedup_t))
    self.ring = <moment_t*>calloc(size, sizeof(moment_t))
    self.size = size if self.ring != NULL else 0
    return self.ring != NULL


cdef void dedup_free(dedup_t* self) noexcept nogil:
    cdef uint32_t i
    for i in range(self.size):
        free(self.ring[i].keys)
        buffer_free(&self.ring[i].kept)
    free(self.ring)
    memset(self, 0, sizeof(dedup_t))


cdef void moment_restart(dedup_t* self, moment_t* moment, uint64_t ltime) noexcept nogil:
    """Reuses the slot for another time. The key array stays allocated."""
    self.kept_bytes -= moment.kept.len
    buffer_free(&moment.kept)
    moment.kept_count = 0
    moment.count = 0
    moment.ltime = ltime


cdef bint moment_has(const moment_t* moment, uint64_t key) noexcept nogil:
    cdef uint32_t i
    for i in range(moment.count):
        if moment.keys[i] == key:
            return True
    return False


cdef bint moment_add(moment_t* moment, uint64_t key) noexcept nogil:
    if moment.count == MOMENT_MAX:
        return False
    if moment.count == moment.capacity and not array_grow(
            <void**>&moment.keys, &moment.capacity, sizeof(uint64_t), 2):
        return False
    moment.keys[moment.count] = key
    moment.count += 1
    return True


cdef int dedup_check(dedup_t* self, uint64_t clock, uint64_t ltime, uint64_t key,
                   moment_t** at) noexcept nogil:
    """Checks whether the key of an event or query with Lamport time `ltime` is new, and returns a
    DedupVerdict. A new key is stored, and `at` is set to its slot. The caller must already have
    advanced `clock` past `ltime`."""
    cdef moment_t* moment = &self.ring[ltime % self.size]
    if ltime < self.minimum or (clock > self.size and ltime < clock - self.size):
        return DEDUP_OLD
    if moment.count == 0 or moment.ltime != ltime:
        moment_restart(self, moment, ltime)
    elif moment_has(moment, key):
        return DEDUP_SEEN
    if not moment_add(moment, key):
        return DEDUP_FULL
    at[0] = moment
    return DEDUP_NEW


cdef bint dedup_store(dedup_t* self, moment_t* moment, slice_t bytes) noexcept nogil:
    """Stores bytes in a slot. Returns False if the limit is reached."""
    if self.kept_bytes + bytes.len > EVENTS_KEPT_BYTES_MAX or not buffer_append(
            &moment.kept, bytes.ptr, bytes.len):
        return False
    self.kept_bytes += bytes.len
    moment.kept_count += 1
    return True


# -- missed events. A Lamport clock advances only when an event is sent, so every time up to the
# clock belongs to an event. If a time leaves the ring without having had a slot, its event was
# lost.

cdef void dedup_count_from(dedup_t* self, uint64_t clock, uint64_t other) noexcept nogil:
    """Sets the Lamport time from which missed events are counted. Called on a join, so that events
    from before the join, here or at the peer, do not count as missed."""
    self.counted = max(self.counted if self.counted else clock, other)


cdef uint64_t dedup_missed(dedup_t* self, uint64_t clock) noexcept nogil:
    """Counts the missed events among the times that have left the ring since the last call."""
    cdef uint64_t end = clock - self.size if clock > self.size else 0
    cdef uint64_t begin = max(self.counted, self.minimum)
    cdef uint64_t missed, i
    cdef const moment_t* moment
    if self.counted == 0 or begin >= end:
        return 0
    self.counted = end
    missed = end - begin
    for i in range(begin, begin + min(missed, <uint64_t>self.size)):
        moment = &self.ring[i % self.size]
        missed -= moment.count > 0 and begin <= moment.ltime < end
    return missed
