# inquiry_relay.pxi: indirect pings for another node's inquiry. Unlike the helper of a probe, this
# node tries three times, and sends its nack at the deadline that the requester set.

cdef enum:
    RELAY_PINGS = 3


cdef void relay_ping_send(swim_t* s, waiter_t* waiter) noexcept nogil:
    send_bare_ping(s, row_at(s, waiter.row), waiter.sequence, WANTS_ACK)
    waiter.tries += 1
    waiter.timer = timers_arm(&s.timers, TIMER_INQUIRY_RELAY, waiter.sequence,
                              s.now_ns + waiter.within_ns // RELAY_PINGS)
    if waiter.timer < 0:
        waiter_end(s, waiter)


cdef void relay_ping_begin(swim_t* s, waiter_t* waiter, const member_t* target,
                     uint16_t within) noexcept nogil:
    timers_cancel(&s.timers, waiter.timer)
    waiter.row = target.number
    waiter.within_ns = min(within * MILLISECOND_NS, s.settings.probe_timeout_ns)
    relay_ping_send(s, waiter)


cdef void relay_ping_step(swim_t* s, uint32_t sequence, int64_t due_ns) noexcept nogil:
    """Send the next ping, or the nack. A helper that was stalled sends no nack, because the ack may
    be waiting in its socket."""
    cdef waiter_t* waiter = waiter_find(s, sequence)
    cdef bint may_judge = (not is_late(s, due_ns, waiter.within_ns)
                           and row_at(s, waiter.row).identity != NULL)
    waiter.timer = -1
    if may_judge and waiter.tries < RELAY_PINGS:
        relay_ping_send(s, waiter)
        return
    if may_judge and waiter.nack:
        send_nack(s, &waiter.requester, waiter.relayed, False)
    waiter.nack = False
    # A late ack is still passed on.
    waiter.timer = timers_arm(&s.timers, TIMER_RELAY, sequence,
                              s.now_ns + s.settings.probe_timeout_ns)
    if waiter.timer < 0:
        waiter_end(s, waiter)
