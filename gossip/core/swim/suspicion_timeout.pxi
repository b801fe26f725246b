# suspicion_timeout.pxi: the suspicion timeout. The suspect message or the refutation may have been
# lost in a short network outage. So the suspect is notified directly: by its accuser several times,
# and by every node once before it is declared dead.

cdef void resend_refutation(swim_t* s, const claim_t* claim) noexcept nogil:
    """Resend the refutation to a sender that suspects this node at an old incarnation."""
    cdef uint8_t[CLAIM_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, CLAIM_BYTES_MAX)
    cdef alive_t alive
    if (is_older(claim.incarnation, s.incarnation) and is_self(s, claim.node)
            and s.settings.last_call and not s.leaving
            and tokens_take(&s.accuser_tokens_ns, s.now_ns, CORRECTIONS_PER_SECOND)):
        own_alive(s, &alive)
        encode_alive(&writer, &alive)
        send_directed(s, &s.source, &writer, False)


cdef void notify_suspect(swim_t* s, const member_t* row) noexcept nogil:
    """Send the suspect message directly to the suspect, so that it can refute even if the gossip
    was lost."""
    cdef uint8_t[CLAIM_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, CLAIM_BYTES_MAX)
    cdef claim_t claim = accusation_of(s, identity_name(row.identity), row.incarnation)
    cdef addr_t to
    identity_addr_t(row.identity, &to)
    encode_suspect(&writer, &claim)
    send_directed(s, &to, &writer, False)


cdef void schedule_reminders(swim_t* s, const member_t* row) noexcept nogil:
    """This node's own probe of the member has failed. If an outage was the cause, the gossip about
    the suspicion is lost too, and the last call may fall into the next outage. So this node also
    notifies the suspect earlier, at doubling intervals."""
    cdef suspicion_t* entry
    if s.settings.last_call and row.suspicion != NONE:
        entry = suspicion_at(&s.suspicions, row.suspicion)
        entry.remind_ns = min(entry.remind_ns, s.now_ns + s.settings.probe_interval_ns)
        timers_rearm(&s.timers, entry.timer, max(s.now_ns, suspicion_deadline(entry)))


cdef void suspicion_fires(swim_t* s, uint32_t suspicion, int64_t deadline) noexcept nogil:
    """Declare a suspect dead that did not refute in time. If the timeout expired while this process
    was stalled, wait longer: the refutation may still be in the socket (notice_stall)."""
    cdef suspicion_t* entry = suspicion_at(&s.suspicions, suspicion)
    cdef member_t* row = row_at(s, entry.row)
    cdef int64_t again_ns = 0
    cdef claim_t claim
    if entry.remind_ns <= deadline:
        notify_suspect(s, row)
        entry.remind_ns = s.now_ns + max(s.now_ns - entry.started_ns, s.settings.probe_interval_ns)
        entry.timer = timers_arm(&s.timers, TIMER_SUSPICION, suspicion, suspicion_deadline(entry))
        return
    if extend_grace_after_stall(s, entry):
        entry.timer = timers_arm(&s.timers, TIMER_SUSPICION, suspicion, suspicion_deadline(entry))
        return
    if entry.call_ns and not entry.called_ns and s.now_ns < entry.crashed_ns:
        entry.called_ns = s.now_ns
        notify_suspect(s, row)
        again_ns = suspicion_deadline(entry)
    if deadline <= s.stalled_ns:
        again_ns = s.stalled_ns + s.settings.probe_interval_ns
    if again_ns:
        entry.timer = timers_arm(&s.timers, TIMER_SUSPICION, suspicion, again_ns)
        return
    entry.timer = -1
    s.stats[STAT_SUSPICIONS_UNCONFIRMED] += suspicion_wants(entry)
    claim = accusation_of(s, identity_name(row.identity), row.incarnation)
    if s.settings.crash_evidence:
        claim.cause = CAUSE_SILENT if entry.crashed_ns == NEVER_NS else CAUSE_CRASHED
    handle_dead(s, &claim, 0)
