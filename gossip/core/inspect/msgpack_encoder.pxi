# msgpack_encoder.pxi: encodes Python values in memberlist's msgpack dialect (protocol §2).
#
# For payloads that Python builds: Serf's tags, filters and key responses. The core's
# own messages are encoded from their field tables (codec.pxi).

cdef void put_bytes(writer_t* w, bytes value):
    msgpack_put_raw_head(w, <uint32_t>len(value))
    writer_bytes(w, <const uint8_t*>PyBytes_AsString(value), len(value))


cdef int put_value(writer_t* w, object value, int depth) except -1:
    if depth > PACK_DEPTH_MAX:
        raise ValueError(f"nested deeper than {PACK_DEPTH_MAX}")
    if value is None:
        writer_u8(w, 0xC0)
    elif value is True or value is False:
        writer_u8(w, 0xC3 if value else 0xC2)
    elif isinstance(value, bytes):
        put_bytes(w, value)
    elif isinstance(value, str):
        put_bytes(w, (<str>value).encode("utf-8", "surrogateescape"))
    elif isinstance(value, float):
        msgpack_put_real(w, value)
    elif isinstance(value, int):
        if value < 0:
            msgpack_put_signed(w, value)
        else:
            msgpack_put_unsigned(w, value)
    elif isinstance(value, dict):
        msgpack_put_map(w, <uint32_t>len(<dict>value))
        for key, item in (<dict>value).items():
            put_value(w, key, depth + 1)
            put_value(w, item, depth + 1)
    elif isinstance(value, list | tuple):
        msgpack_put_list(w, <uint32_t>len(value))
        for item in value:
            put_value(w, item, depth + 1)
    else:
        raise TypeError(f"{type(value).__name__} cannot be encoded as msgpack")
    return 0


def pack(value):
    """Encodes a value: str and bytes as raw strings, integers in their shortest form, floats in
    eight bytes, dictionaries in insertion order.

    Integers of zero and above are unsigned. Raises ValueError for more than PACK_BYTES_MAX bytes or
    too deep a nesting, TypeError for an unsupported type.
    """
    cdef writer_t w
    cdef uint8_t* room = <uint8_t*>malloc(PACK_BYTES_MAX)
    if room == NULL:
        raise MemoryError
    try:
        w = writer_of(room, PACK_BYTES_MAX)
        put_value(&w, value, 1)
        if w.full:
            raise ValueError(f"longer than {PACK_BYTES_MAX} bytes")
        return slice_bytes(writer_slice(&w))
    finally:
        free(room)
