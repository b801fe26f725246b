"""Measures the lag of the application's event loop with a periodic timer.

It does not depend on a node. A loop that is completely blocked can only be detected from another
thread (`worker.pyx`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from math import inf

from gossip._io import clock, limits


class LoopLagMonitor:
    """Fires every `interval` seconds between `start` and `stop`, and passes each firing's lag to
    `on_beat`. Another thread may ask for more beats; `asked_at` returns the time in ns of its
    waiting request."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, interval: float, on_beat: Callable[[float], object]
    ) -> None:
        self.asked_at: Callable[[], int | None] = lambda: None
        self._loop = loop
        self._interval = interval
        self._on_beat = on_beat
        self._timer: asyncio.TimerHandle | None = None
        self._due = 0.0
        # The maximum lag in the current and in the previous half of the window.
        self._latest = self._before = 0.0
        self._half_ends = 0.0

    def start(self) -> None:
        self._half_ends = clock.monotonic() + limits.LAG_WINDOW_SECONDS / 2
        self._schedule()

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def lag(self) -> float:
        """The maximum lag in seconds over a recent window, between half and all of
        LAG_WINDOW_SECONDS long. A timer that is overdue right now counts."""
        return max(self._latest, self._before, self._overdue())

    def _overdue(self) -> float:
        return max(0.0, clock.monotonic() - min(self._due, (self.asked_at() or inf) / 1e9))

    def _schedule(self) -> None:
        pause = self._interval if self._interval < 1 else clock.until_tick(self._interval)
        self._due = clock.monotonic() + pause
        self._timer = self._loop.call_later(pause, self.beat)

    def beat(self) -> None:
        self.stop()
        now, late = clock.monotonic(), self._overdue()
        if now >= self._half_ends:
            self._half_ends = now + limits.LAG_WINDOW_SECONDS / 2
            self._before, self._latest = self._latest, 0.0
        self._latest = max(self._latest, late)
        self._schedule()
        self._on_beat(late)
