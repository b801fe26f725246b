# The layout of a frame, and how an outgoing frame is encoded.

cdef inline bint is_session_frame(int kind) noexcept:
    return REQUEST <= kind <= DATA


@cython.final
@cython.internal
@cython.no_gc
cdef class Frame:
    """An outgoing frame. Until it is encoded, the queues of all members that listen to a topic
    share one copy of its data."""

    cdef bytes name, data
    cdef list rest              # of a large frame: what follows `data`, and is not copied
    cdef uint64_t id
    cdef int kind, id_bytes
    cdef Py_ssize_t size, topic_bytes, rest_bytes

    cdef void encode(self, uint8_t* at) noexcept:
        cdef Py_ssize_t named = len(self.name), data_at = HEADER_BYTES + named + self.id_bytes
        write_number(at, 4, self.size - HEADER_BYTES)
        at[4], at[5] = self.kind, named
        memcpy(at + HEADER_BYTES, PyBytes_AsString(self.name), named)
        write_number(at + HEADER_BYTES + named, self.id_bytes, self.id)
        memcpy(at + data_at, PyBytes_AsString(self.data), self.size - self.rest_bytes - data_at)


cdef inline int check_payload(Py_ssize_t size) except -1:
    if size > PAYLOAD_BYTES:
        raise ArgumentError(f"payload: {size} bytes, at most {PAYLOAD_BYTES} fit a frame")
    return 0


cdef inline Py_ssize_t payload_size(data) except -1:
    return sum(map(len, data)) if type(data) is tuple else len(<bytes?>data)


cdef Frame new_frame(int kind, bytes name, bytes data, int id_bytes=0, uint64_t id=0):
    cdef Py_ssize_t named = len(name), length = len(data)
    check_payload(length)
    if named > NAME_BYTES:
        raise ArgumentError(f"name: {named} bytes, at most {NAME_BYTES} fit a frame")
    cdef Frame frame = Frame.__new__(Frame)
    frame.kind, frame.name, frame.data, frame.id_bytes, frame.id = kind, name, data, id_bytes, id
    frame.size = HEADER_BYTES + named + id_bytes + length
    frame.topic_bytes = 0 if is_session_frame(kind) else frame.size
    return frame


cdef Frame session_frame(int kind, bytes name, data, int id_bytes=0, uint64_t id=0):
    cdef Py_ssize_t size = payload_size(data)
    if size < LARGE_FROM:
        return new_frame(kind, name, b"".join(data) if type(data) is tuple else data, id_bytes, id)
    check_payload(size)
    head, body, tail = data if type(data) is tuple else (b"", data, b"")
    cdef Frame frame = new_frame(kind, name, head, id_bytes, id)
    view = memoryview(body)
    frame.rest = [view[start:start + SLICE_BYTES] for start in range(0, len(view), SLICE_BYTES)]
    if tail:
        frame.rest.append(tail)
    frame.rest_bytes = size - len(head)
    frame.size += frame.rest_bytes
    return frame
