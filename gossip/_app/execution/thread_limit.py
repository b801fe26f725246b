"""Bounds the threads in which the loads of one cache run. Further loads wait for their turn.

A load may wait for another load of the same cache, so a fixed bound could deadlock. Three rules
prevent that:

* A load that another load of this cache has started does not wait for its turn.
* Other cycles, such as those through another member, cannot be seen. So the bound doubles if all
  threads wait in calls of gossip, and none has ended for `THREADS_STALL_SECONDS`. Threads that wait
  for anything else, such as a database, do not double it.
* A load that has run for half of its timeout passes its turn on, while fewer than
  `LOAD_THREADS_MAX` run. It may hang for good, or wait for this cache in a thread of its own.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import ContextVar

from gossip._app import limits
from gossip._app.execution.wrappers import inherited
from gossip.errors import TimeoutExpired


class Turn:
    """The turn of one load. `waits` is true while its thread waits in a call of gossip, and
    `counts` while it counts towards the bound."""

    waits = counts = False


turns: ContextVar[tuple[Turn, ...]] = inherited(ContextVar("turns of loads", default=()))
"""The turns of the loads that the current code runs in, innermost last."""


class ThreadLimit:
    """Use it only on the node's loop."""

    def __init__(self) -> None:
        self._free = asyncio.Semaphore(limits.LOAD_THREADS)
        self._running: set[Turn] = set()
        self._waiting = self._ended = self._added = 0
        self._timer: asyncio.TimerHandle | None = None

    @asynccontextmanager
    async def turn(self, timeout: float) -> AsyncIterator[None]:
        """Waits until the load may start its thread. Use it in the load's own task. Raises
        TimeoutExpired."""
        turn, outer = Turn(), turns.get()
        turn.counts = self._running.isdisjoint(outer)
        if turn.counts:
            await (self._wait(timeout) if self._free.locked() else self._free.acquire())
        self._running.add(turn)
        turns.set((*outer, turn))
        overdue = asyncio.get_running_loop().call_later(timeout / 2, self._on_overdue, turn)
        try:
            yield
        finally:
            overdue.cancel()
            self._running.remove(turn)
            self._ended += 1
            self._pass_on(turn)

    def _on_overdue(self, turn: Turn) -> None:
        uncounted = sum(not each.counts for each in self._running)
        if limits.LOAD_THREADS + uncounted < limits.LOAD_THREADS_MAX:
            self._pass_on(turn)

    def _pass_on(self, turn: Turn) -> None:
        if turn.counts and self._added and not self._waiting:
            self._added -= 1
        elif turn.counts:
            self._free.release()
        turn.counts = False

    async def _wait(self, timeout: float) -> None:
        self._waiting += 1
        if self._timer is None:
            self._watch(None)
        try:
            async with asyncio.timeout(timeout):
                await self._free.acquire()
        except TimeoutError:
            raise TimeoutExpired(
                f"a load did not begin within {timeout:g} s: {len(self._running)} others of its "
                "cache still run"
            ) from None
        finally:
            self._waiting -= 1
            if not self._waiting and self._timer is not None:
                self._timer.cancel()
                self._timer = None

    def _watch(self, ended_before: int | None) -> None:
        if ended_before == self._ended and all(turn.waits for turn in self._running):
            for _ in range(min(limits.LOAD_THREADS + self._added, self._waiting)):
                self._added += 1
                self._free.release()
        loop = asyncio.get_running_loop()
        self._timer = loop.call_later(limits.THREADS_STALL_SECONDS, self._watch, self._ended)
