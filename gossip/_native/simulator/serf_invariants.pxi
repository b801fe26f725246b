# serf_invariants.pxi: invariants of a node's Serf layer and its events.
#
# Serf remembers members longer than memberlist does. But a member that is up for memberlist must be
# up for Serf as well.

cdef bint is_present(uint8_t status) noexcept nogil:
    return status == STATUS_ALIVE or status == STATUS_LEAVING


cdef bint fingerprints_add(world_t* w, fingerprints_t* fingerprints,
                           uint64_t fingerprint) noexcept nogil:
    """Add a fingerprint to the set. Returns False if it was already there."""
    cdef uint32_t at
    cdef fingerprints_t larger
    fingerprint = max(fingerprint, <uint64_t>1)
    if 2 * fingerprints.count >= fingerprints.capacity:
        larger.count = 0
        larger.capacity = max(<uint32_t>16, 2 * fingerprints.capacity)
        larger.slots = <uint64_t*>calloc(larger.capacity, sizeof(uint64_t))
        if larger.slots == NULL:
            w.failed = True
            return True
        for at in range(fingerprints.capacity):
            if fingerprints.slots[at]:
                fingerprints_add(w, &larger, fingerprints.slots[at])
        free(fingerprints.slots)
        fingerprints[0] = larger
    at = <uint32_t>fingerprint & (fingerprints.capacity - 1)
    while fingerprints.slots[at]:
        if fingerprints.slots[at] == fingerprint:
            return False
        at = (at + 1) & (fingerprints.capacity - 1)
    fingerprints.slots[at] = fingerprint
    fingerprints.count += 1
    return True


# --- events -------------------------------------------------------------------------------------

cdef bint serf_may_follow(uint8_t kind, uint8_t status) noexcept nogil:
    """Whether an event of this kind is valid after the member's last reported `status`, which is 0
    if none was reported."""
    if kind == VIEW_SERF_JOINED:
        return not is_present(status)
    if kind == VIEW_SERF_UPDATED or kind == VIEW_SERF_FAILED:
        return is_present(status)
    if kind == VIEW_SERF_LEFT:                   # a failed member can also change to left
        return status != 0 and status != STATUS_LEFT
    return status != 0                           # reaped, flapped


cdef void check_serf_event(world_t* w, uint32_t node, uint32_t about,
                          const event_view_t* told) noexcept nogil:
    cdef shadow_t* shadow
    if w.check_every == 0:
        return
    if told.serf == VIEW_USER_EVENT and not fingerprints_add(
            w, &w.nodes[node].user_events, told.fingerprint):
        broken(w, BROKEN_TWICE, node, node, NULL, NULL)
    if about == NONE or told.serf > VIEW_FLAPPED:
        return
    shadow = shadow_of(w, node, about)
    if shadow == NULL:
        return
    if not serf_may_follow(told.serf, shadow.serf):
        broken(w, BROKEN_SERF_TRANSITION, node, about, shadow, NULL)
    if told.serf == VIEW_REAPED:
        shadow.serf = 0
        shadow.told = 0
        shadow.erased = True                     # no more events about it until it joins again
    elif told.serf != VIEW_FLAPPED:
        shadow.serf = told.status
        shadow.erased = False


# --- the table ----------------------------------------------------------------------------------

cdef void check_status(world_t* w, uint32_t node, uint32_t about,
                       const serf_member_view_t* seen) noexcept nogil:
    """Check one Serf member. memberlist's rows must have been checked first."""
    cdef shadow_t* shadow = shadow_of(w, node, about)
    cdef node_t* looker = &w.nodes[node]
    cdef bint present = is_present(seen.status)
    cdef bint up
    if shadow == NULL:
        return
    if present != is_present(shadow.serf) or (not present and seen.status != shadow.serf):
        broken(w, BROKEN_SERF_EVENTS, node, about, shadow, NULL)
    if about == node:                            # a leaving node lists itself as left
        return
    up = shadow.look == looker.looks and shadow.state < STATE_DEAD
    if present != up:
        broken(w, BROKEN_STATUS, node, about, shadow, NULL)
    elif up and seen.fingerprint != shadow.fingerprint:
        broken(w, BROKEN_SERF_META, node, about, shadow, NULL)


cdef void check_no_member_missing(world_t* w, uint32_t number, uint32_t present) noexcept nogil:
    """Check that every member that is up for memberlist is present for Serf. Not valid after a
    prune."""
    cdef node_t* node = &w.nodes[number]
    cdef uint32_t about, up = 1                  # itself
    for about in range(w.count):
        up += (about != number and node.shadows[about].look == node.looks
               and node.shadows[about].state < STATE_DEAD)
    if up != present:
        broken(w, BROKEN_STATUS, number, number, NULL, NULL)


cdef void check_serf(world_t* w, uint32_t number) noexcept nogil:
    cdef node_t* node = &w.nodes[number]
    cdef serf_gauges_t gauges
    cdef serf_member_view_t seen
    cdef uint32_t[5] rows
    cdef uint32_t row, about, count = 0
    cdef int at
    if not swim_serf_gauges(node.swim, &gauges) or shadow_of(w, number, number) == NULL:
        return
    memset(rows, 0, sizeof(rows))
    for row in range(swim_serf_rows(node.swim)):
        if swim_serf_row(node.swim, row, &seen):
            rows[seen.status] += 1
            count += 1
            about = node_at(w, slot_of(&seen.address))
            if about != NONE:
                check_status(w, number, about, &seen)
    if count != gauges.count or memcmp(rows, gauges.rows, sizeof(rows)):
        broken(w, BROKEN_SERF_COUNTS, number, number, NULL, NULL)
    for at in range(3):
        if gauges.clocks[at] < node.clocks[at]:
            broken(w, BROKEN_CLOCK, number, number, NULL, NULL)
        node.clocks[at] = gauges.clocks[at]
    if not gauges.pruned and not node.leaving:
        check_no_member_missing(w, number, rows[STATUS_ALIVE] + rows[STATUS_LEAVING])


# --- agreement ----------------------------------------------------------------------------------

cdef bint serf_agrees(const world_t* w, uint32_t number) noexcept nogil:
    """Whether the Serf layer, if there is one, sees exactly the running nodes as alive, with their
    current tags."""
    cdef swim_t* swim = w.nodes[number].swim
    cdef serf_gauges_t gauges
    cdef serf_member_view_t seen
    cdef uint32_t row, about, alive = 0, up = 0
    if not swim_serf_gauges(swim, &gauges):
        return True
    for row in range(swim_serf_rows(swim)):
        if not swim_serf_row(swim, row, &seen) or not is_present(seen.status):
            continue
        about = node_at(w, slot_of(&seen.address))
        if (seen.status != STATUS_ALIVE or about == NONE or not w.nodes[about].up
                or w.nodes[about].leaving
                or swim_fingerprint(w.nodes[about].swim) != seen.fingerprint):
            return False
        alive += 1
    for about in range(w.count):
        up += w.nodes[about].up and not w.nodes[about].leaving
    return alive == up
