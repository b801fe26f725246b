# waiters.pxi: expected acks outside the probe: for relayed pings, the user's pings, and path
# MTU tests. Each has a slot, chosen by its sequence number.

cdef waiter_t* waiter_find(swim_t* s, uint32_t sequence) noexcept nogil:
    cdef waiter_t* waiter
    if sequence == 0 or s.waiters == NULL:
        return NULL
    waiter = &s.waiters[sequence % PENDING_ACKS_MAX]
    return waiter if waiter.sequence == sequence else NULL


cdef waiter_t* waiter_new(swim_t* s, uint8_t timer, int64_t deadline_ns) noexcept nogil:
    """Register for the ack of a new sequence number. Returns NULL if its slot is still in use."""
    cdef uint32_t sequence = next_sequence(s)
    cdef waiter_t* waiter
    if s.waiters == NULL:
        s.waiters = <waiter_t*>calloc(PENDING_ACKS_MAX, sizeof(waiter_t))
        if s.waiters == NULL:
            return NULL
    waiter = &s.waiters[sequence % PENDING_ACKS_MAX]
    if waiter.sequence:
        return NULL
    memset(waiter, 0, sizeof(waiter_t))
    waiter.timer = timers_arm(&s.timers, timer, sequence, deadline_ns)
    if waiter.timer < 0:
        return NULL
    waiter.sequence = sequence
    waiter.sent_ns = s.now_ns
    return waiter


cdef void waiter_end(swim_t* s, waiter_t* waiter) noexcept nogil:
    timers_cancel(&s.timers, waiter.timer)
    waiter.sequence = 0
