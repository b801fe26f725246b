# initial_sync.pxi: the initial sync, after which a new node has all records of its pool.
#
# Comparing records with one peer is not enough: when several nodes start together, that peer may be
# just as new. So a syncing node sets a flag in its requests, and in its responses to requests that
# have the flag. It compares with one member after another, until a member that is not syncing has
# responded, or all members have.
#
# If a large pool starts at once, every node would compare with every other. So after a node has met
# a few syncing members, it pauses before each further comparison, unless it is the last node on the
# ring. A node that finishes notifies some others, which then compare with it.

cdef enum:
    SYNC_RETRY_NS = 10000000            # delay after a comparison without a response
    SYNC_TIMEOUT_NS = 250000000         # initial response timeout; then another member is tried
    SYNC_QUICK_PEERS = 8                # syncing members that a node compares with without a pause
    SYNC_PAUSE_NS = 1000000000          # pause before each comparison after those
    SYNC_COMPARED = 255                 # `sync_rank` of a compared peer; lower: count of failures
    SYNC_MARK = 0xC3                    # msgpack's true, with which no record begins


cdef void sync_begin(swim_t* s) noexcept nogil:
    cdef state_t* state = state_of(s)
    cdef uint32_t i
    state.syncing = True
    state.synced = False
    state.syncing_peers = 0
    state.retry_ns = SYNC_RETRY_NS
    state.sync_timeout_ns = SYNC_TIMEOUT_NS
    for i in range(state.peer_count):
        state.peers[i].sync_rank = 0


cdef bint sync_unfinished(swim_t* s) noexcept nogil:
    """Whether a further comparison is needed."""
    cdef state_t* state = state_of(s)
    cdef uint32_t i
    for i in range(state.peer_count if state.syncing and not state.synced else 0):
        if state.peers[i].sync_rank != SYNC_COMPARED:
            return True
    return False


cdef owner_t* next_to_compare(swim_t* s) noexcept nogil:
    """Choose the peer for the next comparison, round robin. During the initial sync, prefer the
    peer with the lowest `sync_rank`, that is, the fewest failed attempts. Call this only if there
    are peers."""
    cdef state_t* state = state_of(s)
    cdef owner_t* peer = next_peer(s)
    cdef uint32_t i
    for i in range(state.peer_count if state.syncing else 0):
        if state.peers[i].sync_rank < peer.sync_rank:
            peer = state.peers[i]
    return peer


cdef void sync_continue(swim_t* s) noexcept nogil:
    """Schedule the next comparison of the initial sync, or its completion. A timer is used instead
    of a direct call, so that a member table that is being merged is finished first."""
    if state_of(s).syncing:
        alarm_set(s, STATE_TIMER_SYNC, s.now_ns)


cdef bint sync_pauses(swim_t* s) noexcept nogil:
    """Whether this node should pause between comparisons: it has met enough syncing members, and is
    not the last node on the ring. Call this only if there are peers."""
    cdef state_t* state = state_of(s)
    return state.syncing_peers >= SYNC_QUICK_PEERS and next_on_ring(s).ring > state.own.ring


cdef void sync_due(swim_t* s) noexcept nogil:
    cdef state_t* state = state_of(s)
    cdef uint32_t request = state.sync_request
    if sync_unfinished(s):
        alarm_set(s, STATE_TIMER_COMPARE, s.now_ns + (SYNC_PAUSE_NS if sync_pauses(s) else 0))
    elif request:
        state.syncing = False
        state.sync_request = 0
        if state.syncing_peers and state.peer_count > SYNC_QUICK_PEERS:
            push_long(s)                     # sends urgent beacons, which wake the pausing members
        complete_request(s, request, NULL, 0, 0)


cdef void sync_request_sent(swim_t* s) noexcept nogil:
    """Start the response timeout: a stalled member must not delay startup for `tcp_timeout`."""
    cdef state_t* state = state_of(s)
    if state.syncing and state.peer_count > 1:
        state.sync_deadline_ns = s.now_ns + state.sync_timeout_ns
        alarm_set(s, STATE_TIMER_SYNC_TIMEOUT, state.sync_deadline_ns)


cdef void abort_comparison(swim_t* s) noexcept nogil:
    cdef session_t* session
    cdef uint32_t i
    for i in range(<uint32_t>STREAMS_MAX):
        session = s.sessions[i]
        if session != NULL and session.request == state_of(s).question:
            session_end(s, session, NULL, 0)
            return


cdef void sync_timed_out(swim_t* s) noexcept nogil:
    """Abort the request unless its response has arrived. The next request gets twice the timeout,
    because the network may be slow."""
    cdef state_t* state = state_of(s)
    if not state.syncing or state.question == 0 or state.answered:
        return
    if s.now_ns < state.sync_deadline_ns:    # the timer was set for an earlier request
        alarm_set(s, STATE_TIMER_SYNC_TIMEOUT, state.sync_deadline_ns)
        return
    state.sync_timeout_ns = min(2 * state.sync_timeout_ns, s.settings.tcp_timeout_ns)
    abort_comparison(s)


cdef void note_synced_with(swim_t* s, const owner_t* peer) noexcept nogil:
    """Record that this node has all records of a peer."""
    cdef state_t* state = state_of(s)
    cdef addr_t own, other
    identity_addr_t(s.identity, &own)
    identity_addr_t(peer.identity, &other)
    if not addr_same_ip(&own, &other) or peer.entry.hash == state.sync_source:
        state.synced_remotely = True


cdef void sync_compared(swim_t* s) noexcept nogil:
    """Record the result of a comparison that covered all buckets, or got no response."""
    cdef state_t* state = state_of(s)
    if not state.answered:
        if state.asked != NULL and state.asked.sync_rank < SYNC_COMPARED - 1:
            state.asked.sync_rank += 1
        return
    if state.asked != NULL:
        state.asked.sync_rank = SYNC_COMPARED
        note_synced_with(s, state.asked)
    state.syncing_peers += state.asked_syncs
    state.synced = state.synced or not state.asked_syncs
    sync_continue(s)


cdef bint read_sync_mark(cursor_t* c) noexcept nogil:
    """Consume the sender's syncing flag if it comes next, and return whether it did."""
    cdef cursor_t rest = c[0]
    cdef uint8_t mark = 0
    if not (cursor_u8(&rest, &mark) and mark == SYNC_MARK):
        return False
    c[0] = rest
    return True
