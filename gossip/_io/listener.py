"""Accepts connections. When the system has no file descriptor left, asyncio's own server retries
once for each slot of its backlog, and logs each time. This one logs once, and pauses."""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from collections.abc import Callable
from typing import Final

from gossip._io import bounds

USED_UP: Final = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM})


class Listener:
    """Passes on each new connection until it is closed. It owns the socket.

    Args:
        short: called with the system's error text when it has no resources for a connection.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        sock: socket.socket,
        take: Callable[[socket.socket], object],
        short: Callable[[str], object],
    ) -> None:
        self._loop = loop
        self._sock = sock
        self._take = take
        self._short = short
        self._pause: asyncio.TimerHandle | None = None
        sock.listen(bounds.LISTEN_BACKLOG)
        self._go_on()

    def close(self) -> None:
        if self._pause is not None:
            self._pause.cancel()
        elif self._sock.fileno() >= 0:
            self._loop.remove_reader(self._sock)
        self._sock.close()

    def _go_on(self) -> None:
        self._pause = None
        self._loop.add_reader(self._sock, self._accept)

    def _accept(self) -> None:
        for _ in range(bounds.ACCEPTED_AT_ONCE):
            try:
                connection, _address = self._sock.accept()
            except OSError as error:
                if error.errno in USED_UP:
                    self._wait(os.strerror(error.errno or 0).lower())
                return  # no connection is waiting, or it has gone
            connection.setblocking(False)
            self._take(connection)

    def _wait(self, lack: str) -> None:
        """Pause; callers wait in the backlog meanwhile."""
        self._loop.remove_reader(self._sock)
        self._pause = self._loop.call_later(bounds.ACCEPT_PAUSE_SECONDS, self._go_on)
        self._short(lack)
