# buffer.pxi: a growable byte buffer.
#
# It is used for streams and scratch space; handling a packet never grows a buffer. If allocation
# fails, a function returns False and leaves the buffer unchanged. Large buffers use mmap, so that
# they can grow by remapping; realloc might copy megabytes.

cdef extern from "<sys/mman.h>" nogil:
    void* mmap(void* at, size_t n, int protection, int flags, int fd, int64_t offset)
    int munmap(void* at, size_t n)
    void* MAP_FAILED
    int PROT_READ, PROT_WRITE, MAP_PRIVATE, MAP_ANONYMOUS

cdef extern from "system.h" nogil:
    void* gossip_remap(void* data, size_t old, size_t size)

cdef enum:
    BUFFER_MAPPED = 1 << 18     # buffers of at least this size use mmap


cdef inline void buffer_init(buffer_t* b) noexcept nogil:
    b.data = NULL
    b.len = 0
    b.cap = 0


cdef inline void buffer_clear(buffer_t* b) noexcept nogil:
    """Empties the buffer without freeing its memory."""
    b.len = 0


cdef void buffer_free(buffer_t* b) noexcept nogil:
    if b.cap >= BUFFER_MAPPED:
        munmap(b.data, b.cap)
    else:
        free(b.data)
    buffer_init(b)


cdef uint8_t* buffer_realloc(buffer_t* b, size_t cap) noexcept nogil:
    """Reallocates the buffer's memory. Returns NULL, and changes nothing, if out of memory."""
    cdef void* data
    if cap < BUFFER_MAPPED:
        return <uint8_t*>realloc(b.data, cap)
    if b.cap >= BUFFER_MAPPED:
        data = gossip_remap(b.data, b.cap, cap)
        return NULL if data == MAP_FAILED else <uint8_t*>data
    data = mmap(NULL, cap, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0)
    if data == MAP_FAILED:
        return NULL
    if b.len:
        memcpy(data, b.data, b.len)
    free(b.data)
    return <uint8_t*>data


cdef inline bint buffer_reserve(buffer_t* b, size_t extra) noexcept nogil:
    """Reserves `extra` more bytes. This can move the data, which invalidates slices into it."""
    return extra <= b.cap - b.len or buffer_grow(b, extra)


cdef bint buffer_grow(buffer_t* b, size_t extra) noexcept nogil:
    cdef size_t cap = b.cap
    cdef uint8_t* data
    if extra > (<size_t>-1 >> 1) - b.len:
        return False
    if cap < 64:
        cap = 64
    while cap < b.len + extra:
        cap *= 2
    data = buffer_realloc(b, cap)
    if data == NULL:
        return False
    b.data = data
    b.cap = cap
    return True


cdef inline uint8_t* buffer_end(buffer_t* b) noexcept nogil:
    """Where the next byte goes."""
    return b.data + b.len if b.len else b.data


cdef bint buffer_append(buffer_t* b, const uint8_t* data, size_t n) noexcept nogil:
    if n == 0:
        return True
    if not buffer_reserve(b, n):
        return False
    memcpy(buffer_end(b), data, n)
    b.len += n
    return True


cdef inline slice_t buffer_slice(const buffer_t* b) noexcept nogil:
    return slice_of(b.data, b.len)


# -- reference-counted bytes

cdef struct blob_t:
    uint32_t refs
    uint32_t len
    # The bytes follow.


cdef inline slice_t blob_slice(const blob_t* blob) noexcept nogil:
    """The blob's bytes; nil for NULL."""
    if blob == NULL:
        return slice_nil()
    return slice_of(<const uint8_t*>blob + sizeof(blob_t), blob.len)


cdef blob_t* blob_new(slice_t head, slice_t tail) noexcept nogil:
    """A new blob of `head` followed by `tail`, with one reference; NULL if out of memory."""
    cdef size_t n = <size_t>head.len + tail.len
    cdef blob_t* blob = <blob_t*>malloc(sizeof(blob_t) + n)
    cdef uint8_t* to = <uint8_t*>blob + sizeof(blob_t)
    if blob == NULL or n > UINT32_MAX:
        free(blob)
        return NULL
    blob.refs = 1
    blob.len = <uint32_t>n
    if head.len:
        memcpy(to, head.ptr, head.len)
    if tail.len:
        memcpy(to + head.len, tail.ptr, tail.len)
    return blob


cdef inline blob_t* blob_retain(blob_t* blob) noexcept nogil:
    if blob != NULL:
        blob.refs += 1
    return blob


cdef void blob_release(blob_t* blob) noexcept nogil:
    if blob != NULL:
        blob.refs -= 1
        if blob.refs == 0:
            free(blob)
