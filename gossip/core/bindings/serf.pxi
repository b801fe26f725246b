# serf.pxi: the class Serf, the Python binding of the Serf layer. Like Swim, whose lock it uses, it
# validates and converts arguments and results, and has no protocol logic.

cdef serf_settings_t _NO_SERF_SETTINGS
cdef tuple _SERF_SETTINGS = tuple(<object>_NO_SERF_SETTINGS)
assert len(_SERF_SETTINGS) * sizeof(int64_t) == sizeof(serf_settings_t)

cdef dict _REPLY_ERRORS = {
    REPLY_SENT_BEFORE: "response already sent", REPLY_LATE: "response is past the deadline",
}


cdef int check_serf_settings(const serf_settings_t* settings) except -1:
    cdef int64_t* field = <int64_t*>settings
    for i, name in enumerate(_SERF_SETTINGS):
        if field[i] < 0:
            raise ValueError(f"{name}: {field[i]} is below 0")
    for name, size in (("event_buffer", settings.event_buffer),
                       ("query_buffer", settings.query_buffer)):
        if not 1 <= size <= SERF_BUFFER_MAX:
            raise ValueError(f"{name}: {size}, not within 1 to {SERF_BUFFER_MAX}")
    if settings.user_event_size_limit > USER_EVENT_BYTES_MAX:
        raise ValueError(f"user_event_size_limit: {settings.user_event_size_limit}, at most "
                         f"{USER_EVENT_BYTES_MAX} are allowed")
    for name, size in (("query_size_limit", settings.query_size_limit),
                       ("query_response_size_limit", settings.query_response_size_limit)):
        if size > QUERY_BYTES_MAX:
            raise ValueError(f"{name}: {size}, at most {QUERY_BYTES_MAX} fit")
    return 0


cdef slice_t view_or_nil(object payload) except *:
    """A view of bytes; None is nil."""
    return slice_nil() if payload is None else view_of(payload)


@cython.final
@cython.no_gc_clear                  # `swim` owns `serf`, so the GC must not clear it first
cdef class Serf:
    """The Serf layer of one node: statuses, user events, queries. See `_core.pyi`."""

    cdef Swim swim
    cdef serf_t* serf

    def __cinit__(self, Swim swim not None, settings):
        cdef serf_settings_t values
        cdef swim_t* s
        cdef bint late
        cdef bint attached = False
        read_numbers(<int64_t*>&values, _SERF_SETTINGS, settings)
        check_serf_settings(&values)
        s = swim._acquire()
        late = s.started or s.self_row != NONE or s.delegate != NULL
        if not late:
            attached = serf_attach(s, &values)
        swim._release()
        if late:
            raise RuntimeError("the node was started before, or has a Serf layer")
        if not attached:
            raise MemoryError()
        self.swim = swim
        self.serf = serf_of(s)

    # --- user events ---

    def event(self, bytes name not None, payload, bint coalesce, int64_t now):
        cdef slice_t name_ = view_of(name)
        cdef slice_t payload_ = view_or_nil(payload)
        cdef int64_t limit = self.serf.settings.user_event_size_limit
        cdef uint8_t[SERF_HEAD_BYTES + USER_EVENT_BYTES_MAX] bytes_
        cdef writer_t writer = writer_of(bytes_, SERF_HEAD_BYTES + USER_EVENT_BYTES_MAX)
        cdef int64_t size = <int64_t>name_.len + payload_.len
        cdef swim_t* s
        cdef int64_t room
        cdef uint64_t ltime = 0
        cdef bint fits, has_room
        if size > limit:
            raise ValueError(f"user event exceeds configured limit of {limit} bytes before "
                             "encoding")
        s = self.swim._enter(now)
        serf_encode_event(s, name_, payload_, coalesce, &writer)
        size = writer_len(&writer)
        room = gossip_capacity(s) - USER_PART_BYTES
        fits = not writer.full and size <= limit and size <= room
        has_room = serf_can_queue_event(s)
        if fits and has_room:
            ltime = serf_send_event(s, writer_slice(&writer))
        self.swim._release()
        if not fits and size <= limit:
            raise ValueError(f"user event: {size} bytes encoded, at most {room} fit beside a "
                             "packet's headers")
        if not fits:
            raise ValueError(f"encoded user event exceeds configured limit of {limit} bytes after "
                             "encoding")
        if not has_room:
            raise RuntimeError(f"{self.serf.settings.event_buffer} user events are being sent")
        return ltime

    def drain(self, int64_t now):
        cdef uint32_t request = serf_drain(self.swim._enter(now))
        self.swim._release()
        if request == 0:
            raise RuntimeError("a drain is already running")
        return request

    # --- queries ---

    def rows_of(self, names):
        cdef list encoded = []
        cdef list rows = []
        cdef slice_t view
        cdef const serf_member_t* member
        cdef uint32_t row
        from array import array  # here, because `import gossip` must not load it
        for name in names:
            view = view_of_name(name, encoded)
            self.swim._acquire()
            member = serf_find(&self.serf.table, view)
            row = NONE if member == NULL else member.number
            self.swim._release()
            rows.append(row)
        return array("I", rows)

    def query(self, bytes name not None, payload, int64_t now, *, nodes=(), tags=(),
              bint ack=False, bint no_broadcast=False, relay_factor=0, int64_t timeout_ns=0,
              bytes awaited=None, bint acks_answer=False, bint patient=False):
        cdef query_t query
        cdef bytes filters = encode_filters(nodes, tags)
        if not 0 <= relay_factor <= RELAY_FACTOR_MAX:
            raise ValueError(f"relay_factor: {relay_factor}, not within 0 to {RELAY_FACTOR_MAX}")
        if awaited is None and nodes:
            awaited = bytes(self.rows_of([name_text(view_of(node)) for node in nodes]))
        memset(&query, 0, sizeof(query))
        query.name = view_of(name)
        query.payload = view_or_nil(payload)
        query.filters = view_of(filters)
        query.flags = (QUERY_ACK if ack else 0) | (QUERY_NO_BROADCAST if no_broadcast else 0)
        query.relay_factor = relay_factor
        query.timeout_ns = timeout_ns
        return self._ask(&query, awaited, acks_answer, patient, now)

    cdef tuple _ask(self, query_t* query, bytes awaited, bint acks_answer, bint patient,
                    int64_t now):
        cdef uint8_t[QUERY_BYTES_MAX + 2 * SERF_HEAD_BYTES] bytes_
        cdef writer_t writer = writer_of(bytes_, QUERY_BYTES_MAX + 2 * SERF_HEAD_BYTES)
        cdef slice_t rows = view_or_nil(awaited)
        cdef int64_t limit = self.serf.settings.query_size_limit
        cdef int64_t room, size, deadline_ns
        cdef local_query_t* asked = NULL
        cdef swim_t* s = self.swim._enter(now)
        serf_fill_query(s, query)
        message_encode(&QUERY, &writer, query)
        size = UINT32_MAX if writer.full else writer_len(&writer)
        room = gossip_capacity(s) - USER_PART_BYTES
        deadline_ns = serf_deadline(s, query.timeout_ns)
        if size <= limit and size <= room:
            asked = local_query_start(s, query, deadline_ns)
            if asked != NULL:
                asked.patient = patient
                serf_send_query(s, asked, writer_slice(&writer), <const uint32_t*>rows.ptr,
                                rows.len // sizeof(uint32_t), awaited is None, acks_answer)
        self.swim._release()
        if size > limit:
            raise ValueError(f"query exceeds limit of {limit} bytes")
        if size > room:
            raise ValueError(f"query: {size} bytes encoded, at most {room} fit beside a packet's "
                             "headers")
        if asked == NULL:
            raise RuntimeError("too many queries are under way")
        return (query.id, query.ltime, deadline_ns)

    def cancel_query(self, uint32_t id):
        cdef swim_t* s = self.swim._acquire()
        cdef local_query_t* asked = local_query_with_id(self.serf, id)
        if asked != NULL:
            local_query_free(s, asked)
        self.swim._release()

    def accept_query(self, uint32_t handle, bint matches, int64_t now):
        serf_filter_result(self.swim._enter(now), handle, matches)
        self.swim._release()

    def respond(self, uint32_t handle, payload, int64_t now):
        cdef slice_t payload_ = view_or_nil(payload)
        cdef int64_t limit = self.serf.settings.query_response_size_limit
        cdef int result = serf_respond(self.swim._enter(now), handle, payload_)
        self.swim._release()
        if result == REPLY_TOO_LARGE:
            raise ValueError(f"response exceeds limit of {limit} bytes")
        if result == REPLY_RELAY_TOO_LARGE:
            raise ValueError(f"relayed response exceeds limit of {limit} bytes")
        if result != REPLY_OK:
            raise RuntimeError(_REPLY_ERRORS[result])

    def ignore(self, uint32_t handle):
        serf_ignore(self.swim._acquire(), handle)
        self.swim._release()

    # --- the pool ---

    def joining(self, bint ignore_old, int64_t now):
        cdef bint late
        self.swim._enter(now)
        late = self.serf.state != SERF_ALIVE
        if not late:
            self.serf.joins_without_old += ignore_old
        self.swim._release()
        if late:
            raise RuntimeError("Serf can't Join after Leave or Shutdown")

    def joined(self, bint ignore_old, int contacted, int64_t now):
        cdef swim_t* s = self.swim._enter(now)
        if ignore_old and self.serf.joins_without_old:
            self.serf.joins_without_old -= 1
        if contacted > 0 and self.serf.state == SERF_ALIVE:
            serf_broadcast_join(s)
        self.swim._release()

    def leave(self, int64_t now):
        cdef uint32_t request = serf_leave(self.swim._enter(now))
        self.swim._release()
        return request

    def force_leave(self, bytes name not None, bint prune, int64_t now):
        cdef slice_t name_ = view_of(name)
        cdef uint32_t request
        if name_.len > NAME_BYTES_MAX:
            raise ValueError(f"name: {name_.len} bytes, at most {NAME_BYTES_MAX} fit")
        request = serf_force_leave(self.swim._enter(now), name_, prune)
        self.swim._release()
        return request

    def restore(self, uint64_t clock, uint64_t event_clock, uint64_t query_clock):
        cdef swim_t* s = self.swim._acquire()
        cdef bint late = s.started
        if not late:
            lamport_witness(&self.serf.clock, clock)
            lamport_witness(&self.serf.event_clock, event_clock)
            lamport_witness(&self.serf.query_clock, query_clock)
            self.serf.events.minimum = event_clock + 1
            self.serf.queries.minimum = query_clock + 1
        self.swim._release()
        if late:
            raise RuntimeError("the node was started before")

    # --- coordinates ---

    def start_coordinates(self, uint64_t seed):
        serf_announce_coordinate(self.swim._acquire())
        rng_seed(&self.serf.vivaldi_rng, seed)
        self.serf.delegate.pinged = serf_pinged
        self.swim._release()

    def coordinate(self):
        self.swim._acquire()
        cdef vivaldi_t vivaldi = self.serf.vivaldi
        self.swim._release()
        return coordinate_fields(vivaldi.here), vivaldi.rejected, vivaldi.resets

    def measured(self, bytes name not None):
        cdef slice_t name_ = view_of(name)
        cdef measured_t peer
        self.swim._acquire()
        cdef serf_member_t* member = serf_find(&self.serf.table, name_)
        cdef bint known = member != NULL and member.measured != NULL and member.measured.count > 0
        if known:
            peer = member.measured[0]
        self.swim._release()
        if known:
            return coordinate_fields(peer.coordinate), measured_median(&peer, False)

    # --- inspection ---

    def clocks(self):
        cdef uint64_t clock, event_clock, query_clock
        self.swim._acquire()
        clock = self.serf.clock
        event_clock = self.serf.event_clock
        query_clock = self.serf.query_clock
        self.swim._release()
        return (clock, event_clock, query_clock)

    @property
    def state(self):
        cdef uint8_t state
        self.swim._acquire()
        state = self.serf.state
        self.swim._release()
        return _SERF_STATES[state]

    def members(self, bint objects=False):
        return self.members_with_position(objects)[1]

    def members_with_position(self, bint objects=True):
        """The list is built in one step, which is slow for 100,000 members."""
        cdef swim_t* s = self.swim._acquire()
        cdef uint64_t position = s.events.told
        cdef uint32_t count = self.serf.table.count
        cdef uint32_t i
        cdef member_t* rows = <member_t*>malloc((count + 1) * sizeof(member_t))
        if rows != NULL:
            for i in range(count):
                serf_member_as_row(s, serf_at(&self.serf.table, i), &rows[i])
                identity_retain(rows[i].identity)
        self.swim._release()
        return position, self.swim._list_rows(rows, count, objects)

    def member(self, bytes name not None):
        cdef slice_t name_ = view_of(name)
        cdef swim_t* s = self.swim._acquire()
        cdef serf_member_t* found = serf_find(&self.serf.table, name_)
        cdef member_t* row = NULL
        if found != NULL:
            row = <member_t*>malloc(sizeof(member_t))
            if row != NULL:
                serf_member_as_row(s, found, row)
                identity_retain(row.identity)
        self.swim._release()
        return None if found == NULL else self.swim._list_rows(row, 1)[0]

    def status(self, bytes name not None):
        """A member's status, its Lamport time, and when it failed or left in ns."""
        cdef slice_t name_ = view_of(name)
        cdef serf_member_t row
        cdef serf_member_t* found
        self.swim._acquire()
        found = serf_find(&self.serf.table, name_)
        if found != NULL:
            row = found[0]
        self.swim._release()
        return None if found == NULL else (row.status, row.ltime, row.left_ns)

    @property
    def changes(self):
        """Read without the lock, so that readers never block."""
        if self.swim.is_forked():
            return 0
        return gossip_read(&self.swim.swim.table.changes) + gossip_read(&self.serf.table.changes)

    @property
    def alive_count(self):
        cdef uint32_t count = members_up(self.swim._acquire())
        self.swim._release()
        return count

    def recent_intent(self, bytes name not None):
        """The last intent about a name that is not a member yet: ("join" or "leave", Lamport
        time)."""
        cdef slice_t name_ = view_of(name)
        cdef intent_t* intent
        cdef uint64_t ltime = 0
        cdef uint8_t kind = 0
        self.swim._acquire()
        intent = intents_find(&self.serf.intents, name_)
        if intent != NULL:
            kind = intent.kind
            ltime = intent.ltime
        self.swim._release()
        if intent == NULL:
            return None
        return ("join" if kind == INTENT_JOIN else "leave", ltime)

    def stats(self):
        cdef swim_t* s = self.swim._acquire()
        cdef serf_t* serf = self.serf
        cdef uint64_t[SERF_STATS] stats
        cdef uint64_t[10] present
        memcpy(stats, serf.stats, sizeof(stats))
        present[:] = [serf.table.count, serf.table.counts[STATUS_FAILED],
                      serf.table.counts[STATUS_LEFT], s.queues[QUEUE_INTENTS].count,
                      s.queues[QUEUE_QUERIES].count, s.queues[QUEUE_EVENTS].count,
                      serf.intents.names.count, serf.running_count, serf.events.kept_bytes,
                      s.events.count]
        self.swim._release()
        counts = {name: stats[i] for i, name in enumerate(SERF_STAT_NAMES)}
        for i, name in enumerate(("members", "failed", "left", "intents_queued", "queries_queued",
                                  "events_queued", "recent_intents", "queries_running",
                                  "event_bytes_kept", "events_waiting")):
            counts[name] = present[i]
        return counts


cdef bytes encode_filters(nodes, tags):
    """Encodes the Filters field of a query; nil if there are none (Serf §11.2)."""
    filters = []
    if nodes:
        filters.append(bytes((FILTER_NODES,)) + pack(list(nodes)))
    for tag, expr in tags:
        filters.append(bytes((FILTER_TAG,)) + pack({"Expr": expr, "Tag": tag}))
    return pack(filters or None)
