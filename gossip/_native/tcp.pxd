# The C interface of `Connections`, for the worker thread that runs it without the GIL.

from libc.stdint cimport int64_t

from gossip._native.system cimport pollfd
from gossip._native.udp cimport Endpoint

cdef enum:
    SLOTS = 1024        # the core's streams, finished ones, those of the port protocol, listeners

cdef struct table_t

cdef class Connections:
    cdef table_t* table
    cdef Endpoint endpoint
    cdef tuple texts            # owns the memory of the table's error texts

cdef void tcp_serve(table_t* t, bint polls) noexcept nogil
cdef int tcp_polled(table_t* t, pollfd* fds, int64_t* deadline) noexcept nogil
cdef bint tcp_has_notices(table_t* t) noexcept nogil
