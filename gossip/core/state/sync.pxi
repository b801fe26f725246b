# sync.pxi: the first exchange of records, after which a new node has all that its pool has.
#
# One comparison is not enough: when several nodes start together, the other one may be as new. So a
# syncing node says that it is syncing, in its questions and in its answers to such questions. It
# compares with one member after the other, until a member that is not syncing has answered, or all
# members have.

cdef enum:
    SYNC_RETRY_NS = 10000000            # after a comparison that got no answer
    SYNC_TIMEOUT_NS = 250000000         # for an answer, at first; then another member is asked
    SYNC_COMPARED = 255                 # a `sync_rank`; lower ones count unanswered questions
    SYNC_MARK = 0xC3                    # msgpack's true, with which no record begins


cdef void sync_begin(swim_t* s) noexcept nogil:
    cdef state_t* state = state_of(s)
    cdef uint32_t i
    state.syncing = True
    state.synced = False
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
    """All in turn, but in the first exchange one of the lowest rank. There must be peers."""
    cdef state_t* state = state_of(s)
    cdef owner_t* peer = next_peer(s)
    cdef uint32_t i
    for i in range(state.peer_count if state.syncing else 0):
        if state.peers[i].sync_rank < peer.sync_rank:
            peer = state.peers[i]
    return peer


cdef void sync_continue(swim_t* s) noexcept nogil:
    """Plan the next comparison, or finish the request that waits for the last one. The timer lets
    the rest of a member table be merged first."""
    if state_of(s).syncing:
        alarm_set(s, STATE_TIMER_SYNC, s.now_ns)


cdef void sync_due(swim_t* s) noexcept nogil:
    cdef state_t* state = state_of(s)
    cdef uint32_t request = state.sync_request
    if sync_unfinished(s):
        alarm_set(s, STATE_TIMER_COMPARE, s.now_ns)
    elif request:
        state.syncing = False
        state.sync_request = 0
        tell_done(s, request, NULL, 0, 0)


cdef void sync_asked(swim_t* s) noexcept nogil:
    """A question was sent. A stalled member must not hold up the start for `tcp_timeout`."""
    cdef state_t* state = state_of(s)
    if state.syncing and state.peer_count > 1:
        state.sync_deadline_ns = s.now_ns + state.sync_timeout_ns
        alarm_set(s, STATE_TIMER_SYNC_TIMEOUT, state.sync_deadline_ns)


cdef void sync_timed_out(swim_t* s) noexcept nogil:
    """End the question, unless its answer has come. The next one gets twice the time, because the
    network may be slow."""
    cdef state_t* state = state_of(s)
    cdef session_t* session
    cdef uint32_t i
    if not state.syncing or state.question == 0 or state.answered:
        return
    if s.now_ns < state.sync_deadline_ns:    # the timer was set for an earlier question
        alarm_set(s, STATE_TIMER_SYNC_TIMEOUT, state.sync_deadline_ns)
        return
    state.sync_timeout_ns = min(2 * state.sync_timeout_ns, s.settings.tcp_timeout_ns)
    for i in range(STREAMS_MAX):
        session = s.sessions[i]
        if session != NULL and session.request == state.question:
            session_end(s, session, NULL, 0)
            return


cdef void sync_compared(swim_t* s) noexcept nogil:
    """A comparison has gone through all buckets, or has got no answer."""
    cdef state_t* state = state_of(s)
    if not state.answered:
        if state.asked != NULL and state.asked.sync_rank < SYNC_COMPARED - 1:
            state.asked.sync_rank += 1
        return
    if state.asked != NULL:
        state.asked.sync_rank = SYNC_COMPARED
    state.synced = state.synced or not state.asked_syncs
    sync_continue(s)


cdef bint take_sync_mark(cursor_t* c) noexcept nogil:
    """Whether the sender says here that it is syncing."""
    cdef cursor_t rest = c[0]
    cdef uint8_t mark = 0
    if not (cursor_u8(&rest, &mark) and mark == SYNC_MARK):
        return False
    c[0] = rest
    return True
