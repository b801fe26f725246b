# tags.pxi: the tags in a member's metadata (Serf §2).

cdef enum:
    TAGS_MAGIC = 0xFF           # the first byte of a map of tags
    ENGINE_TAG_BYTES = 20       # the shortest value of a tag that advertises a Raft engine


cdef bint tags_begin(cursor_t* c, uint64_t* count) noexcept nogil:
    """Reads the number of tags; 0 if the map is damaged. Returns False if the metadata is no map,
    but the value of `role`."""
    cdef uint8_t magic = 0
    cdef bint is_map = cursor_u8(c, &magic) and magic == TAGS_MAGIC
    if not (is_map and msgpack_map(c, count)):
        count[0] = 0
    return is_map
