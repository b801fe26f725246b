"""An event loop that releases the GIL only when it has nothing to do.

Python releases the GIL around each system call, also one that cannot block. While another thread
computes, getting it back takes a switch interval of 5 ms each time. So this loop keeps the GIL when
it reads, writes, polls without waiting, or is woken by another thread.
"""

from __future__ import annotations

import asyncio
import selectors
import socket
from typing import Any

from gossip._native import sockets as native

_PLAIN = socket.socket


class _Socket(_PLAIN):
    __slots__ = ()

    recv, recv_into, send = native.recv, native.recv_into, native.send

    def dup(self) -> Any:
        """A plain socket, because its owner may want to block."""
        copy: Any = super().dup()
        copy.__class__ = _PLAIN
        return copy


def _keep_gil(sock: Any) -> None:
    """Leaves the sockets of gevent, and other subclasses, as they are."""
    if type(sock) is _PLAIN and _PLAIN.__module__ == "socket":
        sock.__class__ = _Socket


class GilKeepingLoop(asyncio.SelectorEventLoop):
    _ssock: socket.socket
    _csock: socket.socket

    def __init__(self, selector: selectors.BaseSelector) -> None:
        super().__init__(selector)
        _keep_gil(self._ssock)
        _keep_gil(self._csock)
        if hasattr(selector, "fileno"):  # that of epoll or kqueue is readable if it has events
            select, fd = selector.select, selector.fileno()

            def select_if_ready(timeout: float | None = None) -> Any:
                return select(timeout) if timeout != 0 or native.is_readable(fd) else []

            selector.select = select_if_ready  # type: ignore[method-assign]

    def _make_socket_transport(self, sock: socket.socket, *args: Any, **options: Any) -> Any:
        _keep_gil(sock)
        return super()._make_socket_transport(sock, *args, **options)  # type: ignore[misc]

    def _read_from_self(self) -> None:
        """Reads once. asyncio reads until it gets an exception, for the sake of signal handlers,
        which only the main thread's loop has."""
        try:
            self._ssock.recv(4096)
        except BlockingIOError:
            return
