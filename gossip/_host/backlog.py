"""The connections that wait at gunicorn's port while all workers are busy. A stop resets them."""

from __future__ import annotations

import asyncio
import os
import select
import socket
import struct
import sys
from contextlib import suppress
from typing import Any

STEADY_LOAD_SECONDS = 3.0
"""How long a stopping worker serves a backlog that new connections keep full. The handover comes
afterwards, and `docker stop` allows 10 s for all."""

_POLL_SECONDS = 0.02
_TCP_INFO = struct.Struct("24xI")  # for a listening socket, `tcpi_unacked` is the backlog's length

# See sock_diag(7).
_NETLINK_SOCK_DIAG = 4
_SOCK_DIAG_BY_FAMILY = 20
_NLM_F_REQUEST = 1
_UDIAG_SHOW_RQLEN = 0x10
_UNIX_DIAG_RQLEN = 4
_NO_COOKIE = -1
_DIAG_REQUEST = struct.Struct("=IHH8x B7xIIq")  # nlmsghdr, unix_diag_req
_DIAG_REPLY = struct.Struct("=4xH10x 16x 2xHI")  # nlmsghdr, unix_diag_msg, the first attribute


async def wait_until_accepted(worker: Any) -> None:
    """Waits until the connections now in the backlog are accepted, for up to half of
    `graceful_timeout`.

    The backlog may never become empty: a proxy with a fixed upstream never stops sending.
    """
    loop = asyncio.get_running_loop()
    began = loop.time()
    requests_before = worker.nr
    # OSError and ValueError mean that the sockets are already closed.
    with suppress(TimeoutError, OSError, ValueError):
        length_before = _length(worker.sockets)
        async with asyncio.timeout(worker.cfg.graceful_timeout / 2):
            while length := _length(worker.sockets):
                accepted = worker.nr - requests_before
                if accepted > length_before:
                    return
                is_refilled = length_before - length < accepted / 2
                if accepted and is_refilled and loop.time() - began > STEADY_LOAD_SECONDS:
                    return
                await asyncio.sleep(_POLL_SECONDS)


def _length(sockets: list[Any]) -> int:
    readable, _, _ = select.select(sockets, [], [], 0)
    return sum(map(_length_of, readable))


def _length_of(listener: Any) -> int:
    """A backlog of unknown length counts as full."""
    if sys.platform == "linux":
        with suppress(OSError, struct.error):
            if listener.family == socket.AF_UNIX:
                return _length_of_unix_socket(listener) or socket.SOMAXCONN
            info = listener.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
            return int(_TCP_INFO.unpack(info)[0]) or socket.SOMAXCONN
    return socket.SOMAXCONN


def _length_of_unix_socket(listener: Any) -> int | None:
    if sys.platform != "linux":
        return None
    header = _DIAG_REQUEST.size, _SOCK_DIAG_BY_FAMILY, _NLM_F_REQUEST
    inode = os.fstat(listener.fileno()).st_ino
    request = _DIAG_REQUEST.pack(*header, socket.AF_UNIX, inode, _UDIAG_SHOW_RQLEN, _NO_COOKIE)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, _NETLINK_SOCK_DIAG) as kernel:
        kernel.setblocking(False)
        kernel.send(request)
        kind, attribute, length = _DIAG_REPLY.unpack_from(kernel.recv(1024))
    return length if (kind, attribute) == (_SOCK_DIAG_BY_FAMILY, _UNIX_DIAG_RQLEN) else None
