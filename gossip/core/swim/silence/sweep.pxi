# sweep.pxi: a *sweep* finds the survivors after most members were lost at once.
#
# Probes and inquiries ask random helpers. If most of those are gone too, no nacks come, and the
# node seems to be unhealthy itself. So it pings all members, in several rounds. If the same few
# answer in every round, its own network works. It then inquires about all others, with the
# survivors as helpers, and suspects the silent ones. Their failures are not gossiped (handle_dead).
#
# Members on one machine still reach each other when that machine is cut off. So if all survivors
# are on this machine, the sweep marks the other members as silent, but suspects only local ones.
#
#   SWEEP_IDLE --sweep_begin--> SWEEP_PINGING --begin_inquiries--> SWEEP_INQUIRING --sweep_conclude

cdef inline void sweep_end(sweep_t* sweep) noexcept nogil:
    memset(sweep, 0, sizeof(sweep_t))


cdef bint may_sweep(const swim_t* s) noexcept nogil:
    """Whether a sweep may run: not while this node leaves, nor while the pool is overloaded."""
    return not (s.retires or s.probe.slowdown or is_pool_overloaded(s))


# --- pinging ------------------------------------------------------------------------------------

cdef void ping_round(swim_t* s) noexcept nogil:
    cdef sweep_t* sweep = &s.silence.sweep
    cdef uint32_t index
    sweep.round += 1
    sweep.answered = 0
    for index in sweep.rows[:sweep.count]:
        if row_at(s, index).identity != NULL:
            send_bare_ping(s, row_at(s, index), SEQUENCE_SWEEP | index, WANTS_ACK)


cdef void sweep_begin(swim_t* s) noexcept nogil:
    cdef sweep_t* sweep = &s.silence.sweep
    if may_sweep(s):
        sweep.phase = SWEEP_PINGING
        sweep.count = table_random(&s.table, &s.rng, SWEEP_MAX, wants_gossip, s, sweep.rows)
        ping_round(s)


cdef void count_sweep_ack(sweep_t* sweep, uint32_t at) noexcept nogil:
    """Record an ack from the member at `rows[at]`, by moving it to the front part of `rows`."""
    if sweep.round > 1 and at >= sweep.survivors:
        # This member did not answer in the first round. So either packets are being lost or the
        # outage is over, and the first round has not shown who survived.
        sweep_end(sweep)
        return
    sweep.rows[at], sweep.rows[sweep.answered] = sweep.rows[sweep.answered], sweep.rows[at]
    sweep.answered += 1
    if sweep.round == 1:
        sweep.survivors += 1


cdef bint sweep_acked(swim_t* s, uint32_t sequence) noexcept nogil:
    """Returns whether the ack answers a ping of a sweep."""
    cdef sweep_t* sweep = &s.silence.sweep
    cdef uint32_t at
    if sequence & ~<uint32_t>0xFFFFFF != SEQUENCE_SWEEP:
        return False
    record_answer(s)
    for at in range(sweep.answered, sweep.count):
        if sweep.rows[at] == sequence % MEMBERS_MAX:
            count_sweep_ack(sweep, at)
            break
    return True


cdef bint same_few_answer(const sweep_t* sweep) noexcept nogil:
    """Whether at least one and at most a third of the members answered in the first round, and all
    of these survivors have answered in this round, too."""
    return 0 < sweep.survivors <= sweep.count // 3 and sweep.answered == sweep.survivors


cdef uint32_t count_on_this_machine(swim_t* s, const uint32_t* rows, uint32_t count) noexcept nogil:
    cdef uint32_t index, found = 0
    for index in rows[:count]:
        found += is_on_this_machine(s, row_at(s, index))
    return found


cdef bint may_be_cut_off(swim_t* s) noexcept nogil:
    """Whether the pool has other machines, and no member on any of them has answered."""
    cdef const sweep_t* sweep = &s.silence.sweep
    return (count_on_this_machine(s, sweep.rows, sweep.survivors) == sweep.survivors
            and count_on_this_machine(s, sweep.rows, sweep.count) < sweep.count)


# --- inquiring ----------------------------------------------------------------------------------

cdef void sweep_inquire(swim_t* s) noexcept nogil:
    """Fill the free slots with inquiries. A running one starts again: its helpers are gone."""
    cdef sweep_t* sweep = &s.silence.sweep
    if sweep.phase != SWEEP_INQUIRING:
        return
    while sweep.next < sweep.count and inquiry_find(s, 0) != NULL:
        inquiry_end(s, inquiry_about(s, sweep.rows[sweep.next]))
        if row_at(s, sweep.rows[sweep.next]).identity != NULL:
            inquire(s, row_at(s, sweep.rows[sweep.next]))
        sweep.next += 1


cdef void continue_inquiries(swim_t* s) noexcept nogil:
    """Start more inquiries. Also reset the alarms and the health score: the nacks were missing
    because the helpers are gone, not because this node is slow. A node that may be cut off keeps
    its health score, so that it stays slow to suspect others."""
    s.silence.alarms = 0
    if not may_be_cut_off(s):
        s.awareness.score = 0
    sweep_inquire(s)


cdef void begin_inquiries(swim_t* s) noexcept nogil:
    s.silence.sweep.phase = SWEEP_INQUIRING
    s.silence.sweep.next = s.silence.sweep.survivors
    continue_inquiries(s)


# --- concluding ---------------------------------------------------------------------------------

cdef void sweep_suspect(swim_t* s, const member_t* row, const member_t* survivor) noexcept nogil:
    """The silence counts as the survivor's confirmation, as its gossip goes mostly to the dead."""
    suspect_member(s, row.identity, row.incarnation, CAUSE_UNKNOWN)
    if row.suspicion != NONE:
        suspicion_confirm(suspicion_at(&s.suspicions, row.suspicion), survivor.entry.hash)
        schedule_reminders(s, row)


cdef void sweep_conclude(swim_t* s) noexcept nogil:
    cdef sweep_t* sweep = &s.silence.sweep
    cdef bint cut_off = may_be_cut_off(s)
    cdef const member_t* row
    cdef uint32_t index
    for index in sweep.rows[sweep.survivors:sweep.count]:
        row = row_at(s, index)
        if not is_silent(row):
            continue
        if not cut_off or is_on_this_machine(s, row):
            sweep_suspect(s, row, row_at(s, sweep.rows[0]))
        if row.suspicion != NONE:
            suspicion_at(&s.suspicions, row.suspicion).swept = True
    sweep_end(sweep)


# --- what starts a sweep, and its steps ---------------------------------------------------------

cdef bint is_probe_overdue(const swim_t* s) noexcept nogil:
    """Whether the probe is about two intervals old. That is true at only one tick of each probe."""
    cdef int64_t twice_age_ns = 2 * (s.now_ns - s.probe.sent_ns)
    return 3 * s.settings.probe_interval_ns <= twice_age_ns < 5 * s.settings.probe_interval_ns


cdef bint lacks_nacks(const swim_t* s) noexcept nogil:
    """Whether the probe has had no ack, and at most half of the expected nacks."""
    return (s.probe.phase == PROBE_INDIRECT and not s.probe.tcp_acked
            and 2 * s.probe.nacks <= s.probe.nacks_expected)


cdef bint is_most_silent(const swim_t* s) noexcept nogil:
    return 3 * s.silence.count > 2 * members_up(s)


cdef bint is_unswept_suspect(swim_t* s, const member_t* row) noexcept nogil:
    return row.suspicion != NONE and not suspicion_at(&s.suspicions, row.suspicion).swept


cdef void sweep_if_unconfirmed(swim_t* s, const member_t* row) noexcept nogil:
    """Called when a direct ping to this member has failed. Start a sweep if most members are
    silent, and this one is a suspect that no sweep of this node has confirmed.

    `sweep_tick` starts a sweep only if nacks are missing. But once another survivor's sweep has
    made the lost members suspect, this node picks only survivors as helpers, and gets all its
    nacks. The suspicions still need this node's confirmation, so the sweep starts here.
    """
    if (s.silence.sweep.phase == SWEEP_IDLE and is_most_silent(s) and is_silent(row)
            and is_unswept_suspect(s, row)):
        sweep_begin(s)


cdef void sweep_tick(swim_t* s) noexcept nogil:
    """Runs once per probe interval: start a sweep, or take its next step."""
    cdef sweep_t* sweep = &s.silence.sweep
    if sweep.phase == SWEEP_IDLE:
        if lacks_nacks(s) and is_probe_overdue(s):
            sweep_begin(s)
    elif not (may_sweep(s) and same_few_answer(sweep)):
        sweep_end(sweep)
    elif sweep.round < SWEEP_ROUNDS:
        ping_round(s)
    elif sweep.phase == SWEEP_PINGING:
        begin_inquiries(s)
    elif sweep.next < sweep.count:
        continue_inquiries(s)
    else:
        sweep_conclude(s)
