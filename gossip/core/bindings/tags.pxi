# tags.pxi: decodes the tags in a member's metadata (Serf §2). gossip/_serf/tags.py encodes them.

cdef object lru_cache
from functools import lru_cache

cdef extern from "Python.h":
    str PyUnicode_DecodeUTF8(const char* data, Py_ssize_t size, const char* errors)
    const char* PyUnicode_AsUTF8AndSize(object text, Py_ssize_t* size) except NULL

# Members whose values differ still have the same names of tags, and share these strings.
cdef object shared_name = lru_cache(maxsize=256)(str)


cdef inline str name_text(slice_t view):
    """Bytes that are not UTF-8 become surrogate escapes."""
    return PyUnicode_DecodeUTF8(<const char*>view.ptr, view.len, b"surrogateescape")


cdef slice_t view_of_name(name, list kept) except *:
    """The inverse of `name_text`. The view is valid as long as `name` and `kept` exist."""
    cdef Py_ssize_t size = 0
    cdef const char* data
    try:
        data = PyUnicode_AsUTF8AndSize(name, &size)
    except UnicodeEncodeError:
        kept.append(name.encode("utf-8", "surrogateescape"))
        return view_of(kept[len(kept) - 1])
    return slice_of(<const uint8_t*>data, <uint32_t>size)


cdef str read_tag_text(cursor_t* c):
    """Reads a string, nil, or an array of numbers and booleans. None for any other value."""
    cdef cursor_t start = c[0]
    cdef slice_t view
    cdef uint64_t count = 0, octet = 0
    cdef uint8_t head = 0
    cdef bint negative
    if msgpack_raw_whole(c, &view):
        return name_text(view)
    c[0] = start
    if not msgpack_list(c, &count):
        return None
    octets = bytearray()
    for _ in range(count):
        if not cursor_u8(c, &head):
            return None
        if head == 0xC2 or head == 0xC3:
            octet = head - 0xC2
        elif not msgpack_number(c, head, &octet, &negative) or octet > 0xFF:
            return None
        octets.append(octet)
    return octets.decode("utf-8", "surrogateescape")


cpdef bint is_internal_tag(str tag, str text) except -1:
    cdef bytes name = tag.encode("utf-8", "surrogatepass")
    cdef bytes value = text.encode("utf-8", "surrogatepass")
    return tag_is_internal(view_of(name), view_of(value))


cdef bint find_tag(slice_t meta, slice_t wanted, slice_t* found, bint* exists) noexcept:
    """Like `decode_tags`, for one tag. Returns False unless `meta` is a whole map of strings."""
    cdef cursor_t c = cursor_of(meta)
    cdef slice_t name, value
    cdef uint64_t count = 0
    cdef uint8_t magic = 0
    exists[0] = False
    if not (cursor_u8(&c, &magic) and magic == TAGS_MAGIC and msgpack_map(&c, &count)):
        return False
    for _ in range(count):
        if not (msgpack_raw_whole(&c, &name) and msgpack_raw_whole(&c, &value)):
            return False
        if slice_equal(name, wanted):
            found[0], exists[0] = value, not tag_is_internal(name, value)
    return True


cpdef dict decode_tags(meta, bint internal=False):
    cdef bytes data = meta if type(meta) is bytes else bytes(meta)
    cdef cursor_t c = cursor_of(view_of(data))
    cdef uint64_t count = 0
    cdef dict tags = {}
    cdef uint8_t magic = 0
    if not cursor_u8(&c, &magic) or magic != TAGS_MAGIC:
        text = name_text(view_of(data))
        return {"role": text} if is_internal_tag("role", text) == internal else tags
    if not msgpack_map(&c, &count):
        return tags
    for _ in range(count):
        if (tag := read_tag_text(&c)) is None or (text := read_tag_text(&c)) is None:
            break
        if is_internal_tag(tag, text) == internal:
            tags[shared_name(tag)] = text
        else:
            tags.pop(tag, None)         # of two values for one tag, the last one counts
    return tags
