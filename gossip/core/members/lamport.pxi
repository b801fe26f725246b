# lamport.pxi: a Lamport clock (Serf §6). A Serf node has three: for members, events and queries.
#
# A received time that would bring the clock close to overflow is refused, and `lamport_witness`
# returns False. Go's implementation would wrap to zero, and could then no longer distinguish new
# messages from old ones.

cpdef bint lamport_plausible(uint64_t clock, uint64_t seen) noexcept nogil:
    if seen < LAMPORT_CEILING or seen <= clock:
        return True
    return seen - clock <= LAMPORT_STEP_MAX and seen != UINT64_MAX


cdef inline bint lamport_witness(uint64_t* clock, uint64_t seen) noexcept nogil:
    """Advances the clock past a received time. Returns False, and leaves the clock unchanged, if
    the time is implausibly high."""
    if not lamport_plausible(clock[0], seen):
        return False
    if seen >= clock[0]:
        clock[0] = seen + 1
    return True
