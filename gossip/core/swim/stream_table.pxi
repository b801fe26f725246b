# stream_table.pxi: a node's sessions, one per stream, and the limits on their number and memory.
# stream_protocol.pxi implements the stream protocol.
#
# Anyone can open a stream at no cost, so the memory of inbound streams is limited. Each has a small
# allowance of bytes, and what they use beyond that comes from one shared budget. A stream that
# would exceed the budget is closed; the others continue. A single address can use neither all slots
# nor the whole budget.

cdef enum SessionRole:
    SESSION_SERVE
    SESSION_PUSH_PULL
    SESSION_TCP_PING
    SESSION_REDIAL               # a TCP ping for a lost member
    SESSION_WATCH              # a TCP ping that opens a watch connection; watch_connections.pxi
    SESSION_CONFLICT_CHECK                # a TCP ping of an address conflict check
    SESSION_SOURCE             # a TCP ping that asks for this node's source address
    SESSION_NAME_CHECK         # a TCP ping that shows whether a member still has its address
    SESSION_USER_MESSAGE
    SESSION_REQUEST           # a user message that expects a response
    SESSION_LAYER              # a request of the upper layer

cdef enum SessionStage:
    STAGE_WAIT                 # waiting for the driver or the peer
    STAGE_AWAIT_RESPONSE                # waiting for the application's response to a request
    STAGE_READ
    STAGE_MAKE                 # building the state or message to write
    STAGE_WRITE
    STAGE_MERGE                # merging a completely received message

cdef struct session_t:
    uint32_t stream  # slot plus a serial, so that late reports of old streams are ignored
    uint8_t role
    uint8_t stage
    bint opened
    bint ended                 # the peer sends no more
    bint queued                # it is in the work queue
    bint itself                # this node dialed itself, through a port mapping
    session_t* next            # in that queue
    addr_t peer
    uint32_t request           # the request to complete at the end; 0: none
    uint32_t sequence          # TCP pings
    uint32_t wait_ms           # requests: the response timeout
    identity_t* target         # TCP pings: a reference, for the probe may end first
    int32_t timer
    int64_t deadline_ns        # the peer's deadline
    int64_t busy_ns            # since when local work is pending; INT64_MIN: none is
    sender_t* sender           # the outgoing message, unless it is a small one
    size_t charged             # bytes charged to the budget of inbound streams
    receiver_t receiver
    stream_reader_t reader


cdef inline bint session_waits(const session_t* session) noexcept nogil:
    return session.stage <= STAGE_AWAIT_RESPONSE


cdef session_t* session_find(swim_t* s, uint32_t stream) noexcept nogil:
    cdef session_t* session = s.sessions[stream % STREAMS_MAX]
    return session if session != NULL and session.stream == stream else NULL


# --- slots -------------------------------------------------------------------------------------

cdef uint32_t streams_from(swim_t* s, const addr_t* peer) noexcept nogil:
    """Count the inbound streams from an IP address, on any port."""
    cdef uint32_t i, count = 0
    for i in range(<uint32_t>STREAMS_MAX):
        if s.sessions[i] != NULL and s.sessions[i].role == SESSION_SERVE:
            count += addr_same_ip(&s.sessions[i].peer, peer)
    return count


cdef bint has_stream_slot(swim_t* s, uint8_t role, const addr_t* peer) noexcept nogil:
    """Whether one more stream is allowed. The last inbound slots are reserved for addresses that
    have few streams."""
    if s.sessions_used >= STREAMS_MAX - WATCHES:
        return False
    if role != SESSION_SERVE or s.sessions_inbound < STREAMS_FREE_MAX:
        return True
    return s.sessions_inbound < STREAMS_INBOUND_MAX and streams_from(s, peer) < STREAMS_SOURCE_MIN


cdef bint is_free_slot(const swim_t* s, uint32_t slot) noexcept nogil:
    """Whether no open stream uses this slot. Slots are unique, so a driver can index by them."""
    cdef int i
    for i in range(WATCHES):
        if s.crashes.watches[i].held and s.crashes.watches[i].stream % STREAMS_MAX == slot:
            return False
    return s.sessions[slot] == NULL


cdef session_t* session_new(swim_t* s, uint8_t role, const addr_t* peer) noexcept nogil:
    """Create a session and arm its deadline. At a limit, count a refusal and return NULL."""
    cdef session_t* session = NULL
    cdef uint32_t i, slot
    if has_stream_slot(s, role, peer):
        session = <session_t*>malloc(sizeof(session_t))
    if session == NULL:
        s.stats[STAT_STREAMS_REFUSED] += 1
        return NULL
    memset(session, 0, sizeof(session_t) - sizeof(stream_reader_t))    # the reader clears itself
    for i in range(<uint32_t>STREAMS_MAX):
        s.session_serial += 1
        slot = s.session_serial % STREAMS_MAX
        if s.session_serial != 0 and is_free_slot(s, slot):
            break
    session.stream = s.session_serial
    session.role = role
    session.peer = peer[0]
    session.deadline_ns = s.now_ns + s.settings.tcp_timeout_ns
    session.busy_ns = INT64_MIN
    session.receiver.newcomer = not others_up(s)
    session.timer = timers_arm(&s.timers, TIMER_STREAM, session.stream, session.deadline_ns)
    stream_reader_init(&session.reader, &s.envelope, role == SESSION_SERVE, 0)
    session.reader.see = filter_push_entries
    session.reader.select_ctx = s
    s.sessions[slot] = session
    s.sessions_used += 1
    s.sessions_inbound += role == SESSION_SERVE
    return session


# --- time --------------------------------------------------------------------------------------

cdef void set_peer_deadline(swim_t* s, session_t* session, int64_t deadline_ns) noexcept nogil:
    """Set the peer's deadline. Time spent on local work extends it; see extend_peer_deadline."""
    session.deadline_ns = deadline_ns
    timers_rearm(&s.timers, session.timer, deadline_ns)
    if session.busy_ns != INT64_MIN:
        session.busy_ns = s.now_ns


cdef void extend_peer_deadline(swim_t* s, session_t* session) noexcept nogil:
    """Extend the peer's deadline by the time that local work took."""
    cdef int64_t busy_ns = session.busy_ns
    if busy_ns != INT64_MIN:
        session.busy_ns = INT64_MIN
        set_peer_deadline(s, session, session.deadline_ns + s.now_ns - busy_ns)


cdef bint defer_timeout_if_busy(swim_t* s, session_t* session) noexcept nogil:
    """Whether to ignore a session's timeout because local work is pending; if so, rearm the timer.
    Merging a large table can take longer than the peer's timeout."""
    if session.busy_ns == INT64_MIN:
        return False
    session.timer = timers_arm(&s.timers, TIMER_STREAM, session.stream,
                               s.now_ns + s.settings.tcp_timeout_ns)
    return True


# --- bytes -------------------------------------------------------------------------------------

cdef inline size_t beyond_allowance(size_t bytes) noexcept nogil:
    return bytes - STREAM_GRANT_BYTES if bytes > STREAM_GRANT_BYTES else 0


cdef size_t held_bytes(const session_t* session) noexcept nogil:
    """The memory of a session: received, decrypted and decompressed bytes, and its reply."""
    cdef const sender_t* o = session.sender
    cdef size_t held = session.reader.kept.len
    cdef int i
    for i in range(STREAM_LAYERS):
        held += session.reader.buffers[i].len
    if o != NULL:
        held += o.out.len + o.plain.len
        held += o.state.head.len + o.state.body.len + o.state.scratch.len
    return held


cdef size_t unread_bytes_from(swim_t* s, const addr_t* peer) noexcept nogil:
    """The raw received bytes that the inbound streams of an address hold beyond their
    allowances."""
    cdef session_t* other
    cdef size_t held = 0
    cdef uint32_t i
    for i in range(<uint32_t>STREAMS_MAX):
        other = s.sessions[i]
        if other != NULL and other.role == SESSION_SERVE and addr_same_ip(&other.peer, peer):
            held += beyond_allowance(other.reader.buffers[0].len)
    return held


cdef bint within_budget(swim_t* s, session_t* session, size_t extra) noexcept nogil:
    """Charge an inbound stream for the memory that it uses, and return whether `extra` more bytes
    fit the budget. Streams that this node opened are not charged, because other nodes have no
    control over how many there are."""
    cdef size_t charged
    if session.role != SESSION_SERVE:
        return True
    charged = beyond_allowance(held_bytes(session))
    s.streams_bytes += charged - session.charged
    session.charged = charged
    extra = beyond_allowance(held_bytes(session) + extra) - charged
    return charged + extra == 0 or s.streams_bytes + extra <= STREAMS_BYTES_MAX


cdef bint may_receive(swim_t* s, session_t* session, size_t extra) noexcept nogil:
    """Like within_budget, but for received bytes, which also have a limit per address."""
    cdef size_t held
    if not within_budget(s, session, extra):
        return False
    held = session.reader.buffers[0].len
    extra = beyond_allowance(held + extra) - beyond_allowance(held)
    return (session.role != SESSION_SERVE or extra == 0
            or unread_bytes_from(s, &session.peer) + extra <= STREAMS_SOURCE_BYTES_MAX)


# --- work ---------------------------------------------------------------------------------------

cdef void queue_work(swim_t* s, session_t* session) noexcept nogil:
    """Queue a session, so that a later tick continues it."""
    if session.busy_ns == INT64_MIN:
        session.busy_ns = s.now_ns
    session.queued = True
    session.next = NULL
    if s.working == NULL:
        s.working = session
    else:
        s.working_last.next = session
    s.working_last = session


cdef void forget_work(swim_t* s, session_t* session) noexcept nogil:
    cdef session_t** link = &s.working
    cdef session_t* before = NULL
    while link[0] != session:
        before = link[0]
        link = &before.next
    link[0] = session.next
    if s.working_last == session:
        s.working_last = before
    session.queued = False


cdef void session_free(swim_t* s, session_t* session) noexcept nogil:
    cdef int i
    s.sessions[session.stream % STREAMS_MAX] = NULL
    s.sessions_used -= 1
    s.sessions_inbound -= session.role == SESSION_SERVE
    s.streams_bytes -= session.charged
    timers_cancel(&s.timers, session.timer)
    if session.queued:
        forget_work(s, session)
    for i in range(STREAM_LAYERS):
        bufpool_discard(s.large, &session.reader.buffers[i])
    bufpool_discard(s.large, &session.reader.kept)
    stream_reader_free(&session.reader)
    sender_free(s, session.sender)
    if session.receiver.reading != NULL:
        s.delegate.drop_state(s, session.receiver.reading)
    identity_release(s.identities, session.target)
    free(session)


