# network.pxi: the network model: loss, delay and refusal between two nodes, and datagram delivery.

cdef enum:
    REFUSALS_IN_A_ROW = 6
    FIRST_MACHINE = 1 << 30

cdef int64_t REFUSAL_NS = 1000000000


cdef inline int64_t departs(const world_t* w, const node_t* node) noexcept nogil:
    """When a packet that the node sends now actually leaves it."""
    return node.paused_until if node.pause == PAUSE_BLOCKED else w.now


cdef inline bint passes(world_t* w, uint32_t source, uint32_t target, uint8_t kind) noexcept nogil:
    cdef link_t* link
    if w.cuts[w.nodes[source].side][w.nodes[target].side] & kind:
        return False
    link = link_find(&w.links, source, target)
    if link == NULL:
        return True
    return not (link.cut_datagrams if kind == CUT_DATAGRAMS else link.cut_streams)


cdef inline bint is_rejected(world_t* w, uint32_t source, uint32_t target,
                             uint8_t kind) noexcept nogil:
    """Whether a firewall on the path refuses this kind of traffic instead of dropping it."""
    cdef link_t* link = link_find(&w.links, source, target)
    cdef uint8_t cut = w.cuts[w.nodes[source].side][w.nodes[target].side]
    return (cut & kind and cut & CUT_REJECTS) or (link != NULL and link.rejects and (
        link.cut_datagrams if kind == CUT_DATAGRAMS else link.cut_streams))


cdef inline bint is_lost(world_t* w, uint32_t source, uint32_t target,
                         double everywhere) noexcept nogil:
    """Draw whether a packet is lost, from the global rate `everywhere` and the rates of the two
    nodes and their link."""
    cdef link_t* link = link_find(&w.links, source, target)
    return (happens(w, everywhere) or happens(w, w.nodes[source].loss_out)
            or happens(w, w.nodes[target].loss_in)
            or (link != NULL and happens(w, link.loss)))


cdef inline bint is_silent(world_t* w, uint32_t source, uint32_t target) noexcept nogil:
    """Whether all stream traffic from `source` to `target` is lost."""
    cdef link_t* link = link_find(&w.links, source, target)
    return (not passes(w, source, target, CUT_STREAMS) or w.stream_loss >= 1
            or w.nodes[source].loss_out >= 1 or w.nodes[target].loss_in >= 1
            or (link != NULL and link.loss >= 1))


cdef inline int64_t travel(world_t* w, uint32_t source, uint32_t target,
                           int64_t leaves) noexcept nogil:
    """The arrival time of a packet that is sent at `leaves`."""
    cdef link_t* link = link_find(&w.links, source, target)
    cdef int64_t at = leaves + delay_of(
        w, &w.delays[w.nodes[source].zone][w.nodes[target].zone])
    if link != NULL:
        at += link.delay_ns
        if leaves < link.clogged_until and at < link.clogged_until:
            at = link.clogged_until
    return at


cdef inline int64_t apply_rate_limit(world_t* w, node_t* node, uint32_t size,
                                     int64_t leaves) noexcept nogil:
    """When a packet has left a rate-limited interface; -1 if over a second of data is queued."""
    if node.rate == 0:
        return leaves
    if node.line_free > leaves + 1000000000:
        return -1
    node.line_free = max(node.line_free, leaves) + <int64_t>size * 1000000000 // node.rate
    return node.line_free


cdef inline uint32_t machine_of(const node_t* node) noexcept nogil:
    """A number for the node's IP address, which differs from the number of every node."""
    cdef addr_t address = node.address
    address.port = 0
    return FIRST_MACHINE + slot_of(&address)


cdef bint may_refuse(world_t* w, uint32_t source, uint32_t target) noexcept nogil:
    """Whether the target's host may send another ICMP refusal to `source`. Like Linux, it allows a
    burst of six per IP address, and then one per second. There is no limit within a machine."""
    cdef uint32_t sender = machine_of(&w.nodes[source])
    cdef uint32_t host = machine_of(&w.nodes[target])
    cdef link_t* link
    if sender == host:
        return True
    link = link_make(&w.links, sender, host)
    if link == NULL:
        w.failed = True
        return False
    link.refused_ns = max(link.refused_ns, w.now - REFUSALS_IN_A_ROW * REFUSAL_NS)
    if link.refused_ns + REFUSAL_NS > w.now:
        return False
    link.refused_ns += REFUSAL_NS
    return True


cdef void refuse_datagram(world_t* w, uint32_t source, const addr_t* to,
                          int64_t at) noexcept nogil:
    """Sends an ICMP refusal back to the sender of a datagram, at time `at`. The refusal comes from
    the target's host or its firewall. It can be lost like any datagram, but it passes firewalls
    that reject traffic."""
    cdef uint32_t target = node_at(w, slot_of(to))
    cdef parcel_t* parcel
    if not may_refuse(w, source, target) or is_lost(w, target, source, w.loss) or not (
            passes(w, target, source, CUT_DATAGRAMS)
            or is_rejected(w, target, source, CUT_DATAGRAMS)):
        return
    parcel = parcel_new(w, NULL, 0, to)
    if parcel == NULL:
        return
    w.counts[COUNT_REFUSED] += 1
    plan(w, travel(w, target, source, at), SIM_UNREACHABLE, w.nodes[source].slot, NONE, 0,
         parcel)


cdef void send_parcel(world_t* w, uint32_t source, const addr_t* to, const uint8_t* data,
                      uint32_t size, int64_t late_ns) noexcept nogil:
    """Put one copy of a datagram in flight, unless the network drops it."""
    cdef node_t* node = &w.nodes[source]
    cdef uint32_t slot = slot_of(to)
    cdef uint32_t target = node_at(w, slot)
    cdef int64_t at = apply_rate_limit(w, node, size, departs(w, node))
    cdef parcel_t* parcel
    if (target == NONE or size > w.mtu or at < 0
            or not passes(w, source, target, CUT_DATAGRAMS) or is_lost(w, source, target, w.loss)):
        w.counts[COUNT_LOST] += 1
        if target != NONE and at >= 0 and is_rejected(w, source, target, CUT_DATAGRAMS):
            refuse_datagram(w, source, to, travel(w, source, target, at))
        return
    parcel = parcel_new(w, data, size, &node.address)
    if parcel == NULL:
        return
    at = travel(w, source, target, at) + late_ns
    if happens(w, w.reordered):
        at += <int64_t>(rng_unit(&w.rng) * <double>w.reorder_ns)
    plan(w, at, SIM_ARRIVAL, slot, NONE, 0, parcel)


cdef void send_datagram(world_t* w, uint32_t source, slot_t* packet) noexcept nogil:
    w.counts[COUNT_SENT] += 1
    w.counts[COUNT_SENT_BYTES] += packet.len
    send_parcel(w, source, &packet.peer, packet.data, packet.len, 0)
    if happens(w, w.duplicates):
        send_parcel(w, source, &packet.peer, packet.data, packet.len, 0)
    if happens(w, w.replays):
        send_parcel(w, source, &packet.peer, packet.data, packet.len,
                    <int64_t>(rng_unit(&w.rng) * <double>REPLAY_NS))
