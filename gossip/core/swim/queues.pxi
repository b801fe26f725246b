# queues.pxi: a node's broadcast queues, one per kind of message: their retransmit limits, and the
# requests that wait for a broadcast to finish. broadcast_queue.pxi implements a single queue;
# gossip.pxi sends from them.


cdef inline int queues_used(const swim_t* s) noexcept nogil:
    """How many of the queues are used: a bare memberlist has none of the Serf layer's."""
    return QUEUE_INTENTS if s.delegate == NULL else QUEUES


cdef inline uint8_t queue_order(int queue) noexcept nogil:
    """The send order of a queue. User events and forwarded broadcasts go first in, first out. Bare
    application broadcasts go newest first, because receivers do not forward them and an old one is
    often useless. All other queues use memberlist's order."""
    if queue == QUEUE_EVENTS or queue == QUEUE_SPREAD:
        return ORDER_OLDEST
    return ORDER_NEWEST if queue == QUEUE_USER else ORDER_LENGTH


cdef inline int64_t queue_slack(int queue) noexcept nogil:
    """By how many bytes the items of a queue may exceed the packet size. This is nonzero only for
    forwarded broadcasts, whose header does not count against the payload limit."""
    return <int64_t>SPREAD_HEAD_BYTES if queue == QUEUE_SPREAD else 0


cdef inline int queue_unwanted(const swim_t* s, const member_t* row) noexcept nogil:
    """The queue to skip for this member, or -1. Members with the capability `broadcasts` get the
    forwarded form of a broadcast, and the others get the bare message."""
    if s.delegate == NULL:
        return -1
    return QUEUE_USER if member_can(row, CAN.broadcasts) else QUEUE_SPREAD


cdef uint32_t messages_queued(const swim_t* s) noexcept nogil:
    cdef uint32_t count = 0
    cdef int i
    for i in range(queues_used(s)):
        count += s.queues[i].count
    return count


cdef bint layer_queued(swim_t* s) noexcept nogil:
    """Whether the upper layer has queued messages."""
    cdef int i
    for i in range(QUEUE_INTENTS, queues_used(s)):
        if s.queues[i].count:
            return True
    return False


cdef bint layer_unsent(swim_t* s) noexcept nogil:
    """Whether some messages of the layer above were never sent."""
    cdef int i
    for i in range(QUEUE_INTENTS, queues_used(s)):
        if queue_unsent(&s.queues[i]):
            return True
    return False


cdef uint64_t broadcasts_dropped(const swim_t* s) noexcept nogil:
    """How many messages were dropped before they were sent often enough, because there were too
    many."""
    cdef uint64_t dropped = 0
    cdef int i
    for i in range(QUEUES):
        dropped += s.queues[i].dropped
    return dropped


cdef inline uint32_t copies_for(const swim_t* s, int64_t members) noexcept nogil:
    """How often an update is transmitted. In a small pool it is sent to every member, because a
    random choice would miss some."""
    return <uint32_t>max(retransmit_limit(s.settings.retransmit_mult, members),
                         min(members - 1, <int64_t>TOLD_DIRECTLY_MAX))


cdef inline uint32_t transmit_limit(swim_t* s) noexcept nogil:
    """How often a broadcast is sent. Cached, because each packet needs it, and it takes a
    logarithm."""
    if s.limit_members != s.table.order_count:
        s.limit_members = s.table.order_count
        s.limit = (copies_for(s, s.limit_members) if s.settings.early_gossip
                   else <uint32_t>retransmit_limit(s.settings.retransmit_mult, s.limit_members))
    return s.limit


cdef inline uint32_t user_transmit_limit(swim_t* s, int queue) noexcept nogil:
    """How often an item of a user or Serf queue is transmitted. For the Serf layer's queues, the
    pool size includes members of any status. With Serf, QUEUE_USER holds bare broadcasts for the
    members that lack the capability `broadcasts`, so its limit is scaled by their share of the
    pool."""
    if queue != QUEUE_USER:
        return copies_for(s, s.delegate.members)
    if s.delegate == NULL:
        return transmit_limit(s)
    return max(transmit_limit(s) * count_incapable(&s.table, CAN.broadcasts)
               // max(s.table.order_count, <uint32_t>1), <uint32_t>1)


cdef inline bint is_backlogged(const swim_t* s, int queue) noexcept nogil:
    """The claims that a newcomer learned when it joined are no backlog by themselves, because they
    delay nothing. They count if other claims wait too, as they do when many join at once."""
    cdef const queue_t* items = &s.queues[queue]
    return items.count > BACKLOG_QUEUED and items.count - items.count_behind > BACKLOG_QUEUED // 8


cdef uint32_t copies_skipped(swim_t* s, int queue) noexcept nogil:
    """How many transmissions of another member's join to skip. When many join at once, all copies
    of all joins would take a minute. Repair (repair.pxi) finds the few nodes that the first copies
    miss, provided that every member takes part in it. The same goes for the claims that a newcomer
    learns, which most members know already."""
    cdef uint32_t limit = transmit_limit(s)
    if not ((s.newcomer or is_backlogged(s, queue)) and all_can(&s.table, CAN.digests)):
        return 0
    # The skipped copies count as tiers of the queue, and those of a newcomer begin higher.
    return min(limit - min(limit, <uint32_t>BACKLOG_COPIES),
               <uint32_t>(BROADCAST_TIERS_MAX - NEWCOMER_BEHIND - 1))


cdef void gossip_early(swim_t* s, int queue) noexcept nogil:
    """Start early rounds for a new item in this queue: a few rounds in quick succession, which use
    up to three quarters of its transmissions. The rest wait for regular rounds, because the network
    may be down right now."""
    cdef uint32_t copies = (transmit_limit(s) if queue == QUEUE_MEMBERSHIP
                            else user_transmit_limit(s, queue))
    cdef int64_t nodes = max(s.settings.gossip_nodes, <int64_t>1)
    cdef uint32_t rounds = <uint32_t>max(3 * (copies + <int64_t>1) // (4 * nodes), <int64_t>1)
    if s.settings.early_gossip and s.spare_rounds:
        s.early_rounds = min(max(s.early_rounds, rounds), s.spare_rounds)
        s.early_turn = s.gossip_turn
        gossip_by(s, s.gossiped_ns + EARLY_NS)


cdef void gossip_urgently(swim_t* s) noexcept nogil:
    """Start early rounds even if their budget is used up. For claims that must not wait: that a
    member has crashed, or that it has not."""
    s.spare_rounds = max(s.spare_rounds, <uint32_t>URGENT_ROUNDS)
    gossip_early(s, QUEUE_MEMBERSHIP)


cdef void drain_finished(swim_t* s) noexcept nogil:
    """Finish the requests that wait for broadcasts which have now been sent often enough."""
    cdef uint32_t request
    cdef int i
    for i in range(queues_used(s)):
        request = queue_next_finished(&s.queues[i])
        while request:
            complete_request(s, request, NULL, 0, 0)
            if request == s.leave_request:
                s.leave_request = 0
            request = queue_next_finished(&s.queues[i])


cdef void bound_queue(swim_t* s, int queue) noexcept nogil:
    """Drop the oldest user messages if the queue is too large. While there is no other member, the
    limit is one burst, so that a new member gets the newest messages at once."""
    queue_bound(&s.queues[queue], QUEUE_BYTES_MAX if others_up(s) else QUEUE_ALONE_BYTES_MAX)


cdef void fail_oversized(swim_t* s, uint32_t notify) noexcept nogil:
    """Count a message that fits into no gossip packet, and fail the request that waits for it."""
    count_drop(s, DROP_OUT_FULL)
    request_fail(s, notify, FAULT_TEXTS[FAULT_GOSSIP_FULL])
    if notify == s.leave_request:
        s.leave_request = 0


cdef inline slice_t refute_name() noexcept nogil:
    """The name under which refutations of this node are queued. No member can have it."""
    return slice_of(<const uint8_t*>b"\0refute", 7)


cdef void queue_claim(swim_t* s, slice_t name, writer_t* message, uint32_t notify,
                      uint32_t skipped=0) noexcept nogil:
    """Queue an encoded claim under `name`, replacing an older claim of that name.

    A node that joins a large pool queues the claims that it learns with the lowest priority. Most
    members know them already, and only others that join at the same time may need them.
    """
    cdef int64_t room = gossip_capacity(s) - COMPOUND_PART_BYTES
    s.work -= WORK_CHANGE
    gossip_resume(s)
    if (message.full or <int64_t>writer_len(message) > room or not queue_add(
            &s.queues[QUEUE_MEMBERSHIP], name, NEWCOMER_BEHIND if s.newcomer else 0,
            writer_slice(message), notify, skipped)):
        fail_oversized(s, notify)
