# transitions.pxi: the state transitions of a member. No other file sets a member's state.
#
# Each transition does its steps in the same order: set the state, update the address index, notify
# the features, emit the event, end the suspicion. The features must come before the event. Healing
# schedules a redial of a failed member, and the Serf layer, when it gets the event, cancels that
# redial if it knows that the member was leaving.

cdef void end_suspicion(swim_t* s, member_t* row) noexcept nogil:
    if row.suspicion != NONE:
        timers_cancel(&s.timers, suspicion_at(&s.suspicions, row.suspicion).timer)
        suspicion_end(&s.suspicions, row.suspicion)
        row.suspicion = NONE


cdef void member_up(swim_t* s, member_t* row) noexcept nogil:
    """Mark the member as alive, and emit "refuted" if it was suspect, or "joined" if it was not up.
    No event is emitted if it was already alive."""
    cdef uint8_t before = row.state
    if before != STATE_ALIVE:
        table_set_state(&s.table, row.number, STATE_ALIVE, s.now_ns)
    on_alive(s, row)
    if before == STATE_SUSPECT:
        on_refuted(s)
        emit_member_event(s, EVENT_REFUTED, row, slice_nil())
    elif before != STATE_ALIVE:
        addrs_update(&s.places, &s.table, row.number)
        on_up(s, row)
        emit_member_event(s, EVENT_JOINED, row, slice_nil())
        heal_settle(s)
    if not planted(BUG_FORGOTTEN_TIMER):
        end_suspicion(s, row)


cdef void member_changed(swim_t* s, member_t* row) noexcept nogil:
    """Handle a change of a live member's address, metadata or protocol versions: update the address
    index, and emit an "updated" event."""
    addrs_update(&s.places, &s.table, row.number)
    emit_member_event(s, EVENT_UPDATED, row, slice_nil())


cdef void member_left(swim_t* s, member_t* row) noexcept nogil:
    """Mark the member as left. If it had failed before, no second event is emitted."""
    cdef bint was_up = is_up(row)
    table_set_state(&s.table, row.number, STATE_LEFT, s.now_ns)
    on_left(s, row)
    if was_up:
        emit_member_event(s, EVENT_LEFT, row, slice_nil())
    end_suspicion(s, row)


cdef void member_failed(swim_t* s, member_t* row, const claim_t* claim) noexcept nogil:
    """Mark the member as failed. The event names the first accuser, which is more informative than
    the node whose timer expired."""
    cdef const suspicion_t* suspicion
    cdef event_t event = event_of(EVENT_FAILED)
    cdef slice_t by = claim.from_
    if row.suspicion != NONE:
        suspicion = suspicion_at(&s.suspicions, row.suspicion)
        event.fields.failed.confirmations = suspicion.confirmations
        event.fields.failed.suspected_ns = s.now_ns - suspicion.started_ns
        by = suspicion_accuser(suspicion)
    table_set_state(&s.table, row.number, STATE_DEAD, s.now_ns)
    on_failed(s, row, claim.cause)
    event.fields.failed.cause = claim.cause
    emit_event_for_row(s, &event, row, by)
    end_suspicion(s, row)


cdef void member_replaced(swim_t* s, member_t* row) noexcept nogil:
    """Mark the member's old generation as failed, because a new process has taken its name. Unlike
    other failed members, it is not redialed. The event names the member itself as the accuser."""
    table_set_state(&s.table, row.number, STATE_DEAD, s.now_ns)
    on_replaced(s, row)
    emit_member_event(s, EVENT_FAILED, row, identity_name(row.identity))
    end_suspicion(s, row)


cdef void queue_suspect(swim_t* s, const claim_t* claim) noexcept nogil:
    cdef uint8_t[CLAIM_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, CLAIM_BYTES_MAX)
    encode_suspect(&writer, claim)
    queue_claim(s, claim.node, &writer, 0)


cdef inline int32_t confirmations_mult(swim_t* s) noexcept nogil:
    """The multiplier that determines the expected confirmations (protocol §18). An experiment can
    override it."""
    if s.settings.suspicion_k >= 0:
        return <int32_t>s.settings.suspicion_k + 2
    return <int32_t>s.settings.suspicion_mult


cdef void start_suspicion(swim_t* s, uint32_t index, const claim_t* claim) noexcept nogil:
    """Marks the member suspect and starts the timer that will fail it; protocol §18."""
    cdef member_t* row = row_at(s, index)
    cdef uint32_t n = s.table.order_count
    cdef int64_t k = suspicion_k(confirmations_mult(s), members_up(s))    # members that can confirm
    cdef int64_t low = suspicion_min_ns(s.settings.suspicion_mult, n, s.settings.probe_interval_ns)
    cdef int64_t high = low * s.settings.suspicion_max_timeout_mult
    cdef uint64_t accuser = table_hash(&s.table, claim.from_)
    cdef uint32_t index_of = suspicion_start(&s.suspicions, index, <int32_t>k, low, high,
                                             claim.from_, accuser, s.now_ns)
    cdef suspicion_t* suspicion
    if index_of == NONE:
        count_drop(s, DROP_NO_MEMORY)
        return
    suspicion = suspicion_at(&s.suspicions, index_of)
    suspicion.call_ns = s.settings.probe_timeout_ns if s.settings.last_call else 0
    suspicion.timer = timers_arm(&s.timers, TIMER_SUSPICION, index_of,
                                 suspicion_deadline(suspicion))
    row.suspicion = index_of
    set_incarnation(&s.table, row, claim.incarnation, 0, 0)
    table_set_state(&s.table, index, STATE_SUSPECT, s.now_ns)
    s.stats[STAT_SUSPICIONS] += 1
    queue_suspect(s, claim)
    on_suspected(s, row, claim.from_)
    emit_member_event(s, EVENT_SUSPECTED, row, claim.from_)


# --- initial states ------------------------------------------------------------------------------

cdef void member_admitted(swim_t* s, member_t* row) noexcept nogil:
    """Make a member of a name that accept_member has accepted. The row starts as dead; the caller
    then applies its alive claim."""
    table_set_state(&s.table, row.number, STATE_DEAD, s.now_ns)
    table_promote(&s.table, row.number, &s.rng)


cdef void member_refused(swim_t* s, member_t* row) noexcept nogil:
    """Mark a name as refused by accept_member."""
    table_set_state(&s.table, row.number, STATE_REFUSED, s.now_ns)


cdef void member_introduced(swim_t* s, member_t* row) noexcept nogil:
    """Index a row that a simulation added as an alive member, without an event."""
    addrs_update(&s.places, &s.table, row.number)
    add_neighbor(s, row)
