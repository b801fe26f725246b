# restart.pxi: lets a process that restarts at another address replace its previous generation.
#
# The pool knows the name at the old address, and accepts no other: memberlist treats that as a
# conflict (protocol §19.1). So a node that sees a name at two addresses pings both, by name, for up
# to a second. If both respond, it is a real conflict. If only one does, the other is a previous
# generation. The node then broadcasts a leave on its behalf (a dead message from the member about
# itself). After that every member accepts the new address, including Go members.
#
# The new process does this when its seeds report its previous generation. Any other member does it
# if it learns the new address before it has seen that dead message. A member that has marked the
# previous generation as failed trusts the leave, too: a check of its own would delay each hop of
# the gossip by a second.

cdef enum:
    CONFLICT_CHECK_ROUNDS = 4
    GOODBYES = 5                 # leave announcements for a previous generation
    GOODBYE_ROUNDS = 2           # gossip rounds between the first leave and the alive message

cdef int64_t CONFLICT_CHECK_ROUND_NS = 250000000


cdef void correct_sender(swim_t* s, const addr_t* to, const member_t* row,
                         uint32_t gone) noexcept nogil:
    """Send a member's new address to a peer that still believes in the member's previous generation
    (incarnation `gone`). Without this, the peer would soon mark the member as failed, and then
    accept no new address for that name. Rate-limited, because any packet can trigger this.

    The dead message goes first, in a packet of its own, because Go members handle the alive
    messages of a packet before its dead messages.
    """
    cdef uint8_t[CLAIM_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, CLAIM_BYTES_MAX)
    cdef alive_t alive
    if (to.port == 0 or row.state != STATE_ALIVE or not is_older(gone, row.incarnation)
            or not tokens_take(&s.moves.correction_tokens_ns, s.now_ns, CORRECTIONS_PER_SECOND)):
        return
    alive_of(row, &alive)
    write_gone(&writer, alive.node, gone)
    send_directed(s, to, &writer, False)
    writer = writer_of(bytes, CLAIM_BYTES_MAX)
    write_moved(&writer, &alive, gone)
    send_directed(s, to, &writer, False)


cdef void retire_previous_generation(swim_t* s, uint32_t incarnation, bint failed) noexcept nogil:
    """Announce that this node's previous generation left at `incarnation`, and that the current
    generation is alive. The announcement is repeated for members that miss it. Go members that
    have marked the previous generation as failed ignore it (protocol §19.3)."""
    cdef announcements_t* a = announcing_of(s)
    if a == NULL or (a.parted and not is_newer(incarnation, a.gone) and failed):
        return
    if not is_newer(s.incarnation, incarnation):
        if incarnation_jumps(s, 0, incarnation + 1, INCARNATION_AHEAD_OWN):
            count_drop(s, DROP_INCARNATION_JUMP)
            return
        s.incarnation = incarnation + 1
        renew(&s.table, row_at(s, s.self_row), s.incarnation)
    if a.parted and not is_newer(incarnation, a.gone):
        a.goodbyes = GOODBYES - 1
    else:
        a.goodbyes = 0
    a.parted = True
    a.gone = max(a.gone, incarnation)
    row_at(s, s.self_row).flags |= MEMBER_MOVED
    announce_at(s, s.now_ns)


cdef void move_member(swim_t* s, uint32_t index, alive_t alive) noexcept nogil:
    """Replace a member's old generation with the new one at another address."""
    cdef member_t* row = row_at(s, index)
    cdef claim_t claim = leave_of(alive.node, row.incarnation)
    if is_up(row):
        handle_dead(s, &claim, 0)
    elif row.state == STATE_DEAD:
        member_left(s, row)
    handle_alive(s, &alive)


cdef inline uint32_t conflict_check_outcome(const conflict_check_t* doubt) noexcept nogil:
    """At which of the two addresses the name is in use, according to the acks received."""
    if doubt.answered[CLAIMED]:
        return ADDR_BOTH if doubt.answered[HELD] else ADDR_MOVED
    return ADDR_GONE


cdef void conflict_check_resolve(swim_t* s, conflict_check_t* doubt) noexcept nogil:
    """Resolve a conflict check from the acks received. A node that accepts a connection but does
    not respond may only be stalled, so that case is left to the probes."""
    cdef session_t* session = session_find(s, doubt.stream)
    cdef identity_t* held = doubt.nodes[HELD]
    cdef identity_t* claimed = doubt.nodes[CLAIMED]
    cdef uint32_t index = find_row(s, identity_name(held))
    cdef member_t* row = row_at(s, index) if index != NONE else NULL
    cdef uint32_t place = conflict_check_outcome(doubt)
    cdef bint stands_still = False
    cdef int verdict = VERDICT_IGNORE
    cdef alive_t alive
    if session != NULL and session.role == SESSION_CONFLICT_CHECK:
        stands_still = session.opened and place != ADDR_BOTH
        session_end(s, session, NULL, 0)
    if (row != NULL and not s.leaving
            and same_address(row, identity_addr(held), held.port)    # not resolved in the meantime
            and (not stands_still or doubt.failed or row.state == STATE_DEAD)):
        verdict = judge_claim(CLAIM_ALIVE, (about_self(s) if index == s.self_row else ABOUT_ANOTHER)
                              | fact_of_state(row.state) | place)
    if verdict == VERDICT_CONFLICT:
        emit_conflict(s, row, claimed, doubt.key, doubt.first)
        if index == s.self_row and s.moves.announcing != NULL:     # the seeds know its rival
            memset(s.moves.announcing.seeds, 0, sizeof(s.moves.announcing.seeds))
    elif verdict == VERDICT_PART and index == s.self_row:
        retire_previous_generation(s, doubt.incarnation, doubt.failed)
    elif verdict == VERDICT_PART:
        alive_as(claimed, doubt.incarnation, &alive)
        alive.run, alive.can = doubt.run, doubt.can
        move_member(s, index, alive)
    conflict_check_end(s, doubt)


cdef void ping_older_indirectly(swim_t* s, conflict_check_t* doubt, int older) noexcept nogil:
    """Also ping the address that may belong to a previous generation over TCP and through other
    members, as in a probe (protocol §16). A direct ping could fail only because this node cannot
    reach that address."""
    cdef uint32_t[INDIRECT_CHECKS_MAX] helpers
    cdef uint32_t wanted = <uint32_t>min(s.settings.indirect_checks, <int64_t>INDIRECT_CHECKS_MAX)
    cdef identity_t* target = doubt.nodes[older]
    cdef session_t* session
    cdef uint32_t count, at
    cdef addr_t peer
    if doubt.rounds == 0 and target.vsn[1] >= PROTOCOL_TCP_PING:
        identity_addr_t(target, &peer)
        session = session_open(s, SESSION_CONFLICT_CHECK, &peer, 0)
        if session != NULL:
            session.sequence = doubt.pings[older]
            session.target = identity_retain(target)
            doubt.stream = session.stream
    elif doubt.rounds:
        count = table_random(&s.table, &s.rng, wanted, is_alive_peer, s, helpers)
        for at in range(count):
            send_indirect_ping(s, row_at(s, helpers[at]), doubt.pings[older], target, False)


cdef void conflict_check_step(swim_t* s, uint32_t at) noexcept nogil:
    """Run one round of a conflict check: ping each address that has not responded yet. After the
    last round, or when both have responded, resolve the check instead."""
    cdef conflict_check_t* doubt = &s.moves.doubts[at]
    cdef bint own = is_self(s, identity_name(doubt.nodes[HELD]))
    cdef int older = CLAIMED if own else HELD
    cdef addr_t peer
    cdef int i
    if doubt.rounds == 0:
        doubt.pings[HELD] = next_sequence(s)
        doubt.pings[CLAIMED] = next_sequence(s)
        doubt.answered[HELD] = own
    if doubt.rounds == CONFLICT_CHECK_ROUNDS or (doubt.answered[HELD] and doubt.answered[CLAIMED]):
        conflict_check_resolve(s, doubt)
        return
    for i in range(2):
        if not doubt.answered[i]:
            identity_addr_t(doubt.nodes[i], &peer)
            send_ping(s, &peer, doubt.pings[i], identity_name(doubt.nodes[i]), False)
    if not doubt.answered[older]:
        ping_older_indirectly(s, doubt, older)
    doubt.rounds += 1
    if timers_arm(&s.timers, TIMER_CONFLICT, at, s.now_ns + CONFLICT_CHECK_ROUND_NS) < 0:
        conflict_check_end(s, doubt)


cdef void conflict_check_begin(swim_t* s, const member_t* row, const alive_t* alive,
                      bint failed) noexcept nogil:
    """Start a conflict check for a member whose name is claimed at another address."""
    cdef uint64_t key = claim_key(s, row, alive.addr, alive.port)
    cdef identity_t* other
    cdef conflict_check_t* doubt
    if is_claim_suppressed(s, key):
        return
    other = identities_intern(
        s.identities, alive.node, alive.addr, alive.port, alive.meta,
        alive.vsn.ptr if alive.vsn.len == VSN_BYTES else row.identity.vsn)
    if other == NULL:
        count_drop(s, DROP_NO_MEMORY)
        return
    if not s.settings.ask_claimed:
        emit_conflict(s, row, other, key, was_first(s, alive.incarnation))
        identity_release(s.identities, other)
        return
    doubt = conflict_check_new(s)
    if doubt == NULL:
        identity_release(s.identities, other)
        return
    suppress_claim(s, key, CONFLICT_CHECK_PAUSE_NS)
    doubt.nodes[HELD] = identity_retain(row.identity)
    doubt.nodes[CLAIMED] = other
    doubt.incarnation, doubt.run, doubt.can = alive.incarnation, alive.run, alive.can
    doubt.key = key
    doubt.first = was_first(s, alive.incarnation)
    doubt.failed = failed
    if row.number == s.self_row:
        drop_own_queued_claim(s)
    conflict_check_step(s, <uint32_t>(doubt - s.moves.doubts))


cdef void handle_conflicting_claim(swim_t* s, const member_t* row, const alive_t* alive,
                                   int verdict, bint failed) noexcept nogil:
    """Act on the verdict for a claim from another address: correct the sender, or start a conflict
    check, unless the sender has made that check. Other verdicts need no action here."""
    if verdict == VERDICT_ASK and s.settings.ask_claimed and has_announced_move(s, row, alive):
        move_member(s, row.number, alive[0])
        return
    if verdict == VERDICT_CORRECT or verdict == VERDICT_ASK:
        s.stats[STAT_CONFLICTS] += 1
    if verdict == VERDICT_CORRECT:
        correct_sender(s, &s.source, row, alive.incarnation)
    elif verdict == VERDICT_ASK:
        conflict_check_begin(s, row, alive, failed)


cdef void correct_new_member(swim_t* s, const member_t* row) noexcept nogil:
    """Send the address change to a member that just joined. Its seeds may have given it this node's
    previous generation, and it missed the gossip that announced the change."""
    cdef addr_t to
    if s.moves.announcing != NULL and s.moves.announcing.parted:
        identity_addr_t(row.identity, &to)
        correct_sender(s, &to, row_at(s, s.self_row), s.moves.announcing.gone)


cdef void handle_moved_pinger(swim_t* s, const ping_t* ping) noexcept nogil:
    """Handle a ping from a sender that knows the pool but is not known at that address, by starting
    a push/pull with it. There are two cases.

    The table has the sender's name at another address. The sender is then a restarted process that
    did not announce the end of its previous generation, such as a Go member. The push/pull brings
    its alive claim.

    Or this node knows no other member, like a single seed after a restart. The sender still
    remembers this node's previous generation, and the push/pull brings the pool back.
    """
    cdef uint32_t index = find_row(s, ping.source_node) if ping.source_node.len else NONE
    cdef addr_t named, known, sender = s.source
    cdef uint64_t key
    if (not s.settings.ask_claimed or ping.source_port == 0
            or not addr_from(ping.source_addr, ping.source_port, &named)):
        return
    named = addr_unmapped(&named)
    sender.port = named.port
    if index == NONE:
        if (not (others_up(s) or s.leaving) and is_self(s, ping.node)
                and name_allowed(s, ping.source_node) and addr_equal(&named, &sender)
                and network_allowed(s, ping.source_addr)
                and tokens_take(&s.moves.meeting_tokens_ns, s.now_ns, MEETINGS_PER_SECOND)):
            start_push_pull(s, &named, True, 0)
        return
    if not is_member(row_at(s, index)):
        return
    identity_addr_t(row_at(s, index).identity, &known)
    if addr_equal(&named, &known) or not addr_equal(&named, &sender):
        return
    key = claim_key(s, row_at(s, index), ping.source_addr, ping.source_port)
    if not (is_claim_suppressed(s, key) or is_claim_suppressed(s, ~key)) and tokens_take(
            &s.moves.meeting_tokens_ns, s.now_ns, MEETINGS_PER_SECOND):
        suppress_claim(s, ~key, CONFLICT_CHECK_PAUSE_NS)
        start_push_pull(s, &named, False, 0)


# --- announcing the new generation ---------------------------------------------------------------

cdef void broadcast_previous_leave(swim_t* s) noexcept nogil:
    """Broadcast that the previous generation left, and a few gossip rounds later that this one is
    alive. Repeat, because messages to members that are also gone are lost."""
    cdef uint8_t[CLAIM_BYTES_MAX] bytes
    cdef writer_t writer = writer_of(bytes, CLAIM_BYTES_MAX)
    cdef announcements_t* a = s.moves.announcing
    cdef int64_t pause_ns = GOODBYE_ROUNDS * s.settings.gossip_interval_ns
    cdef alive_t alive
    cdef int at
    own_alive(s, &alive)
    if a.goodbyes == 0:
        write_gone(&writer, alive.node, a.gone)
        queue_claim(s, alive.node, &writer, 0)
        for at in range(UNAWARE_MAX):
            if a.seeds[at].peer.len:
                send_directed(s, &a.seeds[at].peer, &writer, False)
                a.seeds[at].due_ns = s.now_ns + pause_ns
    else:
        queue_moved(s, &alive, a.gone)
        if s.delegate != NULL:
            s.delegate.returned(s)
        pause_ns = s.settings.probe_interval_ns << (a.goodbyes - 1)
    a.goodbyes += 1
    if a.goodbyes < GOODBYES:
        announce_at(s, s.now_ns + pause_ns)


cdef void announce_generation(swim_t* s) noexcept nogil:
    """Push/pull with the peers that do not know this generation yet, with a backoff from one probe
    interval up to 15 s. The retries can be needed for long: a Go member that has marked the name as
    failed accepts no other address until it forgets the name."""
    cdef announcements_t* a = s.moves.announcing
    cdef stale_peer_t* seed
    cdef int at
    a.timer = -1
    if s.leaving:
        return
    if a.parted and a.goodbyes < GOODBYES:
        broadcast_previous_leave(s)
    for at in range(UNAWARE_MAX):
        seed = &a.seeds[at]
        if seed.peer.len and seed.calls == ANNOUNCEMENTS_MAX:
            memset(seed, 0, sizeof(stale_peer_t))
        if seed.peer.len == 0:
            continue
        if seed.due_ns <= s.now_ns:
            if a.parted and not (seed.failed or seed.knows):
                # The correction must arrive before the push/pull.
                correct_sender(s, &seed.peer, row_at(s, s.self_row), a.gone)
            seed.due_ns = s.now_ns + min(
                s.settings.probe_interval_ns << min(seed.calls, <uint32_t>8), ANNOUNCE_PAUSE_NS)
            seed.calls += 1
            start_push_pull(s, &seed.peer, True, 0)
            if seed.knows:
                memset(seed, 0, sizeof(stale_peer_t))
                continue
        announce_at(s, seed.due_ns)
