from socket import socket

from _typeshed import ReadableBuffer, WriteableBuffer

def is_readable(fd: int) -> bool:
    """Also true if that cannot be found out."""

def peer_owner(fd: int, is_dialed: bool) -> tuple[int, int, int]:
    """An errno or 0, and the uid and the inode of the other end; see socket_owner.h."""

def listener_owner(host: bytes, port: int) -> tuple[int, int, int]: ...
def recv(sock: socket, size: int, flags: int = 0) -> bytes: ...
def recv_into(sock: socket, buffer: WriteableBuffer, nbytes: int = 0, flags: int = 0) -> int: ...
def send(sock: socket, data: ReadableBuffer, flags: int = 0) -> int: ...
