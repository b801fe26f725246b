# sweep.pxi: a *sweep* finds the survivors after most members were lost at once.
#
# Probes and inquiries ask random helpers. If most of those are gone too, no nacks come, and the
# node seems to be unhealthy itself. So it pings all members, in several rounds. If the same few
# answer in every round, its own network works. It then inquires about all others, with the
# survivors as helpers, and suspects the silent ones. Their failures are not gossiped (handle_dead).

cdef bint lacks_nacks(const swim_t* s) noexcept nogil:
    """Whether the probe is two intervals old, with no ack and at most half of its nacks."""
    return (2 * s.probe.nacks <= s.probe.nacks_expected and not s.probe.tcp_acked
            and 2 * (s.now_ns - s.probe.sent_ns) // s.settings.probe_interval_ns in (3, 4))


cdef bint sweep_acked(swim_t* s, uint32_t sequence) noexcept nogil:
    """Whether the ack answers a sweep, or on_packet. Moves its sender to the front of the rows."""
    cdef sweep_t* sweep = &s.silence.sweep
    cdef uint32_t at
    if sequence & ~<uint32_t>0xFFFFFF != SEQUENCE_SWEEP:
        return False
    record_answer(s)
    for at in range(sweep.answered, sweep.count):
        if sweep.rows[at] == sequence % MEMBERS_MAX:
            sweep.rows[at], sweep.rows[sweep.answered] = sweep.rows[sweep.answered], sweep.rows[at]
            sweep.answered += 1
            sweep.survivors += sweep.round == 1
            if at >= sweep.survivors and sweep.round > 1:  # packets are lost, or the outage is over
                memset(sweep, 0, sizeof(sweep_t))
            break
    return True


cdef void sweep_inquire(swim_t* s) noexcept nogil:
    """Fill the free slots with inquiries. A running one starts again: its helpers are gone."""
    cdef sweep_t* sweep = &s.silence.sweep
    while 0 < sweep.next < sweep.count and inquiry_find(s, 0) != NULL:
        inquiry_end(s, inquiry_about(s, sweep.rows[sweep.next]))
        if row_at(s, sweep.rows[sweep.next]).identity != NULL:
            inquire(s, row_at(s, sweep.rows[sweep.next]))
        sweep.next += 1


cdef void sweep_suspect(swim_t* s, const member_t* row, const member_t* survivor) noexcept nogil:
    """The silence counts as the survivor's confirmation, as its gossip goes mostly to the dead."""
    suspect_member(s, row.identity, row.incarnation, CAUSE_UNKNOWN)
    if row.suspicion != NONE:
        suspicion_at(&s.suspicions, row.suspicion).swept = True
        suspicion_confirm(suspicion_at(&s.suspicions, row.suspicion), survivor.entry.hash)
        schedule_reminders(s, row)


cdef void sweep_tick(swim_t* s) noexcept nogil:
    """Take the next step, once per probe interval. An overloaded pool is spared the pings."""
    cdef sweep_t* sweep = &s.silence.sweep
    cdef uint32_t index
    if (s.retires or s.probe.slowdown or is_pool_overloaded(s)
            or (sweep.round and not 0 < sweep.survivors == sweep.answered <= sweep.count // 3)):
        memset(sweep, 0, sizeof(sweep_t))
    elif sweep.round < SWEEP_ROUNDS:
        if sweep.round == 0:
            sweep.count = table_random(&s.table, &s.rng, SWEEP_MAX, wants_gossip, s, sweep.rows)
        sweep.round += 1
        sweep.answered = 0
        for index in sweep.rows[:sweep.count]:
            if row_at(s, index).identity != NULL:
                send_bare_ping(s, row_at(s, index), SEQUENCE_SWEEP | index, WANTS_ACK)
    elif sweep.next < sweep.count:
        sweep.next = max(sweep.next, sweep.survivors)
        s.awareness.score = s.silence.alarms = 0       # the missing nacks are explained
        sweep_inquire(s)
    else:
        for index in sweep.rows[sweep.survivors:sweep.count]:
            if is_silent(row_at(s, index)):
                sweep_suspect(s, row_at(s, index), row_at(s, sweep.rows[0]))
        memset(sweep, 0, sizeof(sweep_t))
