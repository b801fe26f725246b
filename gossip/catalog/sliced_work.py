"""Spreads one piece of work over turns of the event loop, however many callers wait for it."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress

from gossip._io import clock
from gossip._io.tasks import spawn
from gossip.errors import StateError

SLICE_SECONDS_MAX = 0.05
"""Without a limit, several pieces of work on one loop would lengthen each other's slices."""


class SlicedWork:
    """Runs the first step at once, and the others in a task that outlives a cancelled caller.

    Args:
        steps: does the work, and yields after each step but the last.

    Attributes:
        progress: the number of steps so far. Any thread may read it.
        task: None if one step was enough.
    """

    def __init__(self, steps: Iterator[None]) -> None:
        self._steps = steps
        self.progress = 0
        self.task = None if self._run_for(0.0) else spawn(self._run())

    async def wait(self) -> None:
        """Returns when the work has ended, was cancelled, or has found its node closed."""
        if self.task is not None and not self.task.done():
            await asyncio.wait([self.task])

    async def _run(self) -> None:
        """On a busy loop, one step in each turn would take seconds. So a slice lasts as long as the
        loop's other work did, in the shorter of the last two turns."""
        earlier = latest = 0.0
        with suppress(StateError):
            while not self._run_for(min(earlier, latest, SLICE_SECONDS_MAX)):
                paused_at = clock.monotonic()
                await asyncio.sleep(0)
                earlier, latest = latest, clock.monotonic() - paused_at

    def _run_for(self, seconds: float) -> bool:
        """Runs at least one step. Returns whether the work has ended."""
        ends_at = clock.monotonic() + seconds
        for _ in self._steps:
            self.progress += 1
            if clock.monotonic() >= ends_at:
                return False
        return True
