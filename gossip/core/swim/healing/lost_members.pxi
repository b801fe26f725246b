# lost_members.pxi: partition healing. Remembers failed members, which may only be unreachable, and
# detects their return.
#
# memberlist forgets a dead member after half a minute, so a longer partition would be permanent.
# Here failed members are remembered for `heal_time`, up to a limit, and redial.pxi dials them. A
# member is forgotten when it leaves, and regained when it is alive again, however this node learns
# of it. When all are back, or no more return for a while, one event lists the members that were
# lost and those that were regained.

cdef enum:
    HEAL_QUIET_PROBES = 10       # probe intervals without a return before the event is emitted
    HEAL_ROUNDS = 4              # push/pulls with a peer that is reachable again

cdef struct lost_member_t:
    uint64_t hash                # of the name
    identity_t* identity         # a reference: the row may be gone
    int64_t since_ns             # when it failed
    int64_t until_ns             # when this node stops redialing it
    uint32_t incarnation         # its incarnation when it failed
    uint32_t run                 # its generation; 0: unknown
    bint answered                # it once answered a probe of this node, so it did exist
    bint regained

cdef struct heal_t:
    lost_member_t* lost
    uint32_t count
    uint32_t capacity
    uint32_t missing             # how many have not come back
    rng_t rng                    # separate, so that healing does not change other random draws
    int32_t timer                # TIMER_HEAL, or -1
    int32_t quiet                # TIMER_HEALED, or -1
    uint32_t stream              # of the last redial
    addr_t contact               # the peer that responded to a redial
    uint32_t rounds              # remaining push/pulls with that member
    int64_t restart_ns           # a crashed process is expected to restart until then


cdef heal_t* heal_new(uint64_t seed) noexcept nogil:
    """Allocate an empty healing state. Returns NULL if out of memory."""
    cdef heal_t* heal = <heal_t*>calloc(1, sizeof(heal_t))
    if heal != NULL:
        rng_seed(&heal.rng, ~seed)
        heal.timer = -1
        heal.quiet = -1
    return heal


cdef void heal_clear(swim_t* s) noexcept nogil:
    """Forget all lost members, when this node leaves or shuts down."""
    cdef heal_t* heal = s.heal
    if heal == NULL:
        return
    while heal.count:
        lost_drop(s, heal.count - 1)
    free(heal.lost)
    heal.lost = NULL
    heal.capacity = 0
    heal.rounds = 0
    timers_stop(&s.timers, &heal.timer)
    timers_stop(&s.timers, &heal.quiet)


cdef inline bint heal_is_on(swim_t* s) noexcept nogil:
    return s.settings.heal_interval_ns > 0 and not s.leaving


cdef void lost_drop(swim_t* s, uint32_t at) noexcept nogil:
    cdef heal_t* heal = s.heal
    heal.missing -= not heal.lost[at].regained
    identity_release(s.identities, heal.lost[at].identity)
    heal.count -= 1
    heal.lost[at] = heal.lost[heal.count]


cdef uint32_t lost_find(swim_t* s, slice_t name) noexcept nogil:
    """Return the index of a name among the lost members, or NONE."""
    cdef heal_t* heal = s.heal
    cdef uint64_t hash
    cdef uint32_t at
    if heal.count == 0:
        return NONE
    hash = table_hash(&s.table, name)
    for at in range(heal.count):
        if heal.lost[at].hash == hash and slice_equal(identity_name(heal.lost[at].identity), name):
            return at
    return NONE


cdef inline uint64_t eviction_rank(const lost_member_t* lost) noexcept nogil:
    """By `answered`, and then by time. One number makes the search short."""
    return <uint64_t>(lost.answered != 0) << 63 | <uint64_t>lost.since_ns


cdef uint32_t lost_slot_new(swim_t* s) noexcept nogil:
    """Allocate a slot for a lost member. At the limit, evict the member that was lost first,
    preferring those that never answered a probe: forged names must not displace real members.
    Returns NONE if out of memory."""
    cdef heal_t* heal = s.heal
    cdef uint32_t oldest = 0
    cdef uint32_t at
    cdef uint64_t lowest = UINT64_MAX
    if heal.count == LOST_MAX:
        for at in range(heal.count):
            if eviction_rank(&heal.lost[at]) < lowest:
                oldest, lowest = at, eviction_rank(&heal.lost[at])
        lost_drop(s, oldest)
    if heal.count == heal.capacity and not array_grow(
            <void**>&heal.lost, &heal.capacity, sizeof(lost_member_t), 16):
        return NONE
    heal.count += 1
    heal.missing += 1
    return heal.count - 1


cdef void heal_lose(swim_t* s, const member_t* row, uint8_t cause) noexcept nogil:
    """A member has failed: remember it."""
    cdef heal_t* heal = s.heal
    cdef uint32_t at
    cdef lost_member_t* lost
    if not heal_is_on(s):
        return
    at = lost_find(s, identity_name(row.identity))
    if at != NONE:
        lost_drop(s, at)
    at = lost_slot_new(s)
    if at == NONE:
        count_drop(s, DROP_NO_MEMORY)
        return
    lost = &heal.lost[at]
    lost.hash = row.entry.hash
    lost.identity = identity_retain(row.identity)
    lost.since_ns = s.now_ns
    lost.until_ns = s.now_ns + min(s.settings.heal_time_ns, INT64_MAX - s.now_ns)
    lost.incarnation = row.incarnation
    lost.run = known_generation(row)
    lost.answered = (row.flags & MEMBER_ANSWERED) != 0
    lost.regained = False
    if heal.timer < 0:
        heal.timer = timers_arm(&s.timers, TIMER_HEAL, 0, s.now_ns + heal_pause(s))
    if cause == CAUSE_CRASHED:
        expect_restart(s)


cdef inline int64_t heal_interval(swim_t* s) noexcept nogil:
    """The mean time between redials. It is short while a restart is expected."""
    if s.now_ns < s.heal.restart_ns:
        return min(s.settings.heal_interval_ns, s.settings.probe_interval_ns)
    return s.settings.heal_interval_ns


cdef int64_t heal_pause(swim_t* s) noexcept nogil:
    """The time until the next redial: the interval with a jitter of 50 %. Without the jitter, all
    nodes would dial at once, because a partition hits them at the same moment."""
    cdef int64_t interval = heal_interval(s)
    return interval // 2 + <int64_t>(rng_u64(&s.heal.rng) % <uint64_t>interval)


cdef void expect_restart(swim_t* s) noexcept nogil:
    """Redial faster after a crash. A crashed process often restarts within seconds, and may then
    know no members to join. So for a while, some member of the pool dials it at least once per
    probe interval."""
    if heal_is_on(s) and s.heal.timer >= 0:
        s.heal.restart_ns = s.now_ns + RESTART_EXPECTED_SECONDS * SECOND_NS
        if s.heal.rounds == 0:
            timers_rearm(&s.timers, s.heal.timer, s.now_ns + heal_pause(s))


cdef void heal_regain(swim_t* s, const member_t* row) noexcept nogil:
    """Handle a member that is alive again. If it was lost, a partition is healing, unless it has a
    new generation: then it was only restarted."""
    cdef heal_t* heal = s.heal
    cdef uint32_t at = lost_find(s, identity_name(row.identity))
    cdef int64_t quiet = s.now_ns + HEAL_QUIET_PROBES * s.settings.probe_interval_ns
    if at == NONE or heal.lost[at].regained:
        return
    if is_other_generation(heal.lost[at].run, row.run):
        lost_drop(s, at)
        return
    heal.lost[at].regained = True
    heal.missing -= 1
    s.stats[STAT_HEAL_REGAINED] += 1
    if heal.quiet < 0:
        heal.quiet = timers_arm(&s.timers, TIMER_HEALED, 0, quiet)
    else:
        timers_rearm(&s.timers, heal.quiet, quiet)


cdef void heal_forget(swim_t* s, slice_t name) noexcept nogil:
    """Stop redialing a lost member that left or was removed."""
    cdef uint32_t at = lost_find(s, name)
    if at == NONE or s.heal.lost[at].regained:
        return
    lost_drop(s, at)
    heal_settle(s)


cdef void heal_handle_leave(swim_t* s, const claim_t* claim) noexcept nogil:
    """Stop redialing a member that left on the other side of a partition. It stays dead in this
    node's table, because a dead member never changes to left."""
    cdef uint32_t at
    if s.heal.count and slice_equal(claim.node, claim.from_):
        at = lost_find(s, claim.node)
        if at != NONE and not is_older(claim.incarnation, s.heal.lost[at].incarnation):
            heal_forget(s, claim.node)


cdef void lost_give_up(swim_t* s) noexcept nogil:
    """Forget members that have been lost for longer than the heal time."""
    cdef heal_t* heal = s.heal
    cdef uint32_t at = heal.count
    while at:
        at -= 1
        if not heal.lost[at].regained and s.now_ns > heal.lost[at].until_ns:
            lost_drop(s, at)
    heal_settle(s)


cdef void heal_settle(swim_t* s) noexcept nogil:
    """Report the partition as healed if no member is missing any more."""
    if s.heal.missing == 0 and s.heal.count:
        emit_healed(s)


cdef void emit_healed(swim_t* s) noexcept nogil:
    """Emit one event that lists each lost member and whether it is back. Forget those that are."""
    cdef heal_t* heal = s.heal
    cdef buffer_t names
    cdef slice_t name
    cdef uint8_t[2] head
    cdef uint32_t at
    cdef bint room = True
    cdef event_t event = event_of(EVENT_HEALED)
    buffer_init(&names)
    for at in range(heal.count):
        name = identity_name(heal.lost[at].identity)
        head[0] = heal.lost[at].regained
        head[1] = <uint8_t>name.len
        room = (room and buffer_append(&names, head, 2) and buffer_append_slice(&names, name))
    if room:
        events_push(&s.events, &event, buffer_slice(&names))
        s.stats[STAT_HEALS] += 1
    else:
        count_drop(s, DROP_NO_MEMORY)
    buffer_free(&names)
    at = heal.count
    while at:
        at -= 1
        if heal.lost[at].regained:
            lost_drop(s, at)
    timers_stop(&s.timers, &heal.quiet)


cdef void heal_found(swim_t* s, const addr_t* peer, uint32_t rounds,
                     int64_t wait_ns) noexcept nogil:
    """Schedule several push/pulls with a peer that responded, the first after `wait_ns`. One is not
    enough if each side has marked the other as dead: the first exchange makes both refute, and only
    the next one spreads the refutations."""
    cdef heal_t* heal = s.heal
    if not heal_is_on(s) or heal.missing == 0:
        return
    heal.contact = peer[0]
    heal.rounds = rounds
    timers_cancel(&s.timers, heal.timer)
    heal.timer = timers_arm(&s.timers, TIMER_HEAL, 0, s.now_ns + wait_ns)
