"""Runs the batches of a session off the event loop, one at a time."""

from __future__ import annotations

import asyncio
import time
from _queue import SimpleQueue  # gevent replaces the one in `queue`
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Any, Protocol, TypeAlias

from gossip._io import gevent_compat
from gossip._io.files import on_disk
from gossip._store import limits
from gossip._store.rows import StoreError
from gossip._store.session import Request, Session

Done: TypeAlias = Callable[[list[Any]], None]


class Runner(Protocol):
    """Used on the loop. No method blocks."""

    session: Session

    def submit(self, requests: Sequence[Request], done: Done) -> None:
        """Calls `done` on the loop, with the results of `Session.run`."""

    def interrupt(self) -> None:
        """Tries to end a batch that hangs."""

    async def sync(self) -> None:
        """Brings recent commits to the disk. Raises StoreError."""

    def close(self) -> asyncio.Future[None]:
        """Disconnects after the current batch."""


class ThreadRunner:
    """One thread, which lives as long as the store is open."""

    def __init__(self, session: Session) -> None:
        self.session = session
        self._loop = asyncio.get_running_loop()
        self._batches: SimpleQueue[tuple[Sequence[Request], Done] | None] = SimpleQueue()
        self._closed: asyncio.Future[None] = self._loop.create_future()
        gevent_compat.real_thread("gossip store", self._serve).start()

    def submit(self, requests: Sequence[Request], done: Done) -> None:
        self._batches.put((requests, done))

    def interrupt(self) -> None:
        if (engine := self.session.engine) is not None:
            engine.interrupt()

    async def sync(self) -> None:
        if (engine := self.session.engine) is not None and engine.needs_sync:
            await on_disk(self._loop, engine.sync)

    def close(self) -> asyncio.Future[None]:
        self._batches.put(None)
        return self._closed

    def _serve(self) -> None:
        while batch := self._batches.get():
            self._call_on_loop(batch[1], self.session.run(batch[0]))
            del batch  # it may hold large values
            if self.session.engine is None and self.session.id:
                time.sleep(limits.STORE_RECONNECT_SECONDS)
        try:
            with suppress(StoreError):
                if self.session.engine is not None:
                    self.session.engine.sync()
            self.session.close()
        finally:
            self._call_on_loop(self._closed.set_result, None)

    def _call_on_loop(self, call: Callable[[Any], None], argument: object) -> None:
        with suppress(RuntimeError):  # the loop has closed
            self._loop.call_soon_threadsafe(call, argument)
