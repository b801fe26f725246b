# node.pxi: the replicated state of one node, and functions that its parts share.
#
# It takes the place of Serf's delegate, and passes on to Serf what it does not handle itself. Serf
# tells it which members come and go. dispatch.pxi receives all calls. hear.pxi takes records of
# others and those that the user writes, push.pxi sends new ones, and compare.pxi finds missed ones.

cdef enum StateTimer:               # the ref of a TIMER_STATE
    STATE_TIMER_PUSH
    STATE_TIMER_BEACON
    STATE_TIMER_COMPARE
    STATE_TIMER_FLOOR
    STATE_TIMER_LONG
    STATE_TIMER_SYNC
    STATE_TIMER_SYNC_TIMEOUT
    STATE_TIMERS

cdef enum:                          # what Records.stats() counts, in the order of STATE_STAT_NAMES
    STATE_TAKEN
    STATE_KNOWN
    STATE_DEFENDED
    STATE_PUSHES
    STATE_BEACONS
    STATE_COMPARISONS
    STATE_COMPARISONS_FAILED
    STATE_ANSWERS
    STATE_COMPARISONS_DONE
    STATE_STATS

STATE_STAT_NAMES = (
    "records_taken", "records_known", "records_defended", "record_packets", "record_beacons",
    "record_comparisons", "record_comparisons_failed", "record_answers",
    "record_comparisons_done",
)
assert len(STATE_STAT_NAMES) == STATE_STATS

cdef struct alarm_t:                # a timer that is armed or not
    int32_t handle                  # -1: not
    int64_t due_ns

cdef struct state_t:
    delegate_t below                # Serf's
    records_t records
    owner_t* own
    owner_t* shared                 # the owner of shared records
    int64_t wall_ns                 # the wall clock when `now_ns` was 0
    int64_t started_ns
    bint heard_clock                # a member has told its clock
    bint clock_disputed             # that of a member may differ from this node's; see clocks.pxi
    bint outvoted                   # this node's clock was found wrong, and not right since
    bint clock_jumped               # the wall clock is days from `wall_ns`, and was not followed
    stamp_t last                    # the highest that this node wrote, or saw under its name
    stamp_t last_shared             # the highest of any shared record
    int64_t ahead_ns                # when a wrong clock was last reported
    uint32_t swept                  # the bucket last searched for old deletions
    int64_t ran_ns                  # how long the pool had run when `now_ns` was 0; see age.pxi
    int64_t doubt_ns                # until then this node may have to forget what is old
    uint64_t remembered             # deletions since then are not forgotten, whatever their age
    uint32_t outdated               # how often it had to
    stamp_t floor                   # of this run
    int64_t defended_ns             # when it last had to write its records again
    int64_t defence_gap_ns
    alarm_t[STATE_TIMERS] alarms    # by `StateTimer`
    # Members that speak this, in an order of this node's own.
    owner_t** peers
    uint32_t peer_count
    uint32_t peer_room
    uint32_t peer_turn
    owner_t* neighbour              # the next one on the ring; NULL: look for it
    # News.
    queue_t news
    int64_t push_gap_ns
    int64_t paced_ns                # no round before then, to keep to the bytes of a second
    int64_t hurried_ns
    uint32_t own_news               # how many of the waiting items are this node's own
    uint32_t spread_request         # the request that is done when own_news is 0
    int64_t beacon_gap_ns
    # The comparison under way.
    uint32_t question               # its request; 0: none
    owner_t* asked
    uint32_t bucket                 # the bucket at which it continues
    bint answered
    bint gained                     # it brought records that should have come as news
    bint gained_long                # it brought records that are too long for a packet
    int64_t retry_ns                # the pause after a comparison without an answer
    int64_t rest_ns                 # the pause after one that brought nothing
    int64_t rested_ns               # until then only this node's own reasons start a comparison
    # The first exchange of records.
    bint syncing                    # it has begun, and is not over
    bint synced                     # a member that is not syncing has answered completely
    bint asked_syncs                # the member of the comparison under way is syncing, too
    uint32_t sync_request           # the request that is done at its end
    int64_t sync_timeout_ns
    int64_t sync_deadline_ns
    bint watched                    # a reader waits for the next change
    uint64_t[STATE_STATS] stats


cdef inline state_t* state_of(swim_t* s) noexcept nogil:
    return serf_of(s).replica


cdef void alarm_set(swim_t* s, int which, int64_t at_ns) noexcept nogil:
    """Arm the timer for this time, unless it is due earlier already."""
    cdef alarm_t* timer = &state_of(s).alarms[which]
    if timer.handle < 0:
        timer.handle = timers_arm(&s.timers, TIMER_STATE, which, at_ns)
    elif at_ns < timer.due_ns:
        timers_rearm(&s.timers, timer.handle, at_ns)
    else:
        return
    timer.due_ns = at_ns


cdef inline int64_t with_jitter(swim_t* s, int64_t time_ns) noexcept nogil:
    """This time with a jitter of 50 %."""
    return time_ns // 2 + <int64_t>(rng_u64(&s.rng) % <uint64_t>max(time_ns, <int64_t>1))


cdef inline uint64_t stamp_time(int64_t clock_ns) noexcept nogil:
    return <uint64_t>max(clock_ns // MILLISECOND_NS, <int64_t>0) << 16


cdef uint64_t time_of(const swim_t* s, const state_t* state, int64_t ago_ns) noexcept nogil:
    """The time in a stamp that was made `ago_ns` ago."""
    return stamp_time(state.wall_ns + s.now_ns - ago_ns)


cdef stamp_t next_stamp(swim_t* s, stamp_t* last) noexcept nogil:
    """A stamp that is higher than the last one: the present time, or the last time plus one."""
    last.time = max(time_of(s, state_of(s), 0), last.time + 1)
    return last[0]


cdef void tell_change(swim_t* s) noexcept nogil:
    """Tell a waiting reader that records have changed: once, until it has read them."""
    cdef event_t event = event_of(EVENT_RECORDS)
    if state_of(s).watched:
        state_of(s).watched = False
        events_push(&s.events, &event, slice_nil())


# --- members that speak this --------------------------------------------------------------------

cdef inline bint is_nearer(const state_t* state, const owner_t* one,
                           const owner_t* other) noexcept nogil:
    """Whether one member comes earlier than the other on the way around the ring from here."""
    return one.ring - state.own.ring < other.ring - state.own.ring


cdef bint peers_add(swim_t* s, owner_t* owner) noexcept nogil:
    """At a random place, so that no two nodes have the same order."""
    cdef state_t* state = state_of(s)
    cdef uint32_t at, room = max(<uint32_t>16, 2 * state.peer_room)
    cdef owner_t** peers
    if state.peer_count == state.peer_room:
        peers = <owner_t**>realloc(state.peers, room * sizeof(owner_t*))
        if peers == NULL:
            return False
        state.peers = peers
        state.peer_room = room
    at = rng_below(&s.rng, state.peer_count + 1)
    if at < state.peer_count:
        state.peers[state.peer_count] = state.peers[at]
        state.peers[at].place = state.peer_count
    state.peers[at] = owner
    owner.place = at
    state.peer_count += 1
    if state.neighbour != NULL and is_nearer(state, owner, state.neighbour):
        state.neighbour = owner
    return True


cdef void peers_remove(swim_t* s, owner_t* owner) noexcept nogil:
    cdef state_t* state = state_of(s)
    if owner.place != NONE:
        state.peer_count -= 1
        state.peers[owner.place] = state.peers[state.peer_count]
        state.peers[owner.place].place = owner.place
        owner.place = NONE
        if state.neighbour == owner:
            state.neighbour = NULL


cdef inline owner_t* next_peer(swim_t* s) noexcept nogil:
    """All in turn; there is one."""
    cdef state_t* state = state_of(s)
    state.peer_turn += 1
    return state.peers[state.peer_turn % state.peer_count]


cdef owner_t* next_on_ring(swim_t* s) noexcept nogil:
    """The member that follows this node in an order that is the same at every node. Each node
    passes news on to this one as well as to random ones, so no member is left out by chance. Call
    this only if there are peers."""
    cdef state_t* state = state_of(s)
    cdef uint32_t i
    if state.neighbour == NULL:
        state.neighbour = state.peers[0]
        for i in range(1, state.peer_count):
            if is_nearer(state, state.peers[i], state.neighbour):
                state.neighbour = state.peers[i]
    return state.neighbour


cdef void send_state(swim_t* s, owner_t* peer, slice_t message) noexcept nogil:
    cdef addr_t to
    identity_addr_t(peer.identity, &to)
    serf_send_bare(s, &to, message)
