"""Calls on sockets that never block, and keep the GIL; see gossip/_io/gil_keeping.py."""

cimport cython
from cpython.bytes cimport PyBytes_FromStringAndSize
from cpython.buffer cimport PyBUF_SIMPLE, PyBUF_WRITABLE, PyBuffer_Release, PyObject_GetBuffer
from cpython.exc cimport PyErr_SetFromErrno
from libc.errno cimport EINTR, errno
from libc.stdlib cimport free, malloc

from gossip._native.socket_owner cimport gossip_listener_owner, gossip_owner, gossip_peer_owner
from gossip._native.system cimport MSG_DONTWAIT, MSG_NOSIGNAL, POLLIN, gossip_poll, pollfd

cdef extern from "<sys/socket.h>" nogil:
    ssize_t c_recv "recv"(int fd, void* data, size_t size, int flags)
    ssize_t c_send "send"(int fd, const void* data, size_t size, int flags)


def is_readable(int fd):
    cdef pollfd one = pollfd(fd, POLLIN, 0)
    return gossip_poll(&one, 1, 0) != 0


def peer_owner(int fd, bint is_dialed):
    cdef gossip_owner owner = gossip_owner(0, 0)
    cdef int error = gossip_peer_owner(fd, is_dialed, &owner)
    return error, owner.user, owner.inode


def listener_owner(bytes host not None, unsigned short port):
    cdef gossip_owner owner = gossip_owner(0, 0)
    if len(host) not in (4, 16):
        raise ValueError("an IP address has 4 or 16 bytes")
    cdef int error = gossip_listener_owner(host, len(host), port, &owner)
    return error, owner.user, owner.inode


@cython.binding(True)
def recv(sock, size_t size, int flags=0):
    cdef int fd = sock.fileno()
    cdef char* data = <char*>malloc(size or 1)
    cdef ssize_t got
    if data == NULL:
        raise MemoryError
    try:
        while (got := c_recv(fd, data, size, flags | MSG_DONTWAIT)) < 0:
            if errno != EINTR:
                PyErr_SetFromErrno(OSError)
        return PyBytes_FromStringAndSize(data, got)
    finally:
        free(data)


@cython.binding(True)
def recv_into(sock, buffer, Py_ssize_t nbytes=0, int flags=0):
    cdef int fd = sock.fileno()
    cdef Py_buffer view
    cdef ssize_t got
    PyObject_GetBuffer(buffer, &view, PyBUF_WRITABLE)
    try:
        if not 0 <= nbytes <= view.len:
            raise ValueError(f"nbytes must be between 0 and the buffer's {view.len} bytes")
        while (got := c_recv(fd, view.buf, nbytes or view.len, flags | MSG_DONTWAIT)) < 0:
            if errno != EINTR:
                PyErr_SetFromErrno(OSError)
        return got
    finally:
        PyBuffer_Release(&view)


@cython.binding(True)
def send(sock, data, int flags=0):
    cdef int fd = sock.fileno()
    cdef Py_buffer view
    cdef ssize_t sent
    PyObject_GetBuffer(data, &view, PyBUF_SIMPLE)
    try:
        while (sent := c_send(fd, view.buf, view.len, flags | MSG_DONTWAIT | MSG_NOSIGNAL)) < 0:
            if errno != EINTR:
                PyErr_SetFromErrno(OSError)
        return sent
    finally:
        PyBuffer_Release(&view)
