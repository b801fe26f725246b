# The parts of system.h, and of the headers that it includes, that several extensions use.

from libc.stdint cimport int64_t, uint8_t, uint16_t, uint32_t

cdef extern from "<pthread.h>" nogil:
    ctypedef struct pthread_mutex_t:
        pass
    int pthread_mutex_init(pthread_mutex_t* mutex, void* attributes)
    int pthread_mutex_lock(pthread_mutex_t* mutex)
    int pthread_mutex_unlock(pthread_mutex_t* mutex)
    int pthread_atfork(void (*prepare)() noexcept nogil, void (*parent)() noexcept nogil,
                       void (*child)() noexcept nogil)

cdef extern from "system.h" nogil:
    ctypedef unsigned short sa_family_t
    cdef struct in_addr:
        uint32_t s_addr
    cdef struct in6_addr:
        uint8_t[16] s6_addr
    cdef struct sockaddr_in:
        sa_family_t sin_family
        uint16_t sin_port
        in_addr sin_addr
    cdef struct sockaddr_in6:
        sa_family_t sin6_family
        uint16_t sin6_port
        in6_addr sin6_addr

    cdef struct iovec:
        void* iov_base
        size_t iov_len
    cdef struct msghdr:
        void* msg_name
        unsigned int msg_namelen
        iovec* msg_iov
        size_t msg_iovlen
    ctypedef struct gossip_datagram:
        msghdr msg_hdr
        unsigned int msg_len
    int MSG_DONTWAIT, MSG_NOSIGNAL
    int gossip_receive(int fd, gossip_datagram* datagrams, unsigned int count)
    int gossip_send(int fd, gossip_datagram* datagrams, unsigned int count)

    cdef struct pollfd:
        int fd
        short events
        short revents
    int POLLIN, POLLNVAL, POLLOUT
    int gossip_poll(pollfd* fds, unsigned int count, int64_t ns)
