# invariants.pxi: invariants that every node must satisfy at every check, whatever the network does.
#
# They use only the rows of the member table, the events, and counters that must add up. Two nodes
# need not agree at any one moment; `agreed` reports whether they do.

VIOLATIONS = (
    "", "a node lists itself as neither alive nor (while leaving) left",
    "a node's own incarnation went back",
    "a node's own metadata changed without a new incarnation",
    "an incarnation went back without a new address",
    "a dead or left member changed state without a newer incarnation",
    "a suspicion ended without a newer incarnation",
    "metadata changed without a newer incarnation",
    "an incarnation that the member itself never had",
    "metadata that the member itself never had at that incarnation",
    "a state that began in the future",
    "a member was removed before it had been dead or left for long enough",
    "the table's counts do not add up",
    "suspects, suspicions and their timers differ",
    "more than one timer of a kind",
    "the health score is out of its bounds",
    "more claims are queued than there are members",
    "events and table differ",
    "a duplicate member event, or an impossible state transition",
    "a member changed without an event",
    "a packet exceeds the size limit",
    "a Lamport clock went back",
    "the counts of Serf's table do not add up",
    "a Serf status that contradicts memberlist's state",
    "a Serf member with other metadata or versions than memberlist's",
    "Serf's events and its table differ",
    "a Serf event reports an impossible status transition",
    "a user event was delivered twice",
)

cdef enum:
    CAUSE_IS_CRASH = 1          # a value of `event_view_t.cause`

cdef enum Violation:
    BROKEN_NOTHING
    BROKEN_SELF
    BROKEN_OWN_INCARNATION
    BROKEN_OWN_META
    BROKEN_INCARNATION
    BROKEN_RESURRECTION
    BROKEN_REFUTATION
    BROKEN_META
    BROKEN_UNKNOWN_INCARNATION
    BROKEN_UNKNOWN_META
    BROKEN_FUTURE
    BROKEN_FORGOTTEN
    BROKEN_COUNTS
    BROKEN_SUSPICIONS
    BROKEN_TIMERS
    BROKEN_SCORE
    BROKEN_QUEUE
    BROKEN_EVENTS
    BROKEN_TRANSITION
    BROKEN_MISSING_EVENT
    BROKEN_PACKET
    BROKEN_CLOCK
    BROKEN_SERF_COUNTS
    BROKEN_STATUS
    BROKEN_SERF_META
    BROKEN_SERF_EVENTS
    BROKEN_SERF_TRANSITION
    BROKEN_TWICE
    BROKEN_KINDS

assert len(VIOLATIONS) == BROKEN_KINDS


cdef void broken(world_t* w, int code, uint32_t node, uint32_t about, const shadow_t* before,
                 const member_view_t* seen) noexcept nogil:
    """Record the first violation and stop the simulation."""
    cdef violation_t* violation = &w.violation
    w.stop = True
    if violation.code:
        return
    violation.code = code
    violation.node = node
    violation.about = about
    violation.at = w.now
    if before != NULL:
        violation.before = before[0]
    if seen != NULL:
        violation.now = seen[0]


cdef shadow_t* shadow_of(world_t* w, uint32_t node, uint32_t about) noexcept nogil:
    """Return `node`'s view of `about` at the last check; NULL if checks are off or out of
    memory."""
    cdef node_t* looker = &w.nodes[node]
    if w.check_every == 0:
        return NULL
    if looker.shadows == NULL:
        looker.shadows = <shadow_t*>calloc(w.capacity, sizeof(shadow_t))
        if looker.shadows == NULL:
            w.failed = True
            return NULL
    return &looker.shadows[about]


# --- a node's claims about itself ---------------------------------------------------------------

cdef int match_self_claim(const world_t* w, uint32_t node, uint32_t incarnation,
                  uint64_t fingerprint) noexcept nogil:
    """Compares a claim with all that the node has ever claimed about itself. Returns 2 if
    incarnation and fingerprint match one of its claims, 1 if the node has at least reached that
    incarnation, and 0 otherwise."""
    cdef const node_t* speaker = &w.nodes[node]
    cdef uint32_t at = speaker.said_count
    cdef int found = 0
    while at:
        at -= 1
        if (speaker.said[at].incarnation == incarnation
                and speaker.said[at].fingerprint == fingerprint):
            return 2
        if speaker.said[at].incarnation >= incarnation:
            found = 1
    return found


cdef void record_self_claim(world_t* w, uint32_t node, uint32_t incarnation,
                    uint64_t fingerprint) noexcept nogil:
    cdef node_t* speaker = &w.nodes[node]
    if match_self_claim(w, node, incarnation, fingerprint) == 2:
        return
    if speaker.said_count == speaker.said_capacity and not array_grow(
            <void**>&speaker.said, &speaker.said_capacity, sizeof(self_claim_t), 8):
        w.failed = True
        return
    speaker.said[speaker.said_count].incarnation = incarnation
    speaker.said[speaker.said_count].fingerprint = fingerprint
    speaker.said_count += 1


cdef void check_self(world_t* w, uint32_t number, const member_view_t* seen,
                     const gauges_t* gauges) noexcept nogil:
    cdef node_t* node = &w.nodes[number]
    cdef uint32_t incarnation
    if not (seen.state == STATE_ALIVE or (seen.state == STATE_LEFT and gauges.leaving)):
        broken(w, BROKEN_SELF, number, number, NULL, seen)
    if gauges.incarnation < node.incarnation:
        broken(w, BROKEN_OWN_INCARNATION, number, number, NULL, seen)
    if gauges.incarnation == node.incarnation and seen.fingerprint != node.fingerprint:
        broken(w, BROKEN_OWN_META, number, number, NULL, seen)
    node.fingerprint = seen.fingerprint
    # One call into the core may refute several times, and send packets for each incarnation.
    incarnation = max(node.incarnation, min(gauges.incarnation, <uint32_t>1))
    if gauges.incarnation > incarnation and gauges.incarnation - incarnation < 64:
        incarnation += 1
        while incarnation < gauges.incarnation:
            record_self_claim(w, number, incarnation, seen.fingerprint)
            incarnation += 1
    record_self_claim(w, number, gauges.incarnation, seen.fingerprint)
    node.incarnation = gauges.incarnation


# --- a node's view of other members -------------------------------------------------------------

cdef void check_change(world_t* w, uint32_t node, uint32_t about, const shadow_t* before,
                       const member_view_t* seen, uint32_t slot, int64_t now) noexcept nogil:
    """Check how a row changed between two checks. Several claims may have arrived in between."""
    cdef bint moved = before.slot != slot
    cdef bint newer = seen.incarnation > before.incarnation
    # Within one tick a node may forget a long-dead member and learn of it again from a peer.
    cdef bint forgotten = (before.state >= STATE_DEAD and seen.since_ns == now
                           and now - before.since_ns > w.forget_ns)
    if before.told_by != w.nodes[node].looks and not before.erased and (
            moved or before.state != seen.state or before.since_ns != seen.since_ns):
        broken(w, BROKEN_MISSING_EVENT, node, about, before, seen)
    if moved or newer or forgotten:
        return
    if seen.incarnation < before.incarnation:
        broken(w, BROKEN_INCARNATION, node, about, before, seen)
    elif before.state >= STATE_DEAD and seen.state != before.state:
        broken(w, BROKEN_RESURRECTION, node, about, before, seen)
    elif before.state == STATE_SUSPECT and seen.state == STATE_ALIVE:
        broken(w, BROKEN_REFUTATION, node, about, before, seen)
    elif before.fingerprint != seen.fingerprint:
        broken(w, BROKEN_META, node, about, before, seen)


cdef void check_row(world_t* w, uint32_t node, uint32_t about, const member_view_t* seen,
                    int64_t now) noexcept nogil:
    cdef shadow_t* before = shadow_of(w, node, about)
    cdef uint32_t slot = slot_of(&seen.address)
    cdef int said
    if before == NULL:
        return
    if before.look == w.nodes[node].looks - 1 and before.look:
        if (before.incarnation == seen.incarnation and before.state == seen.state
                and before.fingerprint == seen.fingerprint and before.since_ns == seen.since_ns):
            before.look += 1                     # unchanged
            return
        check_change(w, node, about, before, seen, slot, now)
    said = match_self_claim(w, about, seen.incarnation, seen.fingerprint)
    if said == 0:
        broken(w, BROKEN_UNKNOWN_INCARNATION, node, about, before, seen)
    elif said == 1 and seen.state == STATE_ALIVE:
        broken(w, BROKEN_UNKNOWN_META, node, about, before, seen)
    if seen.since_ns > now:
        broken(w, BROKEN_FUTURE, node, about, before, seen)
    if before.told != seen.state + 1 and not before.erased:
        broken(w, BROKEN_EVENTS, node, about, before, seen)
    before.look = w.nodes[node].looks
    before.fingerprint = seen.fingerprint
    before.since_ns = seen.since_ns
    before.incarnation = seen.incarnation
    before.slot = slot
    before.state = seen.state


cdef void check_forgotten(world_t* w, uint32_t number, int64_t now) noexcept nogil:
    """Check the rows that were removed since the last check."""
    cdef node_t* node = &w.nodes[number]
    cdef shadow_t* shadow
    cdef uint32_t about
    cdef uint8_t serf
    if node.shadows == NULL:
        return
    for about in range(w.count):
        shadow = &node.shadows[about]
        if shadow.look == 0 or shadow.look == node.looks:
            continue
        if shadow.state < STATE_DEAD or now - shadow.since_ns <= w.forget_ns:
            broken(w, BROKEN_FORGOTTEN, number, about, shadow, NULL)
        serf = shadow.serf                       # Serf remembers the member for longer
        memset(shadow, 0, sizeof(shadow_t))
        shadow.serf = serf


cdef void check_sums(world_t* w, uint32_t node, const gauges_t* gauges,
                     const uint32_t* rows) noexcept nogil:
    cdef uint32_t sum_ = 0
    cdef bint single = gauges.gossips <= 1 and gauges.push_pulls <= 1
    cdef int state
    for state in range(4):
        sum_ += rows[state]
        if rows[state] != gauges.rows[state]:
            broken(w, BROKEN_COUNTS, node, node, NULL, NULL)
    if sum_ != gauges.order:
        broken(w, BROKEN_COUNTS, node, node, NULL, NULL)
    if (gauges.suspicions != rows[STATE_SUSPECT]
            or gauges.suspicion_timers != gauges.suspicions):
        broken(w, BROKEN_SUSPICIONS, node, node, NULL, NULL)
    for state in range(3):
        single = single and gauges.probes[state] <= 1
    if not single:
        broken(w, BROKEN_TIMERS, node, node, NULL, NULL)
    if gauges.score < 0 or gauges.score >= max(gauges.score_limit, 1):
        broken(w, BROKEN_SCORE, node, node, NULL, NULL)
    if gauges.queued > w.count + 8:              # one per name, plus the node's own refutations
        broken(w, BROKEN_QUEUE, node, node, NULL, NULL)


cdef void check_node(world_t* w, uint32_t number) noexcept nogil:
    """Check all invariants of one node."""
    cdef node_t* node = &w.nodes[number]
    cdef gauges_t gauges
    cdef member_view_t seen
    cdef uint32_t[4] rows
    cdef uint32_t row, about
    cdef int64_t now = w.now + node.offset_ns
    memset(rows, 0, sizeof(rows))
    swim_gauges(node.swim, &gauges)
    node.looks += 1
    for row in range(swim_rows(node.swim)):
        if not swim_row(node.swim, row, &seen):
            continue
        rows[seen.state] += 1
        about = node_at(w, slot_of(&seen.address))
        if about == number and seen.address.port == node.address.port \
                and slot_of(&seen.address) == node.slot:
            check_self(w, number, &seen, &gauges)
        elif about != NONE and about != number:
            check_row(w, number, about, &seen, now)
    check_forgotten(w, number, now)
    check_sums(w, number, &gauges, rows)
    if node.largest > swim_packet_max(node.swim):
        broken(w, BROKEN_PACKET, number, number, NULL, NULL)
    check_serf(w, number)


# --- events -------------------------------------------------------------------------------------

cdef bint may_follow(uint8_t kind, uint8_t told) noexcept nogil:
    """Whether an event of this kind is valid after the member's last reported state. `told` is that
    state plus 1, or 0 if none was reported."""
    cdef bint gone = told == STATE_DEAD + 1 or told == STATE_LEFT + 1
    if kind == VIEW_JOINED:
        return told == 0 or gone
    if kind == VIEW_UPDATED or kind == VIEW_SUSPECTED:
        return told == STATE_ALIVE + 1
    if kind == VIEW_CONFIRMED or kind == VIEW_REFUTED:
        return told == STATE_SUSPECT + 1
    return told != 0 and not gone                # failed, left


cdef void check_member_event(world_t* w, uint32_t node, uint32_t about,
                             uint8_t kind) noexcept nogil:
    cdef shadow_t* shadow = shadow_of(w, node, about)
    if shadow == NULL or kind > VIEW_LEFT or shadow.erased:
        return
    if not may_follow(kind, shadow.told):
        broken(w, BROKEN_TRANSITION, node, about, shadow, NULL)
    shadow.told_by = w.nodes[node].looks + 1
    if kind == VIEW_JOINED or kind == VIEW_REFUTED:
        shadow.told = STATE_ALIVE + 1
    elif kind == VIEW_SUSPECTED:
        shadow.told = STATE_SUSPECT + 1
    elif kind == VIEW_FAILED:
        shadow.told = STATE_DEAD + 1
    elif kind == VIEW_LEFT:
        shadow.told = STATE_LEFT + 1


cdef bint is_reached(world_t* w, uint32_t number) noexcept nogil:
    """Whether any other running node can exchange datagrams with this one, in both directions."""
    cdef uint32_t other
    for other in range(w.count):
        if (other != number and w.nodes[other].up and w.nodes[other].pause == PAUSE_NONE
                and passes(w, other, number, CUT_DATAGRAMS)
                and passes(w, number, other, CUT_DATAGRAMS)):
            return True
    return False


cdef void count_false_positive(world_t* w, uint32_t about, const event_view_t* told) noexcept nogil:
    """Count a false positive: a failure event for a node that is running and reachable."""
    cdef node_t* node = &w.nodes[about]
    if (not node.up or node.leaving or node.pause != PAUSE_NONE or told.incarnation < node.began
            or not is_reached(w, about)):
        return
    w.counts[COUNT_WRONG] += 1
    w.counts[COUNT_WRONG_CRASHES] += told.cause == CAUSE_IS_CRASH


# --- agreement ----------------------------------------------------------------------------------

cdef bint agrees(const world_t* w, uint32_t number) noexcept nogil:
    """Whether the node sees exactly the running nodes as alive, with their current incarnations and
    capabilities."""
    cdef const node_t* node = &w.nodes[number]
    cdef gauges_t gauges
    cdef member_view_t seen
    cdef uint32_t row, about, alive = 0, up = 0
    for row in range(swim_rows(node.swim)):
        if not swim_row(node.swim, row, &seen) or seen.state >= STATE_DEAD:
            continue
        about = node_at(w, slot_of(&seen.address))
        if (seen.state != STATE_ALIVE or about == NONE or not w.nodes[about].up
                or w.nodes[about].leaving or w.nodes[about].slot != slot_of(&seen.address)):
            return False
        swim_gauges(w.nodes[about].swim, &gauges)
        if gauges.incarnation != seen.incarnation or gauges.can != seen.can:
            return False
        alive += 1
    for about in range(w.count):
        up += w.nodes[about].up and not w.nodes[about].leaving
    return alive == up
