"""One timer on the node's loop, which makes the adapters close their idle connections."""

from __future__ import annotations

import asyncio
import contextvars
from contextlib import suppress
from typing import Protocol
from weakref import WeakSet

import gossip
from gossip import _internal

IDLE_SECONDS = 30.0
"""How long connections stay open without a request, and the interval of the timer."""


class HasConnections(Protocol):
    def close_idle(self) -> bool:
        """Returns whether any connection is still open."""


class IdleTimer:
    """Runs only while an adapter has connections, and keeps no adapter alive."""

    def __init__(self, node: gossip.Node) -> None:
        self._node = node
        self._context = contextvars.copy_context()  # a request's context would keep its variables
        self._watched: WeakSet[HasConnections] = WeakSet()
        self._is_scheduled = False

    def watch(self, pools: HasConnections) -> None:
        """Thread-safe."""
        with suppress(gossip.StateError, RuntimeError):  # the node or its loop is closed
            loop = _internal.require_open(self._node).loop
            loop.call_soon_threadsafe(self._add, pools, context=self._context.copy())

    def _add(self, pools: HasConnections) -> None:
        self._watched.add(pools)
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_later(IDLE_SECONDS, self._close_idle)

    def _close_idle(self) -> None:
        watched = [*self._watched]
        self._watched.clear()
        self._is_scheduled = False
        for pools in watched:
            if pools.close_idle():
                self._add(pools)
