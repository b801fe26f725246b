# watch.pxi: chooses the members to watch, and reacts when a watch connection closes.
#
# A node keeps a connection open to its nearest neighbors on the ring. A closed connection does not
# prove a crash, since the network may have closed it. So the member is probed at once.

cdef inline bint wants_watches(const swim_t* s) noexcept nogil:
    return may_watch(s) and not s.settings.disable_tcp_pings and s.settings.watches


cdef void include_remote_member(swim_t* s, nearest_t* ring) noexcept nogil:
    """If all members to watch are on this machine, replace the last one by a member on another. So
    a connection closes there even if all workers of this machine are killed together."""
    cdef int i
    if ring.count <= WATCHED_MAX or not ring.has_remote:
        return
    for i in range(WATCHED_MAX):
        if not is_on_this_machine(s, row_at(s, ring.rows[i])):
            return
    ring.rows[WATCHED_MAX - 1] = ring.remote


cdef void watch_nearest(swim_t* s) noexcept nogil:
    """Stops watching members that are no longer among the nearest, and begins to watch new ones."""
    cdef nearest_t ring = s.neighbours.found
    cdef uint32_t count = min(ring.count, <uint32_t>WATCHED_MAX)
    cdef watch_t* free_
    cdef uint32_t i
    cdef int at
    include_remote_member(s, &ring)
    for at in range(WATCHED_MAX):
        if not is_among(ring.rows, count, row_watched(s, &s.crashes.watches[at])):
            watch_end_with_goodbye(s, &s.crashes.watches[at])
    for i in range(count):
        if row_at(s, ring.rows[i]).identity == NULL:
            continue                       # removed since the search
        free_ = NULL
        for at in range(WATCHED_MAX):
            if s.crashes.watches[at].member == NULL:
                free_ = &s.crashes.watches[at]
            elif row_watched(s, &s.crashes.watches[at]) == ring.rows[i]:
                break
        else:
            free_.member = identity_retain(row_at(s, ring.rows[i]).identity)


cdef void dial_watch(swim_t* s, watch_t* watch) noexcept nogil:
    cdef member_t* row = row_at(s, row_watched(s, watch))
    cdef session_t* session
    cdef addr_t to
    identity_addr_t(row.identity, &to)
    watch.run = row.run
    if protocol_max(row) < PROTOCOL_TCP_PING:
        watch_pause(s, watch, INT64_MAX)
        return
    session = session_open(s, SESSION_WATCH, &to, 0)
    if session != NULL:
        session.sequence = next_sequence(s)
        session.target = identity_retain(row.identity)
        watch.stream = session.stream


cdef void watch_tick(swim_t* s) noexcept nogil:
    """Update the watched members and redial them. Runs once per probe interval."""
    cdef const nearest_t* ring = &s.neighbours.found
    cdef watch_t* watch
    cdef uint32_t row
    cdef int at
    if s.crashes.has_sidecar and watches_are_direct(s):
        s.crashes.has_sidecar = False
    if ring.has_remote and is_on_this_machine(s, row_at(s, ring.remote)):
        s.neighbours.changed = True        # that member or this node has changed its address
    if s.crashes.searches != s.neighbours.searches:
        s.crashes.searches = s.neighbours.searches
        watch_nearest(s)
    for at in range(WATCHED_MAX):
        watch = &s.crashes.watches[at]
        row = row_watched(s, watch)
        if row == NONE or watch.held or session_find(s, watch.stream) != NULL:
            continue
        if watch.stream:                   # the dial has failed
            watch_pause(s, watch, watch_again(s))
        if s.now_ns >= watch.again_ns or is_new_generation(row_at(s, row).run, watch.run):
            dial_watch(s, watch)


# --- what the driver reports --------------------------------------------------------------------

cdef bint is_sign_of_crash(swim_t* s, const watch_t* watch, const member_t* row,
                           WatchEnd how) noexcept nogil:
    """Whether a watch connection has ended as it does when the member's process ends."""
    if not is_own_watch(s, watch) and not member_can(row, CAN.connection_probes):
        return False                       # that watcher never says goodbye
    if how == WATCH_BROKEN:
        return s.crashes.has_sidecar       # which may pass on a close as a reset
    return how == WATCH_CLOSED


cdef bint watch_over(swim_t* s, uint32_t stream, WatchEnd how) noexcept nogil:
    """Handle the end of a stream, or data arriving on it. Returns whether the stream is a watch
    connection. Data on such a connection is the other member's goodbye. If the connection to a
    watched member ends without one, the member may have crashed and is probed."""
    cdef watch_t* watch = watch_find(s, stream)
    cdef uint32_t row
    if watch == NULL or not watch.held:
        return False
    row = row_watched(s, watch)
    if row != NONE and is_sign_of_crash(s, watch, row_at(s, row), how):
        record_closed_watch(s, row_at(s, row))
    if not is_own_watch(s, watch):
        watch_end(s, watch)
        return True
    command_push(s, COMMAND_CLOSE, stream)
    watch_pause(s, watch, watch_again(s))
    if how != WATCH_GOODBYE:
        s.stats[STAT_WATCHES_ENDED] += 1
        probe_soon(s, row)
    if s.probe.phase != PROBE_IDLE:
        probe_end_early(s)                 # the probe may have waited only for this close
    return True


cdef void suspend_watches(swim_t* s) noexcept nogil:
    """Close all watch connections for a while, because file descriptors have run out."""
    watches_end(s)
    s.crashes.unwatched_ns = s.now_ns + WATCH_SHORT_SECONDS * SECOND_NS
    s.neighbours.changed = True          # a new search will choose the members to watch again
