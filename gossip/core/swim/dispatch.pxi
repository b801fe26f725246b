# dispatch.pxi: the entry points for packets and time. Dispatches on the message type and on the
# timer kind.

cdef void message_dispatch(swim_t* s, uint8_t type_, slice_t body) noexcept nogil:
    """Decode and handle one message of a packet. Malformed messages are counted as drops."""
    cdef int reason = DROP_NONE
    cdef ping_t ping
    cdef indirect_ping_t indirect
    cdef ack_t ack
    cdef nack_t nack
    cdef claim_t claim
    cdef alive_t alive
    cdef silence_msg_t news
    cdef compare_t compare
    s.stats[STAT_MESSAGES_RECEIVED] += 1
    if type_ == MSG_PING:
        reason = decode_ping(body, &ping)
        if reason == DROP_NONE:
            handle_ping(s, &ping)
            on_pinged(s, &ping)
    elif type_ == MSG_ACK:
        reason = decode_ack(body, &ack)
        if reason == DROP_NONE:
            handle_ack(s, &ack)
    elif type_ == MSG_ALIVE:
        reason = decode_alive(body, &alive)
        if reason == DROP_NONE:
            handle_alive(s, &alive)
    elif type_ == MSG_SUSPECT:
        reason = decode_claim(body, &claim)
        if reason == DROP_NONE and is_repair_suspicion(s, &claim):
            handle_repair_suspicion(s, &claim)
        elif reason == DROP_NONE:
            resend_refutation(s, &claim)
            handle_suspect(s, &claim)
    elif type_ == MSG_DEAD:
        reason = decode_claim(body, &claim)
        if reason == DROP_NONE:
            handle_dead(s, &claim, 0)
    elif type_ == MSG_INDIRECT_PING:
        reason = decode_indirect_ping(body, &indirect)
        if reason == DROP_NONE:
            handle_indirect_ping(s, &indirect)
    elif type_ == MSG_NACK:
        reason = decode_nack(body, &nack)
        if reason == DROP_NONE:
            handle_nack(s, &nack)
    elif type_ == MSG_USER:
        handle_packet_message(s, body)
    elif type_ == MSG_APP:
        offer_to_handlers(s, body)
    elif type_ == MSG_SILENCE:
        reason = decode_body(&SILENCE, body, &news)
        if reason == DROP_NONE:
            handle_silence_update(s, &news)
    elif type_ == MSG_COMPARE:
        reason = decode_body(&COMPARE, body, &compare)
        if reason == DROP_NONE:
            handle_compare(s, &compare)
    if reason != DROP_NONE:
        count_drop(s, reason)


cdef void open_packet(swim_t* s, const slot_t* slot) noexcept nogil:
    """Split a datagram into its messages. A dropped datagram has no messages."""
    cdef int reason
    s.stats[STAT_PACKETS_RECEIVED] += 1
    s.stats[STAT_BYTES_RECEIVED] += slot.len
    s.new_names = s.settings.new_names_per_packet
    s.parts_done = 0
    reason = packet_open(&s.envelope, s.opened, slice_of(slot.data, slot.len))
    s.parts_left = s.opened.count if reason == DROP_NONE else 0
    s.work -= WORK_PACKET + <int64_t>s.opened.scratch.len // INFLATED_PER_WORK
    if reason != DROP_NONE:
        count_drop(s, reason)
    else:
        record_contact(s, &s.source)
        on_packet(s)


cdef void handle_parts(swim_t* s) noexcept nogil:
    """Handle the remaining messages of the current datagram, until the work budget is used up."""
    cdef uint32_t digest = s.table.digest
    cdef part_t* part
    while s.parts_left and s.work > 0:
        part = &s.opened.parts[s.parts_done]
        s.parts_done += 1
        s.parts_left -= 1
        s.work -= WORK_ROW
        if part.reason != DROP_NONE:
            count_drop(s, part.reason)
        elif not part_is_envelope(part):
            message_dispatch(s, part.type, part.body)
    if s.table.digest != digest:
        reset_repair_backoff(s)


cdef uint32_t swim_receive_on(swim_t* s, batch_t* inbound, uint32_t first, int64_t now_ns,
                              batch_t* out) noexcept nogil:
    """Handle the datagrams of a batch from index `first` on, until the work budget is used up.
    Returns the index to resume at. The datagram at that index may be partly handled, so the next
    call must begin with it."""
    s.now_ns = now_ns
    s.out = out
    if not s.started:
        return inbound.count
    s.work = WORK_SLICE
    s.from_packet = True
    while first < inbound.count and s.work > 0:
        s.source = inbound.slots[first].peer
        if s.parts_left == 0:
            open_packet(s, &inbound.slots[first])
        handle_parts(s)
        if s.parts_left == 0:
            first += 1
    s.from_packet = False
    return first


cdef void swim_receive(swim_t* s, batch_t* inbound, int64_t now_ns, batch_t* out) noexcept nogil:
    """Handles a whole batch of datagrams, however long that takes; replies go into `out`."""
    cdef uint32_t first = 0
    while first < inbound.count:
        first = swim_receive_on(s, inbound, first, now_ns, out)


# --- time ---------------------------------------------------------------------------------------

cdef void notice_stall(swim_t* s) noexcept nogil:
    """Detect that this process was stalled for more than a probe interval.

    The node then abandons the current probe, and its health score rises. Suspicions that expired
    meanwhile get one more probe interval, because a refutation may be unread in the socket; see
    suspicion_fires. Timers delayed only by the work budget do not count as a stall.
    """
    cdef int64_t waiting_ns = max(timers_next(&s.timers), s.behind_ns)
    if not s.settings.notice_stalls:
        return
    if waiting_ns == INT64_MAX or s.now_ns - waiting_ns <= s.settings.probe_interval_ns:
        return
    s.stats[STAT_STALLS] += 1
    awareness_apply(&s.awareness, 1)
    probe_abandon(s)
    s.stalled_ns = s.now_ns
    check_long_isolation(s)
    s.hearing.heard_ns = s.hearing.asked_ns = s.now_ns     # a stall must not count as isolation


cdef void timer_fire(swim_t* s, timer_t* timer) noexcept nogil:
    if timer.kind == TIMER_PROBE_DEADLINE or timer.kind == TIMER_SUSPICION:
        # A round is often due at the same time, and must carry the claim that this timer queues.
        gossip_resume_after(s, timer.deadline - 1)
    if timer.kind == TIMER_PROBE_TIMEOUT:
        s.probe.timeout_timer = -1
        if s.probe.phase == PROBE_DIRECT:
            probe_indirectly(s)
    elif timer.kind == TIMER_PROBE_DEADLINE:
        s.probe.deadline_timer = -1
        probe_deadline(s)
    elif timer.kind == TIMER_PROBE_INTERVAL:
        probe_tick(s, timer.deadline)
        on_tick(s)
    elif timer.kind == TIMER_SUSPICION:
        suspicion_fires(s, <uint32_t>timer.ref, timer.deadline)
    elif timer.kind == TIMER_GOSSIP:
        gossip_tick(s, timer.deadline)
        end_leave_if_alone(s)
    elif timer.kind == TIMER_PUSH_PULL:
        push_pull_tick(s)
    elif timer.kind == TIMER_RELAY or timer.kind == TIMER_REQUEST:
        waiter_timeout(s, <uint32_t>timer.ref)
    elif timer.kind == TIMER_STREAM:
        session_timeout(s, <uint32_t>timer.ref)
    elif not on_timer(s, timer):
        s.delegate.due(s, timer)


cdef void swim_tick(swim_t* s, int64_t now_ns, batch_t* out) noexcept nogil:
    """Fire the due timers and do queued work, until the work budget is used up. If anything
    remains, the next deadline is now. Early and late calls are fine."""
    cdef timer_t timer
    swim_enter(s, now_ns, out)
    s.source.port = 0                      # no packet is being handled
    if not s.started:
        return
    s.work = WORK_SLICE
    notice_stall(s)
    if s.hearing.to_ask and not just_woke(s):
        resync_with_peers(s)
    while s.work > 0 and timers_pop_due(&s.timers, now_ns, &timer):
        s.work -= WORK_TIMER
        timer_fire(s, &timer)
    s.behind_ns = now_ns if timers_next(&s.timers) <= now_ns else INT64_MIN
    if s.work > 0:
        do_queued_work(s)


cdef void swim_send_failed(swim_t* s, const addr_t* peer, int error, int64_t now_ns,
                           batch_t* out) noexcept nogil:
    """Handle a failed send: a probe of that address skips to its indirect stage."""
    swim_enter(s, now_ns, out)
    s.stats[STAT_SEND_FAILURES] += 1
    if s.started and s.probe.phase == PROBE_DIRECT and addr_equal(peer, &s.probe.address):
        s.probe.refused = error
        probe_indirectly(s)


cdef bint swim_wants_refusals(const swim_t* s) noexcept nogil:
    """Whether the driver should call `swim_refused`."""
    return s.settings.crash_evidence


cdef void swim_refused(swim_t* s, const addr_t* peer, int64_t now_ns, batch_t* out) noexcept nogil:
    """Handle a refused datagram: no process listens on that port (ICMP port unreachable)."""
    swim_enter(s, now_ns, out)
    if s.started:
        on_refused(s, peer)


cdef int64_t swim_next_deadline(swim_t* s) noexcept nogil:
    """When to call swim_tick next; now, if work is queued."""
    if not s.started:
        return INT64_MAX
    return s.now_ns if swim_has_work(s) else timers_next(&s.timers)


cdef bint swim_has_commands(const swim_t* s) noexcept nogil:
    return s.commands.count > 0


cdef bint swim_has_events(const swim_t* s) noexcept nogil:
    return s.events.count > 0 or s.events.lost > 0


cdef bint swim_has_output(swim_t* s) noexcept nogil:
    return swim_has_events(s) or swim_has_commands(s)
