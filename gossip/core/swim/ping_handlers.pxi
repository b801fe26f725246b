# ping_handlers.pxi: this node's part in the probes of others. It answers their pings, and pings a
# target on their behalf. probe.pxi forwards the target's ack. A nack comes from probe.pxi at the
# timeout, from silence/inquiry_relay.pxi in an inquiry, or from crashes/refusals.pxi at a refusal.

cdef member_t* named_member(swim_t* s, slice_t name, slice_t addr, uint16_t port) noexcept nogil:
    """The member of that name, if that is its address; else NULL."""
    cdef uint32_t index = find_row(s, name) if name.len else NONE
    cdef member_t* row
    if index == NONE:
        return NULL
    row = row_at(s, index)
    return row if is_member(row) and same_address(row, addr, port) else NULL


cdef void notice_source(swim_t* s, member_t* member, const addr_t* sender) noexcept nogil:
    """Handle a member whose packets come from another IP address than the one it advertises. That
    is normal behind a port mapping, so it is reported only if the member also does not respond at
    the advertised address."""
    cdef slice_t ip = slice_of(sender.ip, sender.len)
    cdef uint64_t key = claim_key(s, member, ip, 0)
    if member.state != STATE_DEAD and (member.state != STATE_SUSPECT
                                       or member.flags & MEMBER_ANSWERED):
        return
    if not is_claim_suppressed(s, key):
        suppress_claim(s, key, CONFLICT_INTERVAL_SECONDS * SECOND_NS)
        emit_member_event(s, EVENT_ELSEWHERE, member, ip)


cdef bint reply_address(swim_t* s, slice_t addr, uint16_t port, slice_t node, addr_t* to,
                        bint* known) noexcept nogil:
    """Choose the address to which the response goes. By default that is the packet's source. A
    message can name another address, which is used only if it belongs to the named member or to the
    host that sent the packet. Otherwise an attacker could flood others through this node."""
    cdef addr_t named, sender
    cdef member_t* member
    known[0] = False
    to[0] = s.source
    if addr.len == 0 or port == 0:
        return True
    if not addr_from(addr, port, &named):
        count_drop(s, DROP_SOURCE_ADDRESS)
        return False
    member = named_member(s, node, addr, port)
    known[0] = member != NULL
    named = addr_unmapped(&named)
    sender = s.source
    sender.port = port
    if known[0]:
        mark_verified(s, member)
        s.hearing.pinged_ns = s.now_ns
        if not addr_same_ip(&named, &sender):
            notice_source(s, member, &sender)
    if known[0] or addr_equal(&named, &sender):
        to[0] = named
    else:
        s.stats[STAT_SOURCE_MISMATCHES] += 1
    return True


cdef void handle_ping(swim_t* s, const ping_t* ping) noexcept nogil:
    """Answer a ping; protocol §4.1. Only members get piggybacked gossip with their ack."""
    cdef addr_t to
    cdef bint known
    cdef slice_t payload = slice_nil()
    if ping.node.len and not is_self(s, ping.node):
        count_drop(s, DROP_PING_WRONG_NODE)
        return
    if not reply_address(s, ping.source_addr, ping.source_port, ping.source_node, &to, &known):
        return
    if ping.wants and known and on_heartbeat_request(s, &to, ping):
        return
    if s.has_ack_payload:
        payload = buffer_slice(&s.ack_payload)
    send_ack(s, &to, ping.seq_no, payload, known)


cdef inline bint may_dial_for_others(const swim_t* s) noexcept nogil:
    return (s.settings.crash_evidence and not s.settings.disable_tcp_pings
            and s.sessions_used - s.sessions_inbound < RELAY_DIALS_MAX)


cdef void handle_indirect_ping(swim_t* s, const indirect_ping_t* ping) noexcept nogil:
    """Ping the target for the requester, and forward the ack or send a nack; protocol §4.2.

    Pings to targets that are not members are rate-limited, and carry no gossip.
    """
    cdef uint16_t port = ping.port if ping.port and s.settings.protocol_version >= 2 \
        else s.bind_port
    cdef addr_t requester, target
    cdef bint known
    cdef const member_t* row = named_member(s, ping.node, ping.target, port)
    cdef bint member = row != NULL
    cdef int64_t patience_ns = s.settings.probe_timeout_ns
    cdef waiter_t* waiter
    if not reply_address(s, ping.source_addr, ping.source_port, ping.source_node, &requester,
                         &known):
        return
    if not (member or tokens_take(&s.relay_tokens_ns, s.now_ns, RELAY_UNKNOWN_PER_SECOND)):
        count_drop(s, DROP_RELAY_UNKNOWN_TARGET)
        return
    if ping.nack:
        patience_ns = patience_ns * s.settings.nack_percent // 100
    waiter = waiter_new(s, TIMER_RELAY, s.now_ns + patience_ns)
    if waiter == NULL:
        count_drop(s, DROP_RELAYS_FULL)
        return
    waiter.relayed = ping.seq_no
    waiter.nack = ping.nack != 0
    waiter.requester = requester
    s.stats[STAT_RELAYS] += 1
    if addr_from(ping.target, port, &target):
        target = addr_unmapped(&target)
        waiter.target = target
        if not (ping.within and member and known and on_inquiry_relay(s, waiter, row, ping.within)):
            send_ping(s, &target, waiter.sequence, ping.node, member)
            if ping.dial and member and known and may_dial_for_others(s):
                ping_by_stream(s, <identity_t*>row.identity, waiter.sequence,
                               s.now_ns + patience_ns)
