# Memory for large values on their way to a socket, or from one.
#
# glibc returns memory to the kernel once twice its largest freed block is free, and the page faults
# of a new block cost more than filling it. So a call should allocate only the value that the
# program gets. Other large data lies in two static slots, which take memory only as far as they
# have been filled. While both are in use, further buffers come from the heap.

cdef extern from *:
    """
    #ifdef __SANITIZE_ADDRESS__
    #include <sanitizer/asan_interface.h>
    #else
    #define ASAN_POISON_MEMORY_REGION(at, size)
    #define ASAN_UNPOISON_MEMORY_REGION(at, size)
    #endif
    """
    void ASAN_POISON_MEMORY_REGION(void* at, size_t size)
    void ASAN_UNPOISON_MEMORY_REGION(void* at, size_t size)

cdef enum:
    LARGE_FROM = 128 << 10                  # glibc's initial threshold for mapping a block
    SLOT_BYTES = (4 << 20) + (64 << 10)     # the largest value of a call, and the rest of its frame
    SLOT_COUNT = 2                          # for the arguments of a call, and its reply

BUFFER_BYTES_MIN = LARGE_FROM
BUFFER_BYTES_MAX = SLOT_BYTES

cdef uint8_t[SLOT_COUNT * SLOT_BYTES] SLOTS
cdef object FREE_SLOTS = list(range(SLOT_COUNT))
# These methods are atomic, also without the GIL.
cdef object take_slot = FREE_SLOTS.pop
cdef object return_slot = FREE_SLOTS.append


@cython.final
@cython.no_gc
cdef class Buffer:
    """Nothing releases a buffer explicitly. Each memoryview refers to its buffer, so the memory is
    used again only when the last reader is gone."""

    cdef uint8_t* data
    cdef Py_ssize_t size, room
    cdef object slot            # its index, or None on the heap

    def __cinit__(self, Py_ssize_t size):
        if size <= SLOT_BYTES and len(FREE_SLOTS):
            try:
                self.slot = take_slot()
            except IndexError:
                pass
        if self.slot is None:
            self.grow(size)
        else:
            self.data = &SLOTS[<int>self.slot * SLOT_BYTES]
            self.room = SLOT_BYTES
            ASAN_UNPOISON_MEMORY_REGION(self.data, SLOT_BYTES)
        self.size = size

    def __dealloc__(self):
        if self.slot is None:
            PyMem_Free(self.data)
        else:
            free_slot(self.slot)

    def __len__(self):
        return self.size

    def __getbuffer__(self, Py_buffer* view, int flags):
        PyBuffer_FillInfo(view, self, self.data, self.size, False, flags)

    cdef int grow(self, Py_ssize_t room) except -1:
        """Keeps the first `size` bytes. They may move, so no view may exist yet."""
        slot = self.slot
        cdef uint8_t* before = self.data
        self.data = reallocate(before if slot is None else NULL, room)
        self.room = room
        if slot is not None:
            memcpy(self.data, before, self.size)
            self.slot = None
            free_slot(slot)
        return 0


cdef int free_slot(int slot) except -1:
    ASAN_POISON_MEMORY_REGION(&SLOTS[slot * SLOT_BYTES], SLOT_BYTES)
    return_slot(slot)
    return 0


cdef uint8_t* reallocate(uint8_t* data, Py_ssize_t size) except NULL:
    data = <uint8_t*>PyMem_Realloc(data, size)
    if data == NULL:
        raise MemoryError
    return data
