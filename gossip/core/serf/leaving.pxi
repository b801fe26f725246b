# leaving.pxi: graceful leave of this node, and force-leave of other members (Serf §8).
#
# A node leaves in four steps: it broadcasts the leave intent; memberlist broadcasts its dead
# message; the node waits for both to propagate, while it still answers pings; then it is gone.

cdef slice_t serf_encode_leave(swim_t* s, slice_t name, bint prune,
                               writer_t* writer) noexcept nogil:
    """Encode a leave intent with the current Lamport time, and apply it locally."""
    cdef serf_t* serf = serf_of(s)
    cdef serf_intent_t intent
    memset(&intent, 0, sizeof(intent))
    intent.ltime = serf.clock
    intent.node = name
    intent.prune = prune
    message_encode(&LEAVE_INTENT, writer, &intent)
    serf.clock += 1
    serf_leave_intent(s, name, intent.ltime, prune)
    return writer_slice(writer)


# -- this node

cdef void serf_schedule_leave_step(swim_t* s, int64_t delay_ns) noexcept nogil:
    """Schedule the next step of the leave after `delay_ns` at the latest."""
    cdef serf_t* serf = serf_of(s)
    serf.leave_timer = timers_arm(&s.timers, TIMER_LEAVE, 0, s.now_ns + delay_ns)


cdef void serf_leave_membership(swim_t* s) noexcept nogil:
    cdef serf_t* serf = serf_of(s)
    serf.leave_stage = STEP_GOODBYE
    serf_schedule_leave_step(s, serf.settings.broadcast_timeout_ns)
    serf.leave_waits[1] = next_request(s)
    begin_leave(s, serf.leave_waits[1])


cdef uint32_t serf_leave(swim_t* s) noexcept nogil:
    """Start leaving. The returned request completes when all steps are finished."""
    cdef serf_t* serf = serf_of(s)
    cdef uint32_t request = next_request(s)
    cdef uint8_t[SERF_HEAD_BYTES + NAME_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, SERF_HEAD_BYTES + NAME_BYTES_MAX)
    cdef slice_t intent
    if serf.state == SERF_LEAVING:
        request_fail(s, request, b"Leave already in progress")
        return request
    if serf.state == SERF_GONE:
        complete_request(s, request, NULL, 0, 0)
        return request
    serf.state = SERF_LEAVING
    probe_retire(s)
    serf.leave_answer = request
    intent = serf_encode_leave(s, identity_name(s.identity), False, &writer)
    serf.leave_waits[0] = next_request(s)
    if serf_others_alive(s) and serf_queue(s, QUEUE_INTENTS, intent, serf.leave_waits[0]):
        serf.leave_stage = STEP_SPREAD
        serf_schedule_leave_step(s, serf.settings.broadcast_timeout_ns)
    else:
        serf_leave_membership(s)
    return request


cdef void serf_leave_if_alone(swim_t* s) noexcept nogil:
    """Skip the propagation delay if no other member is left to receive the leave."""
    cdef serf_t* serf = serf_of(s)
    if serf.leave_stage == STEP_PROPAGATE and not others_up(s):
        timers_rearm(&s.timers, serf.leave_timer, s.now_ns)


cdef void serf_leave_next_step(swim_t* s) noexcept nogil:
    """Start the next step of the leave: the current one has finished or timed out."""
    cdef serf_t* serf = serf_of(s)
    serf.leave_timer = -1
    if serf.leave_stage == STEP_SPREAD:
        serf_leave_membership(s)
    elif serf.leave_stage == STEP_GOODBYE:
        serf.leave_stage = STEP_PROPAGATE
        serf_schedule_leave_step(s, serf.settings.leave_propagate_delay_ns)
        serf_leave_if_alone(s)
    else:
        serf.leave_stage = STEP_NONE
        serf.state = SERF_GONE
        complete_request(s, serf.leave_answer, NULL, 0, 0)


# -- others

cdef forced_leave_t* serf_free_forced(serf_t* serf) noexcept nogil:
    """Return a slot for a forced leave: a free one, else one that timed out, else NULL."""
    cdef int i
    for i in range(FORCED_LEAVES_MAX):
        if serf.forced[i].request == 0:
            return &serf.forced[i]
    for i in range(FORCED_LEAVES_MAX):
        if serf.forced[i].answered:
            return &serf.forced[i]
    return NULL


cdef uint32_t serf_force_leave(swim_t* s, slice_t name, bint prune) noexcept nogil:
    """Broadcast a leave intent for another member. The returned request completes when the
    broadcast has finished."""
    cdef serf_t* serf = serf_of(s)
    cdef uint32_t request = next_request(s)
    cdef forced_leave_t* forced = serf_free_forced(serf)
    cdef uint8_t[SERF_HEAD_BYTES + NAME_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, SERF_HEAD_BYTES + NAME_BYTES_MAX)
    cdef bint heard = serf_others_alive(s)  # check first: the target may be the only live peer
    cdef slice_t intent
    if forced == NULL:
        request_fail(s, request, b"too many forced leaves are under way")
        return request
    intent = serf_encode_leave(s, name, prune, &writer)
    if not heard or not serf_queue(s, QUEUE_INTENTS, intent, request):
        complete_request(s, request, NULL, 0, 0)
        return request
    forced.request = request
    forced.answered = False
    timers_arm(&s.timers, TIMER_FORCED_LEAVE, request,
               s.now_ns + serf.settings.broadcast_timeout_ns)
    return request


cdef forced_leave_t* serf_forced(serf_t* serf, uint32_t request) noexcept nogil:
    cdef int i
    for i in range(FORCED_LEAVES_MAX):
        if serf.forced[i].request == request:
            return &serf.forced[i]
    return NULL


cdef void serf_force_leave_timeout(swim_t* s, uint32_t request) noexcept nogil:
    """Fail the request because the broadcast timed out. A later end of the broadcast is ignored."""
    cdef forced_leave_t* forced = serf_forced(serf_of(s), request)
    if forced == NULL or forced.answered:
        return
    forced.request = 0  # hide the slot, so that serf_done does not swallow the error
    request_fail(s, request, FAULT_TEXTS[FAULT_NOT_SPREAD])
    forced.request = request
    forced.answered = True


cdef bint serf_done(swim_t* s, uint32_t request) noexcept nogil:
    """Handle a finished request. Returns True if the user must not get an event for it: it was an
    internal step of the leave, or a forced leave that has already timed out."""
    cdef serf_t* serf = serf_of(s)
    cdef int stage
    cdef forced_leave_t* forced
    cdef bint answered
    for stage in range(2):
        if request == serf.leave_waits[stage]:
            serf.leave_waits[stage] = 0
            if serf.leave_stage == STEP_SPREAD + stage:
                timers_rearm(&s.timers, serf.leave_timer, s.now_ns)
            return True
    forced = serf_forced(serf, request)
    if forced == NULL:
        return False
    answered = forced.answered
    forced.request = 0
    return answered
