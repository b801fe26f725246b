# The C interface of `Endpoint`, for the worker thread that runs it without the GIL.

from libc.stdint cimport int64_t, uint32_t, uint64_t

from gossip._core cimport Swim, addr_t, batch_t, slot_t
from gossip._native.system cimport sockaddr_in6

cdef enum:
    ERRNO_MAX = 256
    WAITING_ = 1              # the core has pending events or stream commands
    BLOCKED_ = 2              # the send buffer is full: call `flush` when the socket is writable
    UNDONE_ = 4               # received datagrams are still unhandled: call `on_readable` soon

cdef struct mmsg_t

cdef int64_t monotonic_ns() noexcept nogil
cdef void address_in(const sockaddr_in6* name, addr_t* peer) noexcept nogil
cdef unsigned int address_out(const addr_t* peer, bint ipv6, sockaddr_in6* name) noexcept nogil
cdef void replace_by_dummy(int fd) noexcept nogil

cdef class Endpoint:
    cdef Swim core
    cdef int fd
    cdef bint ipv6
    cdef bint reads_errors        # ICMP errors are read from the socket's error queue
    cdef uint32_t sent              # packets of the out batch that were already sent
    cdef batch_t* out               # the core's out batch, or `own`
    cdef batch_t own
    cdef batch_t inbound
    cdef uint32_t first             # the first unhandled packet of the inbound batch
    cdef mmsg_t* mmsg_in
    cdef mmsg_t* mmsg_out
    cdef bint traced                # whether packets are copied to `trace_fd`
    cdef int trace_fd
    cdef uint32_t trace_drops          # packets dropped from the trace since the last copy
    cdef uint64_t packets_in, packets_out, bytes_in, bytes_out, receive_errors
    cdef uint64_t[ERRNO_MAX] send_errors
    cdef int drain_socket(self) noexcept nogil
    cdef int advance(self) noexcept nogil
    cdef int send_out(self) noexcept nogil
    cdef int _receive(self) noexcept nogil
    cdef int _waiting(self) noexcept nogil
    cdef int _read_errors(self) noexcept nogil
    cdef unsigned int _fill(self) noexcept nogil
    cdef void _count_sent(self, int count) noexcept nogil
    cdef void _refused(self, int error) noexcept nogil
    cdef void _trace(self, slot_t* slot, bint sent) noexcept nogil
