# neighbors.pxi: finds the members that a node monitors closely, to detect a crash or silence at
# once.
#
# All members form a ring, ordered by the hashes of their names. A node's neighbors are its next few
# successors, so every member is monitored by the same number of nodes. A new member is considered
# at once. Only after a member is gone does a search of the whole table follow.

cdef inline uint32_t ring_distance(const swim_t* s, const member_t* row) noexcept nogil:
    return row.identity.position - s.identity.position


cdef void ring_remove(nearest_t* ring, uint32_t row) noexcept nogil:
    cdef uint32_t kept = 0, at
    for at in range(ring.count):
        if ring.rows[at] != row:
            ring.rows[kept] = ring.rows[at]
            ring.distances[kept] = ring.distances[at]
            kept += 1
    ring.count = kept


cdef bint ring_consider(nearest_t* ring, uint32_t row, uint32_t distance) noexcept nogil:
    """Insert a row into the sorted list of the nearest members. Returns whether it is near
    enough."""
    cdef uint32_t at = ring.count
    if at < NEIGHBOURS_MAX:
        ring.count += 1
    elif distance >= ring.distances[at - 1]:
        return False
    else:
        at -= 1
    while at and distance < ring.distances[at - 1]:
        ring.rows[at] = ring.rows[at - 1]
        ring.distances[at] = ring.distances[at - 1]
        at -= 1
    ring.rows[at] = row
    ring.distances[at] = distance
    return True


cdef inline bint ring_consider_remote(const swim_t* s, nearest_t* ring,
                                      const member_t* row) noexcept nogil:
    """Returns whether the member has become the nearest one on another machine."""
    cdef uint32_t distance = ring_distance(s, row)
    if ring.has_remote and distance >= ring.remote_distance:
        return False
    if not member_can(row, CAN.connection_probes) or is_on_this_machine(s, row):
        return False
    ring.has_remote = True
    ring.remote = row.number
    ring.remote_distance = distance
    return True


cdef bint add_neighbor(swim_t* s, const member_t* row) noexcept nogil:
    """Consider a member that has come up. Returns whether it is among the nearest."""
    cdef neighbors_t* neighbours = &s.neighbours
    if row.number == s.self_row:
        return False
    # A list may still have the row from the time before it was gone, or reused.
    if row.number < neighbours.at:           # the running search has passed it
        ring_remove(&neighbours.so_far, row.number)
        ring_consider(&neighbours.so_far, row.number, ring_distance(s, row))
        ring_consider_remote(s, &neighbours.so_far, row)
    if ring_consider_remote(s, &neighbours.found, row):
        neighbours.searches += 1
    ring_remove(&neighbours.found, row.number)
    if not ring_consider(&neighbours.found, row.number, ring_distance(s, row)):
        return False
    neighbours.searches += 1
    return True


cdef void search_neighbors(swim_t* s) noexcept nogil:
    """Continue the search for the nearest members. A large table takes several calls."""
    cdef neighbors_t* neighbours = &s.neighbours
    cdef uint32_t end = min(s.table.used, neighbours.at + <uint32_t>WATCH_ROWS)
    cdef const member_t* row
    cdef uint32_t i
    if neighbours.at == 0:
        if not neighbours.changed:
            return
        neighbours.changed = False
        neighbours.so_far.count = 0
        neighbours.so_far.has_remote = False
    for i in range(neighbours.at, end):
        row = row_at(s, i)
        if row.identity != NULL and is_up(row) and i != s.self_row:
            ring_consider(&neighbours.so_far, i, ring_distance(s, row))
            ring_consider_remote(s, &neighbours.so_far, row)
    s.work -= (end - neighbours.at) * <int64_t>WORK_ROW
    neighbours.at = end if end < s.table.used else 0
    if neighbours.at == 0:
        neighbours.found = neighbours.so_far
        neighbours.searches += 1
