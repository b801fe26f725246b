# gossip.pxi: fills packets from the broadcast queues. Pings, acks and other directed messages
# piggyback gossip; the gossip round sends packets with nothing else. Size budgets: protocol §13.


cdef bint pack_own(void* pack, slice_t payload) noexcept nogil:
    pack_message(<pack_t*>pack, -1, payload)
    return pack_has_capacity(<pack_t*>pack)


cdef bint pack_user(void* pack, slice_t payload) noexcept nogil:
    pack_message(<pack_t*>pack, MSG_USER, payload)
    return pack_has_capacity(<pack_t*>pack)


cdef int64_t users_share(swim_t* s, int64_t available, int queues, int unwanted,
                         const inflight_t* aside) noexcept nogil:
    """The bytes of a packet that are reserved for the user queues, so that user messages do not
    starve during membership churn. They get what they need, up to half of the packet. For every
    fourth destination they may get the whole packet, so that longer messages fit, too."""
    cdef int64_t wanted = 0
    cdef int i
    for i in range(QUEUE_USER, queues):
        if i != unwanted:
            wanted += (<int64_t>(s.queues[i].bytes - aside[i].bytes)
                       - (<int64_t>s.queues[i].count - aside[i].count)
                       * (<int64_t>sizeof(broadcast_t) - USER_PART_BYTES))
    return min(wanted, available if s.gossip_turn % 4 == 0 else available // 2)


cdef void collect_on(swim_t* s, int64_t available, int queues, int unwanted,
                     inflight_t* aside) noexcept nogil:
    """Fill the pack from the first `queues` queues, except `unwanted`: claims first, then the user
    queues in order. A backlog of intents goes last, or a mass join would delay events and queries.
    But it keeps its place in the first packet to every fourth destination, so that a flow of events
    cannot starve it. Items already set aside (one list per queue) are skipped."""
    cdef int64_t left = available
    cdef int64_t share
    cdef int turn, i
    if left <= 0 or not pack_has_capacity(s.pack):
        return
    share = users_share(s, left, queues, unwanted, aside)
    left -= queue_fill_packet(&s.queues[QUEUE_MEMBERSHIP], COMPOUND_PART_BYTES,
                          <uint32_t>(left - share), transmit_limit(s), pack_own, s.pack,
                          &aside[QUEUE_MEMBERSHIP])
    cdef bint intents_last = (queues == QUEUES and is_backlogged(s, QUEUE_INTENTS)
                              and (s.gossip_turn % 4 != 2 or aside[QUEUE_INTENTS].count > 0))
    for turn in range(QUEUE_USER, queues):
        i = turn
        if intents_last and turn >= QUEUE_INTENTS:
            i = turn + 1 if turn + 1 < QUEUES else QUEUE_INTENTS
        if (left > USER_PART_BYTES and i != unwanted and s.queues[i].count
                and pack_has_capacity(s.pack)):
            left -= queue_fill_packet(&s.queues[i], USER_PART_BYTES, <uint32_t>left,
                                  user_transmit_limit(s, i), pack_user, s.pack, &aside[i])
            if queue_slack(i) and s.pack.count == 0:       # an oversized item travels alone
                left -= queue_fill_packet(&s.queues[i], USER_PART_BYTES,
                                      <uint32_t>(left + queue_slack(i)), user_transmit_limit(s, i),
                                      pack_user, s.pack, &aside[i])


cdef void collect_end(swim_t* s, inflight_t* aside) noexcept nogil:
    """Finish collect_on: requeue the items set aside, and complete requests that wait for them."""
    cdef int i
    for i in range(queues_used(s)):
        queue_return(&s.queues[i], &aside[i])
    drain_finished(s)


cdef inline int queues_carried(const swim_t* s) noexcept nogil:
    """How many queues are piggybacked on directed messages. With Serf, only the claims are."""
    return QUEUE_INTENTS if s.delegate == NULL else QUEUE_USER


cdef void pack_piggyback(swim_t* s, int64_t available) noexcept nogil:
    """Piggyback as much gossip as fits on a directed message. Serf messages are not piggybacked.
    Each of them is sent only a limited number of times, and a probe could waste a transmission on a
    member that already has the message."""
    cdef inflight_t[QUEUES] aside
    memset(aside, 0, sizeof(aside))
    collect_on(s, available, queues_carried(s), -1, aside)
    collect_end(s, aside)


cdef void send_directed(swim_t* s, const addr_t* to, const writer_t* message,
                        bint with_news) noexcept nogil:
    """Send one message to one address, optionally with piggybacked gossip.

    The packet has no CRC. memberlist adds one only if it finds the destination in its table, and
    its lookup by address fails for these messages (protocol §3).
    """
    cdef slot_t* slot
    cdef writer_t writer
    cdef slice_t bytes = writer_slice(message)
    if message.full:
        count_drop(s, DROP_OUT_FULL)
        return
    if with_news and (s.queues[QUEUE_MEMBERSHIP].count
                      or (s.delegate == NULL and s.queues[QUEUE_USER].count)):
        pack_clear(s.pack)
        pack_message(s.pack, -1, bytes)
        # Stay below any path MTU, so that a lost ping is evidence about the member.
        pack_piggyback(s, min(s.settings.udp_buffer_size, PATH_BYTES) - bytes.len
                - COMPOUND_HEADER_BYTES - packet_overhead(&s.envelope, False))
        flush_pack(s, to, False)
        return
    slot = new_packet(s, to, bytes.len)
    if slot != NULL:
        writer = packet_begin(&s.envelope, slot)
        writer_slice_in(&writer, bytes)
        send_packet(s, slot, &writer, False)


# --- the gossip round ---------------------------------------------------------------------------

cdef bint wants_gossip(void* context, const member_t* row, uint32_t index) noexcept nogil:
    """Whether a member gets gossip. Members that left do not. Dead ones do for a while, so that
    they can refute; protocol §20."""
    cdef swim_t* s = <swim_t*>context
    if index == s.self_row:
        return False
    if row.state == STATE_DEAD:
        return s.now_ns - row.state_change_ns <= s.settings.gossip_to_the_dead_time_ns
    return is_up(row)


cdef bint wants_turn(void* context, const member_t* row, uint32_t index) noexcept nogil:
    """Like wants_gossip, but skips the members that got gossip most recently, so that each
    transmission of a message goes to a different member. The number skipped equals the transmit
    limit."""
    cdef swim_t* s = <swim_t*>context
    return (wants_gossip(context, row, index)
            and (row.told == 0
                 or s.gossip_turn - row.told >= user_transmit_limit(
                     s, QUEUE_USER if s.delegate == NULL else QUEUE_EVENTS)))


cdef bint wants_early_gossip(void* context, const member_t* row, uint32_t index) noexcept nogil:
    """Whether a member is a target for an early round: it is up and has not had the update yet."""
    cdef swim_t* s = <swim_t*>context
    return is_up(row) and index != s.self_row and row.told <= s.early_turn


cdef bint wants_early_gossip_elsewhere(void* context, const member_t* row,
                                       uint32_t index) noexcept nogil:
    return (wants_early_gossip(context, row, index)
            and not is_on_refusing_machine(<swim_t*>context, row))


cdef void include_next_neighbor(swim_t* s, uint32_t* chosen, uint32_t count) noexcept nogil:
    """Make the next member on the ring one of the destinations. Random gossip misses a member now
    and then, but news that every node passes along the ring reaches them all."""
    cdef const member_t* row
    cdef uint32_t at
    for at in range(s.neighbours.found.count):
        row = row_at(s, s.neighbours.found.rows[at])
        if row.identity == NULL or row.state != STATE_ALIVE or is_on_refusing_machine(s, row):
            continue
        if not is_among(chosen, count, row.number):
            chosen[0] = row.number
        return


cdef uint32_t early_targets(swim_t* s, uint32_t wanted, uint32_t* chosen) noexcept nogil:
    """Choose the destinations of an early round. If all are on machines that refuse datagrams, they
    may have been killed together, so a member elsewhere is added."""
    cdef uint32_t count = table_random(&s.table, &s.rng, wanted, wants_early_gossip, s, chosen)
    cdef uint32_t i
    if count == 0 or count == INDIRECT_CHECKS_MAX:
        return count
    if s.crashes.tells_neighbor:
        s.crashes.tells_neighbor = False
        include_next_neighbor(s, chosen, count)
    for i in range(count):
        if not is_on_refusing_machine(s, row_at(s, chosen[i])):
            return count
    count += table_random(&s.table, &s.rng, 1, wants_early_gossip_elsewhere, s, &chosen[count])
    return count


cdef uint32_t least_recently_gossiped(swim_t* s, uint32_t wanted, uint32_t* chosen) noexcept nogil:
    """Choose the members that got gossip least recently, oldest first. For small pools."""
    cdef uint32_t n = s.table.order_count
    cdef uint32_t start = rng_below(&s.rng, n)
    cdef uint32_t count = 0, i, at, row
    for i in range(n):
        row = table_at(&s.table, (start + i) % n)
        if not wants_gossip(s, row_at(s, row), row):
            continue
        at = count
        while at and row_at(s, chosen[at - 1]).told > row_at(s, row).told:
            at -= 1
        if at == wanted:
            continue
        count = min(count + 1, wanted)
        memmove(&chosen[at + 1], &chosen[at], (count - at - 1) * sizeof(uint32_t))
        chosen[at] = row
    return count


cdef uint32_t gossip_targets(swim_t* s, int64_t nodes, uint32_t* chosen) noexcept nogil:
    """Choose the destinations of one gossip round, and return their number. There are three ways:

    - An early round picks random members that have not had the new update yet. It falls through to
      the rotation below if there are none, or if Serf messages are queued in a small pool.
    - With early gossip off and no Serf messages queued, the choice is purely random, as in Go.
    - Otherwise members take turns, so that each transmission of a message reaches a new member.
      If too few members are due, a small pool takes those served least recently, and a large pool
      picks at random.
    """
    cdef uint32_t wanted = <uint32_t>min(nodes, <int64_t>INDIRECT_CHECKS_MAX)
    cdef uint32_t count = 0
    if s.early_rounds and not (layer_queued(s) and s.table.order_count <= TURNS_MAX):
        count = early_targets(s, wanted, chosen)
        if count:
            return count
    if not s.settings.early_gossip and not layer_queued(s):
        return table_random(&s.table, &s.rng, wanted, wants_gossip, s, chosen)
    if s.table.order_count > TOLD_DIRECTLY_MAX + 1:
        count = table_random(&s.table, &s.rng, wanted, wants_turn, s, chosen)
    if count == wanted:
        return count
    if s.table.order_count <= TURNS_MAX:     # most members were just served, or are gone
        return least_recently_gossiped(s, wanted, chosen)
    return table_random(&s.table, &s.rng, wanted, wants_gossip, s, chosen)


cdef bint gossip_to(swim_t* s, member_t* row, bint* burst) noexcept nogil:
    """Send gossip to one destination of a round. That is normally one packet. If Serf messages are
    still unsent after a packet, the rest of the round becomes a burst: each destination then gets
    as many packets as the queues fill, up to BURST_PACKETS_MAX. Returns False if there was nothing
    to send."""
    cdef inflight_t[QUEUES] aside
    cdef uint32_t packets = 0
    cdef int64_t room = gossip_capacity_for(s, row)
    cdef addr_t to
    memset(aside, 0, sizeof(aside))
    while packets < BURST_PACKETS_MAX:
        pack_clear(s.pack)
        collect_on(s, room, queues_used(s), queue_unwanted(s, row), aside)
        if s.pack.count == 0:
            if room == gossip_capacity(s):
                break
            room = gossip_capacity(s)            # send even the items that exceed this path's MTU
            continue
        identity_addr_t(row.identity, &to)       # after packing, so that its prefetch has had time
        flush_pack(s, &to, protocol_max(row) >= PROTOCOL_CRC)
        if s.out.count and s.out.slots[s.out.count - 1].len > PATH_BYTES:
            row.flags |= MEMBER_SENT_LARGE
        packets += 1
        burst[0] = burst[0] or layer_unsent(s)
        if not burst[0]:
            break
    collect_end(s, aside)
    if packets == 0 and not layer_queued(s):
        return False
    s.stats[STAT_GOSSIPS] += packets > 0
    s.gossip_turn += 1
    row.told = s.gossip_turn
    return True


cdef void drop_item(swim_t* s, queue_t* queue, broadcast_t* item) noexcept nogil:
    fail_oversized(s, item.notify)
    item.notify = 0
    queue_end(queue, item)


cdef void drop_longer(swim_t* s, queue_t* queue, int64_t room) noexcept nogil:
    """Drop items that do not fit into any packet."""
    cdef uint32_t transmits
    cdef int32_t length
    cdef tier_t* tier
    cdef broadcast_t* item = queue.line.oldest
    cdef broadcast_t* newer
    while item != NULL:
        newer = item.newer
        if item.length > room:
            drop_item(s, queue, item)
        item = newer
    for transmits in range(queue.tier_capacity):
        tier = &queue.tiers[transmits]
        while tier.count:
            length = tier_longest(tier, queue.max_length)
            if length <= room:
                break
            drop_item(s, queue, tier.pages[length >> 6].buckets[length & 63].newest)


cdef void drop_oversized_items(swim_t* s) noexcept nogil:
    """Call this when the size of packet envelopes has changed: queued items may no longer fit."""
    cdef int64_t room = gossip_capacity(s)
    cdef int i
    drop_longer(s, &s.queues[QUEUE_MEMBERSHIP], room - COMPOUND_PART_BYTES)
    for i in range(QUEUE_MEMBERSHIP + 1, QUEUES):
        drop_longer(s, &s.queues[i], room + queue_slack(i) - USER_PART_BYTES)


cdef void forget_claims(swim_t* s) noexcept nogil:
    """Empty the queues and complete the requests that wait for them, because no other member is
    left. New members get everything in a push/pull."""
    queue_clear(&s.queues[QUEUE_MEMBERSHIP])
    queue_clear(&s.queues[QUEUE_INTENTS])
    queue_clear(&s.queues[QUEUE_QUERIES])
    drain_finished(s)


cdef void gossip_round(swim_t* s, int64_t nodes) noexcept nogil:
    """Sends the queues to random members; each destination counts as one transmission."""
    cdef uint32_t[INDIRECT_CHECKS_MAX] chosen
    cdef uint32_t count, i
    cdef bint burst = False
    if not messages_queued(s):
        return
    s.gossiped_ns = s.now_ns
    count = gossip_targets(s, nodes, chosen)
    if count == 0 and not others_up(s):
        forget_claims(s)
    for i in range(count):                   # in a large pool, random members are not in the cache
        identity_prefetch(row_at(s, chosen[i]).identity)
    for i in range(count):
        if not gossip_to(s, row_at(s, chosen[i]), &burst):
            return
        if s.blocked:
            s.blocked |= BLOCKED_GOSSIP
            return


# --- scheduling ---------------------------------------------------------------------------------

cdef void schedule_gossip(swim_t* s, int64_t at_ns) noexcept nogil:
    s.gossip_due_ns = at_ns
    s.gossip_timer = timers_arm(&s.timers, TIMER_GOSSIP, 0, at_ns)


cdef void gossip_if_backlogged(swim_t* s) noexcept nogil:
    """Start a round early if enough user events are queued to fill whole packets, or a drain is
    waiting. Waiting for the regular round would not save any packets, and members drop events that
    arrive too late."""
    cdef const queue_t* events = &s.queues[QUEUE_EVENTS]
    if (queue_unsent(events) >= HURRY_EVENTS or events.count >= HURRY_QUEUED
            or s.drain_request):
        gossip_by(s, s.gossiped_ns + EARLY_NS)


cdef void end_drain(swim_t* s) noexcept nogil:
    """Complete the request that waits for space in the user event queue, if there is space again or
    no other member is left."""
    cdef uint32_t request = s.drain_request
    if request and (s.queues[QUEUE_EVENTS].count <= s.drained or s.gossip_timer < 0
                    or not others_up(s)):
        s.drain_request = 0
        complete_request(s, request, NULL, 0, 0)


cdef void count_round(swim_t* s) noexcept nogil:
    """Update the budget of early rounds after a round. An early round costs one token. A regular
    round earns EARLY_EACH tokens, but only if it leaves the queues almost empty. So a storm of
    updates soon exhausts the budget, and then causes no extra packets."""
    if s.early_rounds == 0:
        if messages_queued(s) <= CALM_QUEUED:
            s.spare_rounds = min(s.spare_rounds + EARLY_EACH, <uint32_t>EARLY_ROUNDS_MAX)
        return
    s.early_rounds -= 1
    s.spare_rounds -= 1
    if s.early_rounds:
        gossip_by(s, s.now_ns + EARLY_NS)


cdef void suspend_gossip_if_idle(swim_t* s) noexcept nogil:
    """Suspend the rounds while they would do nothing, so that they do not wake an idle process."""
    if not (messages_queued(s) or s.early_rounds or s.spare_rounds < EARLY_ROUNDS_MAX
            or s.leave_request or s.blocked):
        s.gossip_idle = True
        timers_rearm(&s.timers, s.gossip_timer, INT64_MAX)


cdef void gossip_tick(swim_t* s, int64_t due_ns) noexcept nogil:
    cdef int64_t interval = s.settings.gossip_interval_ns
    schedule_gossip(s, next_tick(due_ns + interval, interval, s.now_ns))
    if not gossip_waits(s):
        gossip_round(s, s.settings.gossip_nodes)
        count_round(s)
        gossip_if_backlogged(s)
        end_drain(s)
        suspend_gossip_if_idle(s)
