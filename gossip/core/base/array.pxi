# array.pxi: growth of plain arrays, whose items may move.

cdef bint array_grow(void** items, uint32_t* capacity, size_t item_bytes,
                     uint32_t least) noexcept nogil:
    """Doubles the capacity, to `least` or more. False, with nothing changed, if out of memory."""
    cdef uint32_t wanted = max(least, 2 * capacity[0])
    cdef void* grown = realloc(items[0], wanted * item_bytes)
    if grown != NULL:
        items[0], capacity[0] = grown, wanted
    return grown != NULL
