# clock_steps.pxi: follows a step of the wall clock of up to a day, if it brings this node nearer to
# the other members' clocks. NTP makes such a step, and so does a machine that was suspended.
#
# Only beacons that arrive after the step count: the monotonic clock stops in a suspend, so all
# earlier readings seem to agree with the old time.

cdef enum:
    STEP_MIN_NS = 1000000000            # a smaller difference may be the delay of a beacon
    STEP_VOTE_NS = 2000000000           # the time for the first members to answer

cdef int64_t STEP_ASK_GAP_MAX_NS = 60 * <int64_t>1000000000

cdef enum StepVote:
    STEP_UNHEARD
    STEP_NEARER
    STEP_FARTHER
    STEP_SHARED                         # it has had the same step, as on the same machine


cdef void record_step_vote(swim_t* s, owner_t* peer, cursor_t* c) noexcept nogil:
    """Compare the local step with the clock of a member's machine. Its beacon ends with that clock
    if the member has a step of its own that it has not followed."""
    cdef state_t* state = state_of(s)
    cdef int64_t machine_ns = peer.wall_ns
    cdef uint64_t machine_ms = 0
    if not (state.step_ns and peer.has_clock):
        return
    if msgpack_unsigned(c, CLOCK_MS_MAX, &machine_ms):
        machine_ns = <int64_t>machine_ms * MILLISECOND_NS - s.now_ns
    if distance(machine_ns - peer.wall_ns, state.step_ns) < STEP_MIN_NS:
        peer.step_vote = STEP_SHARED
    elif distance(machine_ns, state.wall_ns + state.step_ns) < distance(machine_ns, state.wall_ns):
        peer.step_vote = STEP_NEARER
    else:
        peer.step_vote = STEP_FARTHER


cdef void ask_about_step(swim_t* s) noexcept nogil:
    """Ask further members while a step is not followed, with pauses that double."""
    cdef state_t* state = state_of(s)
    if state.step_ns and state.peer_count and s.now_ns >= state.ask_clocks_ns:
        state.ask_clocks_ns = s.now_ns + min(s.now_ns - state.stepped_ns + STEP_VOTE_NS,
                                             STEP_ASK_GAP_MAX_NS)
        ask_for_clocks(s)


cdef void begin_step_vote(swim_t* s, int64_t step_ns) noexcept nogil:
    cdef state_t* state = state_of(s)
    cdef uint32_t i
    state.step_ns = step_ns
    state.stepped_ns = state.ask_clocks_ns = s.now_ns
    for i in range(state.peer_count):
        state.peers[i].step_vote = STEP_UNHEARD
    beacon_soon(s)


cdef bint is_step_nearer(const state_t* state) noexcept nogil:
    cdef uint32_t i, heard = 0, nearer = 0, farther = 0
    cdef const owner_t* peer
    for i in range(state.peer_count):
        peer = state.peers[i]
        if peer.has_clock:
            heard += peer.step_vote != STEP_UNHEARD
            nearer += peer.step_vote == STEP_NEARER
            farther += peer.step_vote == STEP_FARTHER
    return nearer > farther and 2 * heard > min(<uint32_t>CLOCKS_ASKED, state.peer_count)


cdef bint follow_step(swim_t* s, int64_t wall_ns) noexcept nogil:
    """Handle a reading of the wall clock: notice a new step, or follow one that the pool confirms.
    Returns whether it has followed one."""
    cdef state_t* state = state_of(s)
    cdef int64_t step_ns = wall_ns - state.wall_ns
    if distance(step_ns, 0) < STEP_MIN_NS or state.clock_jumped:
        state.step_ns = 0
    elif distance(step_ns, state.step_ns) >= STEP_MIN_NS:
        begin_step_vote(s, step_ns)
    elif s.now_ns - state.stepped_ns >= STEP_VOTE_NS and is_step_nearer(state):
        correct_clock(s, wall_ns)
        return True
    return False
