"""Warns once if async tasks keep many database connections.

It closes none, because a task may rely on its session, as for an advisory lock.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from contextvars import Context, ContextVar
from typing import Any
from weakref import WeakKeyDictionary

from gossip._io.log_guard import guarded_logger

KEPT_SECONDS = 10.0
KEPT_CONNECTIONS = 10  # the threshold without a pool; with one, it is the pool's size
CHECK_SECONDS = 1.0

_log = guarded_logger("gossip")
_app_loop: ContextVar[asyncio.AbstractEventLoop | None] = ContextVar("gossip_loop", default=None)


class _Database:
    """The connections to one database that the tasks and calls of one event loop have opened."""

    def __init__(self, alias: str, threshold: int) -> None:
        self._alias = alias
        self._threshold = threshold
        self._opened_at: WeakKeyDictionary[Any, float] = WeakKeyDictionary()
        self._is_checking = False
        self._has_warned = False

    def add(self, connection: Any) -> None:
        self._opened_at[connection] = asyncio.get_running_loop().time()
        if not (self._is_checking or self._has_warned):
            self._check()

    def _check(self) -> None:
        loop = asyncio.get_running_loop()
        for closed in [each for each in self._opened_at if each.connection is None]:
            del self._opened_at[closed]
        kept = sum(loop.time() - at >= KEPT_SECONDS for at in self._opened_at.values())
        self._is_checking = kept < self._threshold <= len(self._opened_at)
        if self._is_checking:
            loop.call_later(CHECK_SECONDS, self._check)
        elif kept >= self._threshold:
            self._has_warned = True
            text = (
                "%d async tasks or calls have each kept a connection to the database %r for %g s, "
                "so requests may get none. Before a long wait, call "
                "`await sync_to_async(django.db.connections.close_all)()`"
            )
            _log.warning(text, kept, self._alias, KEPT_SECONDS)


_databases: WeakKeyDictionary[asyncio.AbstractEventLoop, dict[str, _Database]] = WeakKeyDictionary()


def watch_this_context() -> None:
    _app_loop.set(asyncio.get_running_loop())


def on_connection(connection: Any, **_: object) -> None:
    """Receives `connection_created`, in the thread of the query."""
    loop = _app_loop.get()
    if loop is not None and connection.vendor != "sqlite":
        threshold = getattr(getattr(connection, "pool", None), "max_size", KEPT_CONNECTIONS)
        with suppress(RuntimeError):  # the loop is closed, so its tasks have ended
            loop.call_soon_threadsafe(_add, connection, threshold, context=Context())


def _add(connection: Any, threshold: int) -> None:
    databases = _databases.setdefault(asyncio.get_running_loop(), {})
    if connection.alias not in databases:
        databases[connection.alias] = _Database(connection.alias, threshold)
    databases[connection.alias].add(connection)
