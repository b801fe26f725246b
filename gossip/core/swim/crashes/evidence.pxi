# evidence.pxi: decides when refused packets show that a process has crashed, rather than gone
# silent.
#
# If a process is gone and its host is up, the host refuses datagrams and connections to the port. A
# firewall may do the same while the process behind it is running. So a member is suspected of a
# crash only if its host refused both a datagram and a connection, and every helper (a member asked
# for an indirect ping) sent a nack. A grace period follows, in which the member can refute and
# others can reach it, before it is marked as failed. A member that refutes is behind such a
# firewall: its refusals are ignored for a while, and only timeouts count against it.
#
# refusals.pxi decides which refusals start a probe, and how a helper reacts. connection_probe.pxi
# has the one case in which no datagram needs to be refused.

cdef enum:                        # flags: which traffic the probe's target has refused
    REFUSED_DATAGRAM = 1
    REFUSED_STREAM = 2

cdef int64_t NEVER_NS = INT64_MAX


cdef inline bint target_refused(const probe_t* probe) noexcept nogil:
    if probe.by_connection:
        return probe.refusals & REFUSED_STREAM != 0
    return probe.refusals == REFUSED_DATAGRAM | REFUSED_STREAM


cdef uint32_t watched_remote_row(swim_t* s) noexcept nogil:
    """A member on another machine to which this node has an open watch connection; or NONE."""
    cdef const member_t* row
    cdef int at
    for at in range(WATCHED_MAX):
        row = remote_end_of(s, &s.crashes.watches[at])
        if row != NULL and is_up(row):
            return row.number
    return NONE


cdef uint32_t required_helper(swim_t* s) noexcept nogil:
    """Helpers on this machine share its firewall, so their refusals prove little about a target on
    another machine. Returns a member elsewhere that can confirm them. Returns NONE if no such
    member is known to run, or if the target has closed a watch connection."""
    if addr_same_ip(&s.probe.address, &s.address):
        return NONE
    if closed_watch_of(s, &s.probe.address) != NULL:
        return NONE
    return watched_remote_row(s)


cdef bint helpers_confirm(swim_t* s) noexcept nogil:
    """Whether no helper has reached the probe's target, and at least one was refused too. Otherwise
    the refusals could come from a firewall on this node's side."""
    cdef const probe_t* probe = &s.probe
    if probe.nackers < probe.helpers:
        return False
    if s.table.order_count == 2 and s.heal.missing == 0:
        return True                          # this pool has never had a helper
    if probe.helpers == 0 and addr_same_ip(&probe.address, &s.address):
        return True                          # the refusals come from this node's own machine
    if probe.nacks_refused == 0:
        return False
    return probe.nacked_remotely or required_helper(s) == NONE


cdef bint target_crashed(swim_t* s) noexcept nogil:
    cdef const probe_t* probe = &s.probe
    cdef const member_t* row = row_at(s, probe.row)
    if not s.settings.crash_evidence or probe.phase != PROBE_INDIRECT:
        return False
    if row.identity != probe.target or row.flags & MEMBER_EXCUSED:
        return False
    if sidecar_may_refuse(s, row) and not probe.by_connection:
        return False
    return target_refused(probe) and helpers_confirm(s)


cdef bint is_go_member(swim_t* s, const addr_t* address) noexcept nogil:
    """Whether the member at that address runs the Go library, which is recognized by incarnations
    that begin at 1. A Go member cannot see refusals, so as a helper it always sends its nack only
    after `probe_timeout`."""
    cdef uint32_t index = addrs_find(&s.places, &s.table, address)
    return index != NONE and not counts_from_clock(row_at(s, index).incarnation)


cdef void count_nacker(swim_t* s, bint refused) noexcept nogil:
    """Record a helper's nack, once per helper even if the packet is duplicated. Also count the
    helpers that were refused: if none was, a partition is as likely as a crash."""
    cdef probe_t* probe = &s.probe
    cdef uint64_t nacker = hash_bytes(s.source.port, s.source.ip, s.source.len)
    cdef uint32_t i
    for i in range(probe.nackers):
        if probe.nacked_by[i] == nacker:
            return
    if is_go_member(s, &s.source):
        refused = True                       # a Go member cannot detect refusals
        probe.nacks_late = True
    if not addr_same_ip(&s.source, &s.address):
        probe.nacked_remotely = True
    if probe.nackers < INDIRECT_CHECKS_MAX:
        probe.nacked_by[probe.nackers] = nacker
        probe.nackers += 1
        probe.nacks_refused += refused


cdef int64_t gossip_round_trip_ns(swim_t* s, const member_t* row) noexcept nogil:
    """Estimate how long a suspicion takes to reach that member by gossip, and its refutation to
    come back. With early gossip, the time is negligible and the result is 0, except for a Go
    member, which responds only in its next regular round. Without early gossip, both directions
    take several regular rounds."""
    cdef int32_t rounds = 1 + retransmit_limit(1, s.table.order_count)
    if s.settings.early_gossip:
        return 0 if counts_from_clock(row.incarnation) else (
            s.settings.gossip_interval_ns * 3 // 2)
    return 2 * rounds * s.settings.gossip_interval_ns


cdef void hasten_failure(swim_t* s, member_t* row) noexcept nogil:
    """Shorten the suspicion of a member that seems to have crashed. The grace period to refute is
    at least one gossip round trip, and twice the time that the helpers needed."""
    cdef suspicion_t* suspicion = suspicion_at(&s.suspicions, row.suspicion)
    cdef int64_t tried_ns = s.now_ns - s.probe.asked_ns
    if s.probe.nacks_late:
        tried_ns -= s.settings.probe_timeout_ns
    row.flags |= MEMBER_ACCUSED
    s.stats[STAT_CRASHES_SEEN] += 1
    if suspicion.crashed_ns != NEVER_NS:
        return
    suspicion.grace_ns = max(s.settings.probe_timeout_ns // CRASH_GRACE_PART,
                             2 * tried_ns, gossip_round_trip_ns(s, row))
    if not s.probe.refusals & REFUSED_DATAGRAM:        # the evidence is weaker
        suspicion.grace_ns = max(suspicion.grace_ns, s.settings.probe_timeout_ns // 2)
    suspicion.crashed_ns = s.now_ns + suspicion.grace_ns
    timers_rearm(&s.timers, suspicion.timer, suspicion_deadline(suspicion))


cdef bint extend_grace_after_stall(swim_t* s, suspicion_t* suspicion) noexcept nogil:
    """Restart a suspect's grace period if this process was stalled when the period ended, because
    the refutation may still be unread in the socket. Returns whether it was restarted."""
    if (suspicion.crashed_ns == NEVER_NS
            or s.now_ns - suspicion.crashed_ns <= suspicion.grace_ns):
        return False
    suspicion.crashed_ns = s.now_ns + suspicion.grace_ns
    return True


cdef void handle_crash_suspicion(swim_t* s, member_t* row, int verdict) noexcept nogil:
    """Handle a suspect claim that says that a member, or this node, has crashed."""
    if verdict == VERDICT_SUSPECT or verdict == VERDICT_CONFIRM:
        row.flags |= MEMBER_ACCUSED
        record_crash_report(s, row)
    if verdict == VERDICT_SUSPECT or verdict == VERDICT_REFUTE:
        gossip_urgently(s)


cdef uint8_t cause_of(swim_t* s, member_t* row, const claim_t* claim) noexcept nogil:
    """Return why a member failed. Go members forward the claim without its cause, but a node that
    received the earlier crash suspicion still knows it."""
    if claim.cause == CAUSE_CRASHED or (claim.cause == CAUSE_UNKNOWN
                                        and row.flags & MEMBER_ACCUSED):
        row.flags |= MEMBER_ACCUSED
        record_crash_report(s, row)
        s.crashes.tells_neighbor = True
        gossip_urgently(s)
        return CAUSE_CRASHED
    return CAUSE_SILENT if claim.cause == CAUSE_SILENT else CAUSE_UNKNOWN


cdef bint member_excuse(swim_t* s, member_t* row) noexcept nogil:
    """Ignores refusals from this member for a while, because it is alive. Returns False if they are
    ignored already."""
    if row.flags & MEMBER_EXCUSED or timers_arm(
            &s.timers, TIMER_EXCUSE, row.number, s.now_ns + EXCUSED_SECONDS * SECOND_NS) < 0:
        return False
    row.flags |= MEMBER_EXCUSED
    return True


cdef void forget_refusals(swim_t* s, member_t* row) noexcept nogil:
    """Handle a member's change of address. Refusals at the previous address say nothing about the
    new one, so they neither accuse nor excuse the member."""
    if row.flags & MEMBER_ACCUSED:
        gossip_urgently(s)
    row.flags &= ~(MEMBER_ACCUSED | MEMBER_EXCUSED)


cdef void clear_crash_suspicion(swim_t* s, member_t* row, const alive_t* alive) noexcept nogil:
    """Handle an alive claim of a member that was suspected of a crash. If the claim comes from the
    same process, the suspicion was wrong, and the member's refusals are ignored for a while.

    The generation shows whether the process is the same. If this claim lacks the generation, the
    decision waits for a later claim that has it. For a member that never sends a generation, the
    incarnation decides: a new process starts with a much higher one.
    """
    cdef bint same = (is_same_generation(row.run, alive.run) if row.run
                      else is_soon_after(alive.incarnation, row.incarnation))
    cdef event_t event = event_of(EVENT_EXCUSED)
    gossip_urgently(s)
    if row.state == STATE_SUSPECT and row.run and not alive.run:
        return
    row.flags &= ~MEMBER_ACCUSED
    if same and member_excuse(s, row):
        s.stats[STAT_CRASHES_REFUTED] += 1
        event.fields.excused.seconds = EXCUSED_SECONDS
        emit_event_for_row(s, &event, row, slice_nil())
