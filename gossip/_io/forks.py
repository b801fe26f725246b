"""Keeps running nodes silent in a forked child.

The child shares the parent's sockets, its epoll set and its nonces. If it went on, it would take
the parent's packets, and could encrypt two messages with the same nonce. If it runs the parent's
event loop, that loop still has the parent's sockets. They cannot be removed from the epoll set,
because the parent shares it. So dead sockets replace them under the same numbers. `gossip._udp`
does this for sockets that have a port, even if a program forks without Python's hooks.
"""

from __future__ import annotations

import logging
import os
import socket
from collections.abc import Iterable
from typing import Protocol
from weakref import WeakSet


class Forkable(Protocol):
    """Something that must know when it is in a child process."""

    def forked(self) -> None: ...


_log = logging.getLogger("gossip")
_watched: WeakSet[Forkable] = WeakSet()


def watch(forkable: Forkable) -> None:
    """Calls `forked()` in every child that this process forks."""
    _watched.add(forkable)


def deaden(streams: Iterable[int]) -> None:
    """Called in a forked child: replaces these descriptors, so that the child cannot read or close
    connections of the parent. When the parent ends, they end, even if the child lives on.
    """
    near, far = socket.socketpair()
    near.setblocking(False)
    far.detach()  # stays open: closing it would look like the end of the streams
    with near:
        for descriptor in streams:
            os.dup2(near.fileno(), descriptor, inheritable=False)


def _in_child() -> None:
    for forkable in list(_watched):
        try:
            forkable.forked()
        except Exception:  # the others must still be silenced
            _log.exception("a node could not be silenced in a forked child")
    _watched.clear()


os.register_at_fork(after_in_child=_in_child)
