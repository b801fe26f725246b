# Unsigned numbers of `size` bytes in network byte order. The caller checks the bounds.

from libc.stdint cimport uint8_t, uint64_t

cdef inline uint64_t read_number(const uint8_t* at, int size) noexcept:
    cdef uint64_t number = 0
    cdef int i
    for i in range(size):
        number = number << 8 | at[i]
    return number


cdef inline void write_number(uint8_t* at, int size, uint64_t number) noexcept:
    cdef int i
    for i in range(size):
        at[i] = <uint8_t>(number >> 8 * (size - 1 - i))
