# watch_connections.pxi: watch connections: idle TCP connections that stay open until one of the two
# processes ends. If a process crashes, its kernel closes them, and the other side notices at once.
# The session that opened a watch connection ends after the handshake, so the connection has no
# timer and does not count against the stream limits. watch.pxi chooses the members to watch, and
# reacts when a connection closes.

cdef enum Watch:               # the response to a watch request, in the ack of a TCP ping
    WATCH_UNKNOWN              # not supported: the peer closes the connection as usual
    WATCH_HELD
    WATCH_LATER                # retry later; also sent before a planned shutdown
    WATCH_PROXIED              # held, and the connection came through a sidecar


cdef enum:                     # values of the same field in a TCP ping
    PING_WATCHES = 1
    PING_ASKS_SOURCE = 2       # asks for the sender's address, returned as the ack's payload


cdef inline bint is_own_watch(const swim_t* s, const watch_t* watch) noexcept nogil:
    """Whether this node is the watching side of the connection."""
    return watch < &s.crashes.watches[WATCHED_MAX]


cdef inline bint may_watch(const swim_t* s) noexcept nogil:
    return s.settings.crash_evidence and not s.leaving and s.now_ns >= s.crashes.unwatched_ns


cdef watch_t* watch_find(swim_t* s, uint32_t stream) noexcept nogil:
    cdef int i
    for i in range(WATCHES):
        if s.crashes.watches[i].stream == stream:
            return &s.crashes.watches[i]
    return NULL


cdef bint is_watch_stream(swim_t* s, uint32_t stream) noexcept nogil:
    cdef const watch_t* watch = watch_find(s, stream)
    return watch != NULL and watch.held


cdef void watch_end(swim_t* s, watch_t* watch) noexcept nogil:
    """Close the watch connection if it is open, and free its slot."""
    if watch.held:
        command_push(s, COMMAND_CLOSE, watch.stream)
    identity_release(s.identities, watch.member)
    memset(watch, 0, sizeof(watch_t))


cdef void watch_pause(swim_t* s, watch_t* watch, int64_t again_ns) noexcept nogil:
    """Forget the connection but keep the member's slot; reconnect at `again_ns`."""
    watch.stream = 0
    watch.held = False
    watch.again_ns = again_ns


cdef inline int64_t watch_again(const swim_t* s) noexcept nogil:
    return s.now_ns + WATCH_AGAIN_PROBES * s.settings.probe_interval_ns


cdef uint32_t watches_held(const swim_t* s, bint own) noexcept nogil:
    cdef uint32_t count = 0
    cdef int i
    for i in range(WATCHES):
        count += s.crashes.watches[i].held and is_own_watch(s, &s.crashes.watches[i]) == own
    return count


# --- the watched side ---------------------------------------------------------------------------

cdef watch_t* watcher_slot_for(swim_t* s, const member_t* watcher) noexcept nogil:
    """Return a slot for a watcher: its previous slot, a free one, or that of a member that is gone.
    Returns NULL if all are in use."""
    cdef watch_t* found = NULL
    cdef watch_t* watch
    cdef uint32_t row
    cdef int i
    for i in range(WATCHED_MAX, WATCHES):
        watch = &s.crashes.watches[i]
        row = NONE if watch.member == NULL else find_row(s, identity_name(watch.member))
        if row == watcher.number:
            return watch
        if found == NULL and (row == NONE or not is_up(row_at(s, row))):
            found = watch
    return found


cdef uint8_t accept_watcher(swim_t* s, const session_t* session, slice_t name) noexcept nogil:
    """Handle a member's request to watch this node over this stream. Returns a `Watch`."""
    cdef uint32_t row = find_row(s, name)
    cdef watch_t* watch
    if not s.settings.crash_evidence:
        return WATCH_UNKNOWN
    if not may_watch(s) or session.ended or row == NONE or not is_up(row_at(s, row)):
        return WATCH_LATER
    watch = watcher_slot_for(s, row_at(s, row))
    if watch == NULL:
        return WATCH_LATER
    watch_end_with_goodbye(s, watch)
    watch.member = identity_retain(row_at(s, row).identity)
    watch.stream = session.stream
    watch.held = True
    set_proxied(s, watch, came_through_sidecar(s, &session.peer, row_at(s, row)))
    if watch.proxied and member_can(row_at(s, row), CAN.connection_probes):
        return WATCH_PROXIED
    return WATCH_HELD


cdef void send_watch_goodbye(swim_t* s, const watch_t* watch) noexcept nogil:
    cdef command_t* command = command_push(s, COMMAND_WRITE, watch.stream)
    cdef uint8_t[64] bytes
    cdef writer_t writer = writer_of(bytes, 64)
    cdef ack_t ack
    memset(&ack, 0, sizeof(ack))
    ack.watch = WATCH_LATER
    encode_ack(&writer, &ack)
    if command != NULL:
        stream_seal(&s.envelope, s.opened, writer_slice(&writer), &command.bytes)


cdef bint expects_goodbye(swim_t* s, const watch_t* watch) noexcept nogil:
    """Whether the member at the other end takes a close without a goodbye as a sign of a crash."""
    cdef uint32_t row = row_watched(s, watch)
    if not is_own_watch(s, watch):
        return True
    return row != NONE and member_can(row_at(s, row), CAN.connection_probes)


cdef void watch_end_with_goodbye(swim_t* s, watch_t* watch) noexcept nogil:
    if watch.held and expects_goodbye(s, watch):
        send_watch_goodbye(s, watch)
    watch_end(s, watch)


cdef void watches_end(swim_t* s) noexcept nogil:
    cdef int i
    for i in range(WATCHES):
        watch_end_with_goodbye(s, &s.crashes.watches[i])


# --- the watching side --------------------------------------------------------------------------

cdef bint watch_answered(swim_t* s, const session_t* session, uint8_t answer) noexcept nogil:
    """Handle the response to a watch request. Returns whether the connection stays open."""
    cdef watch_t* watch = watch_find(s, session.stream)
    if watch == NULL:
        return False                         # the member is no longer one of the nearest neighbors
    if answer in (WATCH_HELD, WATCH_PROXIED) and not session.ended:
        watch.held = True
        set_proxied(s, watch, answer == WATCH_PROXIED)
        return True
    watch_pause(s, watch, INT64_MAX if answer == WATCH_UNKNOWN else watch_again(s))
    return False


cdef uint32_t row_watched(swim_t* s, const watch_t* watch) noexcept nogil:
    return NONE if watch.member == NULL else find_row(s, identity_name(watch.member))
