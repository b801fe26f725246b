# The queue of a connection's outgoing frames.

# A full `Batch` with more frames than this is encoded at once. The objects of so many frames
# could take much more memory than the limits of a queue count.
cdef enum:
    SHARED_FRAMES = 64


@cython.final
@cython.internal
cdef class Batch:
    """The frames of one write. They are either in `frames`, or already in `encoded`. A large frame
    fills its batch, so only the last frame can have a `rest`."""

    cdef list frames, rest
    cdef bytes encoded
    cdef Py_ssize_t count, size, topic_bytes, rest_bytes

    def __cinit__(self):
        self.frames = []

    cdef int add(self, Frame frame) except -1:
        self.frames.append(frame)
        if frame.rest_bytes:
            self.rest, self.rest_bytes = frame.rest, frame.rest_bytes
        self.count += 1
        self.size += frame.size
        self.topic_bytes += frame.topic_bytes
        return 0

    cdef bytes encode(self):
        if self.encoded is not None:
            return self.encoded
        self.encoded = PyBytes_FromStringAndSize(NULL, self.size - self.rest_bytes)
        cdef uint8_t* at = <uint8_t*>PyBytes_AsString(self.encoded)
        cdef Frame frame
        for frame in self.frames:
            frame.encode(at)
            at += frame.size - frame.rest_bytes
        self.frames = None
        return self.encoded


cdef class Writer:
    """A queue of outgoing frames, in batches of about `PIECE_BYTES`."""

    cdef list batches, rest
    cdef object schedule, flush
    cdef bint scheduled
    cdef Py_ssize_t last_count  # how many frames the last write had
    cdef readonly Py_ssize_t size, topic_bytes, rest_bytes
    cdef readonly uint64_t taken
    cdef public Py_ssize_t fast_limit, congested_at

    def __cinit__(self):
        self.batches = []

    def __init__(self, schedule, flush):
        self.schedule, self.flush = schedule, flush

    cdef int append(self, Frame frame, bint alone=False) except -1:
        """Queues a frame. `alone` means that the caller expects no other frame in this turn of the
        loop. If the last write also had only one frame, this one is written at once, which saves a
        turn of the loop."""
        cdef Batch batch = <Batch>self.batches[len(self.batches) - 1] if self.batches else None
        if batch is None or batch.size >= PIECE_BYTES:
            batch = Batch.__new__(Batch)
            self.batches.append(batch)
        batch.add(frame)
        self.size += frame.size
        self.topic_bytes += frame.topic_bytes
        if batch.size >= PIECE_BYTES and batch.count > SHARED_FRAMES:
            batch.encode()
        if self.scheduled:
            return 0
        if alone and self.last_count == 1:
            self.scheduled = True
            self.flush()
        else:
            self.wake()
        return 0

    def put(self, uint8_t kind, bytes name not None=b"", bytes data not None=b""):
        self.append(new_frame(kind, name, data))

    cpdef wake(self):
        if not self.scheduled:
            self.scheduled = True
            self.schedule()

    def take(self):
        self.scheduled = False
        if self.rest_bytes:
            part = self.rest.pop(0)
            self.rest_bytes -= len(part)
            return part
        if not self.batches:
            return b""
        cdef Batch batch = self.batches[0]
        data = batch.encode()  # first, so that a MemoryError loses no frame
        del self.batches[0]
        self.last_count = batch.count
        self.rest, self.rest_bytes = batch.rest, batch.rest_bytes
        self.size -= batch.size
        self.topic_bytes -= batch.topic_bytes
        self.taken += batch.size
        return data


def fan_out(dict writers not None, bytes topic not None, bytes data not None):
    if len(data) > PIECE_BYTES:
        return list(writers)
    cdef Frame frame = new_frame(MESSAGE, topic, data)
    cdef Writer writer
    cdef list others = []
    for key, writer in writers.items():
        if writer.topic_bytes < writer.fast_limit:
            writer.append(frame)
        else:
            others.append(key)
    return others
