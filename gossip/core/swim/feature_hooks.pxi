# feature_hooks.pxi: the hooks that notify the optional features, in a fixed order: partition
# healing, address changes, crash detection, silence detection and table repair.
#
# The code for members, claims and probes knows no feature. It calls these hooks, which forward to
# the features. So this is the only file that calls functions included after it.

cdef void on_up(swim_t* s, member_t* row) noexcept nogil:
    """A member that was not up is alive."""
    heal_regain(s, row)
    correct_new_member(s, row)
    judge_return(s, row)
    # Monitor a new neighbor at once. While many join, the next probe interval is soon enough.
    if (add_neighbor(s, row) and source_at(s, NONE) == NULL
            and s.queues[QUEUE_MEMBERSHIP].count <= CALM_QUEUED):
        choose_sources(s)


cdef inline void on_alive(swim_t* s, member_t* row) noexcept nogil:
    """An alive claim about a member was accepted."""
    if is_silent(row):
        silent_member_alive(s, row)


cdef inline void on_suspected(swim_t* s, const member_t* row, slice_t accuser) noexcept nogil:
    if not is_silent(row):
        count_flap(s, row, accuser)


cdef inline bint on_declared_dead(swim_t* s, const claim_t* claim) noexcept nogil:
    """A claim says that a member is dead. Returns True to treat it only as a suspicion."""
    return is_from_unstable_member(s, claim)


cdef inline void on_refuted(swim_t* s) noexcept nogil:
    """A suspect has refuted the suspicion."""
    count_recovery(s)


cdef void on_left(swim_t* s, member_t* row) noexcept nogil:
    heal_forget(s, identity_name(row.identity))
    forget_flaps(s, silence_entry_find(s, row))
    s.neighbours.changed = True
    silence_forget(s, row)


cdef void on_failed(swim_t* s, member_t* row, uint8_t cause) noexcept nogil:
    heal_lose(s, row, cause)
    score_failure(s, row, cause)
    s.neighbours.changed = True
    silence_forget(s, row)


cdef void on_replaced(swim_t* s, member_t* row) noexcept nogil:
    """A new process has taken the member's name."""
    forget_flaps(s, silence_entry_find(s, row))
    s.neighbours.changed = True
    silence_forget(s, row)


cdef void on_claimed(swim_t* s, const member_t* row, const alive_t* alive, int verdict,
                     bint failed) noexcept nogil:
    """Another address claims the name of a member, or of this node. `failed` is set if the claim
    marks that node as failed."""
    handle_conflicting_claim(s, row, alive, verdict, failed)


cdef void on_previous_generation(swim_t* s, const member_t* row,
                                 uint32_t incarnation) noexcept nogil:
    """The sender of the current packet mentioned a previous generation of a member."""
    correct_sender(s, &s.source, row, incarnation)


cdef void on_pinged(swim_t* s, const ping_t* ping) noexcept nogil:
    handle_moved_pinger(s, ping)


cdef inline void on_packet(swim_t* s) noexcept nogil:
    """A packet has passed the checks of label, key and checksum. Its messages are handled next."""
    if s.silence.count:
        ping_sender_if_silent(s, &s.source)
    if should_ping_back(s):
        send_ping(s, &s.source, SEQUENCE_PING_BACK, slice_nil(), False)


cdef bint on_heartbeat_request(swim_t* s, const addr_t* to, const ping_t* ping) noexcept nogil:
    """A member's ping requests heartbeats or a bare ack. Returns whether it was answered."""
    if s.settings.silence_timeout_ns:
        begin_heartbeats(s, to, ping)
    return s.settings.silence_timeout_ns != 0


cdef bint on_inquiry_relay(swim_t* s, waiter_t* waiter, const member_t* target,
                           uint16_t within) noexcept nogil:
    """A member requests an indirect ping within `within` ms. Returns whether it was started."""
    if s.settings.silence_timeout_ns:
        relay_ping_begin(s, waiter, target, within)
    return s.settings.silence_timeout_ns != 0


cdef inline void on_round_trip(swim_t* s, int64_t round_trip_ns) noexcept nogil:
    """The target of a probe has answered in time."""
    update_lag(s, &s.silence.lag_ns, round_trip_ns)


cdef void on_unanswered(swim_t* s, const member_t* row) noexcept nogil:
    """The target of a probe has not answered in time."""
    note_miss(s, row.number)
    inquire(s, row)
    sweep_if_unconfirmed(s, row)


cdef bint on_other_ack(swim_t* s, const ack_t* ack) noexcept nogil:
    """An ack matches neither the probe nor a waiter. Returns whether a feature handled it."""
    return (conflict_check_acked(s, ack.seq_no) or silence_acked(s, ack)
            or sweep_acked(s, ack.seq_no) or ping_back_acked(s, ack.seq_no))


cdef void on_other_nack(swim_t* s, const nack_t* nack) noexcept nogil:
    inquiry_nacked(s, nack)


cdef void on_stream_ack(swim_t* s, const identity_t* target) noexcept nogil:
    """A member has answered a ping over TCP."""
    stream_acked(s, target)


cdef void on_refused(swim_t* s, const addr_t* peer) noexcept nogil:
    """The host at that address refused a datagram, because no process uses the port."""
    datagram_refused(s, peer)


cdef void on_stream_failed(swim_t* s, const session_t* session, bint refused) noexcept nogil:
    """A stream has failed. `refused` means that no process listens at that address."""
    dial_failed(s, session, refused)


cdef bint on_watch_stream(swim_t* s, uint32_t stream, WatchEnd how) noexcept nogil:
    """A stream has ended, or received bytes. Returns whether it is a watch connection, which has no
    session."""
    return watch_over(s, stream, how)


cdef void on_leave(swim_t* s) noexcept nogil:
    """This node is leaving."""
    watches_end(s)
    heal_clear(s)


cdef void on_tick(swim_t* s) noexcept nogil:
    """Runs once per probe interval."""
    s.crashes.in_vain = 0
    if wants_watches(s) or s.settings.silence_timeout_ns:
        search_neighbors(s)
    if wants_watches(s):
        watch_tick(s)
    if s.settings.silence_timeout_ns:
        choose_sources(s)
        damping_tick(s)
        silence_entries_expire(s)
        sweep_tick(s)


cdef bint on_timer(swim_t* s, const timer_t* timer) noexcept nogil:
    """A timer has fired. Returns whether it was a feature's."""
    if timer.kind == TIMER_PROBE_AGAIN:
        probe_again(s)
    elif timer.kind == TIMER_CONNECTION_PROBE:
        connection_probe_tick(s)
    elif timer.kind == TIMER_EXCUSE:
        row_at(s, <uint32_t>timer.ref).flags &= ~MEMBER_EXCUSED
    elif timer.kind == TIMER_HEAL:
        heal_tick(s)
    elif timer.kind == TIMER_HEALED:
        s.heal.quiet = -1
        emit_healed(s)
    elif timer.kind == TIMER_ANNOUNCE:
        announce_generation(s)
    elif timer.kind == TIMER_CONFLICT:
        conflict_check_step(s, <uint32_t>timer.ref)
    elif timer.kind == TIMER_HEARTBEAT:
        heartbeat_tick(s)
    elif timer.kind == TIMER_OVERDUE:
        source_is_late(s, <uint32_t>timer.ref)
    elif timer.kind == TIMER_INQUIRY:
        inquiry_step(s, <uint32_t>timer.ref, timer.deadline)
        sweep_inquire(s)
    elif timer.kind == TIMER_INQUIRY_RELAY:
        relay_ping_step(s, <uint32_t>timer.ref, timer.deadline)
    elif timer.kind == TIMER_BURST:
        s.silence.news_timer = -1
        send_burst(s)
    elif timer.kind == TIMER_ASK_SILENT:
        ping_all_silent(s)
    elif timer.kind == TIMER_REPAIR:
        continue_repair(s)
    else:
        return False
    return True
