# The declarations of socket_owner.h.

from libc.stdint cimport uint16_t, uint32_t

cdef extern from "socket_owner.h" nogil:
    ctypedef struct gossip_owner:
        uint32_t user, inode
    int gossip_peer_owner(int fd, bint is_dialed, gossip_owner* owner)
    int gossip_listener_owner(const char* host, size_t size, uint16_t port, gossip_owner* owner)
