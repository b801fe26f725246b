"""The connection pools of one HTTP adapter."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from dataclasses import dataclass
from typing import Generic, TypeVar

from gossip._io import clock
from gossip.catalog.routing import idle_timer
from gossip.catalog.routing.endpoints import Endpoint
from gossip.catalog.routing.http_attempt import HttpAttempt

Pool = TypeVar("Pool")


@dataclass(slots=True)
class _Entry(Generic[Pool]):
    pool: Pool
    used_at: float = 0.0


class Pools(Generic[Pool]):
    """A connection pool for each endpoint, so that a stuck endpoint cannot use up the connections
    of the others. Thread-safe.

    Args:
        close: closes a pool that is no longer used. Any thread may call it.
        keep_seconds: how long the user wants to keep idle connections.
    """

    def __init__(
        self, create: Callable[[], Pool], close: Callable[[Pool], None], keep_seconds: float = 0.0
    ) -> None:
        self._create = create
        self._close = close
        self._idle_seconds = max(keep_seconds, idle_timer.IDLE_SECONDS)
        self._reset()

    def _reset(self) -> None:
        self._entries: dict[Endpoint, _Entry[Pool]] = {}
        self._lock = threading.Lock()
        self._pid = os.getpid()

    def get(self, attempt: HttpAttempt) -> Pool:
        """Returns the connection pool for the attempt's endpoint."""
        with self._own_lock():
            entry = self._entries.get(attempt.endpoint)
            is_new = entry is None
            if entry is None:
                entry = self._entries[attempt.endpoint] = _Entry(self._create())
            entry.used_at = clock.monotonic()
            attempt.pool = entry.pool
        if is_new:
            self.close_idle()  # the endpoint may have replaced another one
            attempt.service.routes.idle_timer.watch(self)
        return entry.pool

    def close_idle(self) -> bool:
        """Returns whether any pool is left."""
        since = clock.monotonic() - self._idle_seconds
        with self._own_lock():
            idle = [it for it, entry in self._entries.items() if _is_idle(it, entry, since)]
            pools = [self._entries.pop(each).pool for each in idle]
        for pool in pools:
            self._close(pool)
        return bool(self._entries)

    def pop_all(self) -> list[Pool]:
        with self._own_lock():
            entries, self._entries = self._entries, {}
            return [each.pool for each in entries.values()]

    def _own_lock(self) -> threading.Lock:
        if self._pid != os.getpid():  # after a fork, do not reuse the parent's connections or lock
            self._reset()
        return self._lock


def _is_idle(endpoint: Endpoint, entry: _Entry[Pool], since: float) -> bool:
    if endpoint.target.weight and entry.used_at > since:
        return False
    attempts = endpoint.in_flight.copy()  # those of all adapters and balancers
    return not any(isinstance(each, HttpAttempt) and each.pool is entry.pool for each in attempts)
