"""Bounds the threads in which the loads of one cache run. Further loads wait for their turn.

The bound is `LOAD_THREADS`. While loads wait, it grows as far as they need to end within their
timeout, up to `LOAD_THREADS_MAX`. It does not grow if the user has set it.

More threads help if loads are slow. If their database has stalled, more threads only use up its
connections. So the bound grows only on one of these signs:

* Loads still complete, but slowly, and the running loads are slow too.
* The cache is cold: no load has ended lately, so nothing says how long a load takes.
* The cache was cold a moment ago, and loads that began after the running ones have ended. So the
  database works, and the running loads are of a slower kind.
* A load has run for half of its timeout. It may hang for good, so it no longer counts against the
  bound.

A load may wait for another load of the same cache, which could deadlock. Two rules prevent that:

* A load that another load of this cache has started does not wait for its turn.
* Other cycles, such as those through another member, cannot be seen. So the bound doubles if all
  threads wait in calls of gossip, and none has ended for `THREADS_STALL_SECONDS`.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from contextvars import ContextVar
from itertools import count
from math import ceil

from gossip._app import limits
from gossip._app.execution.wrappers import inherited
from gossip.errors import TimeoutExpired


class Turn:
    """The turn of one load. `waits` is true while its thread waits in a call of gossip."""

    waits = False
    number = 0  # in the order in which the loads have begun


turns: ContextVar[tuple[Turn, ...]] = inherited(ContextVar("turns of loads", default=()))
"""The turns of the loads that the current code runs in, innermost last."""


class ThreadLimit:
    """Use it only on the node's loop.

    Args:
        timeout: of each load, from the begin of its wait.
        threads: a fixed bound.
    """

    def __init__(self, timeout: float, threads: int | None) -> None:
        self._loop, self._timeout, self._is_fixed = (
            asyncio.get_running_loop(),
            timeout,
            bool(threads),
        )
        self._free = asyncio.Semaphore(threads or limits.LOAD_THREADS)
        self._running: dict[Turn, float] = {}  # when each has begun, oldest first
        self._waiting: dict[Turn, float] = {}  # the deadline of each, earliest first
        self._added = 0
        self._durations: deque[float] = deque(maxlen=128)  # of the latest loads; empty if cold
        self._progress_at = 0.0
        self._cold_at = 0.0  # when a load last began in a cold cache
        self._numbers = count(1)
        self._latest_ended = 0  # the highest number of a turn that has ended
        self._timer: asyncio.TimerHandle | None = None

    @asynccontextmanager
    async def turn(self) -> AsyncIterator[None]:
        """Waits until the load may start its thread. Use it in the load's own task. Raises
        TimeoutExpired."""
        turn, outer = Turn(), turns.get()
        if not self._running and self._loop.time() > self._progress_at + self._timeout:
            self._durations.clear()
        if not self._durations:
            self._cold_at = self._loop.time()
        if counts := self._running.keys().isdisjoint(outer):
            await (self._wait(turn) if self._free.locked() else self._free.acquire())
        self._running[turn] = self._loop.time()
        turn.number = next(self._numbers)
        turns.set((*outer, turn))
        try:
            yield
        finally:
            self._progress_at = self._loop.time()
            self._durations.append(self._progress_at - self._running.pop(turn))
            self._latest_ended = max(self._latest_ended, turn.number)
            if counts and self._added and not self._waiting:
                self._added -= 1
            elif counts:
                self._free.release()

    async def _wait(self, turn: Turn) -> None:
        self._waiting[turn] = self._loop.time() + self._timeout
        if self._timer is None and not self._is_fixed:
            self._progress_at = self._loop.time()
            self._timer = self._loop.call_later(0, self._grow)
        try:
            async with asyncio.timeout(self._timeout):
                await self._free.acquire()
        except TimeoutError:
            raise TimeoutExpired(
                f"a load did not begin within {self._timeout:g} s: {len(self._running)} others of "
                "its cache still run"
            ) from None
        finally:
            del self._waiting[turn]
            if not self._waiting and self._timer is not None:
                self._timer.cancel()
                self._timer = None

    def _grow(self) -> None:
        now, bound = self._loop.time(), limits.LOAD_THREADS + self._added
        overdue = sum(now - began >= self._timeout / 2 for began in self._running.values())
        wanted = max(limits.LOAD_THREADS + overdue, self._threads_needed(now, bound))
        wanted = min(wanted, limits.LOAD_THREADS_MAX)
        is_stalled = now >= self._progress_at + limits.THREADS_STALL_SECONDS
        if is_stalled and all(turn.waits for turn in self._running):
            wanted, self._progress_at = max(wanted, 2 * bound), now
        for _ in range(min(wanted - bound, len(self._waiting))):
            self._added += 1
            self._free.release()
        pause = min(self._timeout / 20, limits.THREADS_STALL_SECONDS / 2)
        self._timer = self._loop.call_later(pause, self._grow)

    def _threads_needed(self, now: float, bound: int) -> int:
        """Returns how many threads are needed for all waiting loads to end in time."""
        began = [*self._running.values()] or [now]
        age = now - began[len(began) // 2]  # the median, so that a few that hang do not count
        is_late = age >= self._timeout * limits.COLD_LOAD_FRACTION
        needed_if_cold = bound + len(self._waiting) if is_late else 0
        if not self._durations:
            return needed_if_cold
        durations = sorted(self._durations, reverse=True)
        slow = durations[len(durations) // 32]  # the longest, apart from outliers
        if now - self._progress_at > 2 * slow:  # the loads have stalled, or are of a slower kind
            # A stall stops all loads at once. Slow loads were already old when the last one ended.
            were_slow = age >= now - self._progress_at + slow / 2
            return needed_if_cold if were_slow and self._runs_first_slow_loads(now) else 0
        # A past stall of the database leaves long durations, which would add needless threads.
        # So cap the estimate at twice the age of the running loads.
        slow = min(slow, 2 * age)
        usual = max(min(sum(durations) / len(durations), slow), 1e-6)
        needed = 0
        for position, deadline in enumerate(self._waiting.values(), 1):
            # How many loads one thread can complete before this load has to begin.
            rounds = ((deadline - now) * limits.WAIT_FRACTION - slow) // usual
            needed = max(needed, ceil(position / rounds) if rounds > 0 else bound + position)
        return needed

    def _runs_first_slow_loads(self, now: float) -> bool:
        """Whether the cache was cold lately, and a later load has overtaken most running loads."""
        overtaken = sum(turn.number < self._latest_ended for turn in self._running)
        return now < self._cold_at + self._timeout and overtaken > len(self._running) / 2
