"""One piece of work that a task does in slices, and that any caller can finish at once."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import suppress

from gossip._io.slices import Pace
from gossip._io.tasks import spawn
from gossip.errors import StateError


class SlicedWork:
    """Only the loop's thread may use it.

    Args:
        steps: does the work, and yields wherever it may pause.
        tasks: holds the task while it runs. Its owner cancels that.
    """

    def __init__(self, steps: Iterator[None], tasks: list[asyncio.Task[None]]) -> None:
        self._steps = steps
        self._tasks = tasks
        self._task: asyncio.Task[None] | None = None
        self.is_done = False

    def step(self) -> bool:
        """Returns whether work is left."""
        try:
            next(self._steps)
        except StopIteration:
            self.is_done = True
        return not self.is_done

    def finish(self) -> None:
        while self.step():
            pass

    def advance(self, steps: int) -> None:
        while steps and self.step():
            steps -= 1

    def start(self) -> None:
        """Leaves the rest to a task, which outlives a cancelled caller."""
        if self._task is None and not self.is_done:
            self._task = spawn(self._run())
            self._tasks.append(self._task)
            self._task.add_done_callback(self._forget)

    def _forget(self, task: asyncio.Task[None]) -> None:
        self._tasks.remove(task)
        self._task = None

    async def wait(self) -> None:
        """Returns when the work has ended, was cancelled, or has found its node closed. Work that
        fits into one slice needs no task."""
        if self._task is None:
            pace = Pace()
            while self.step() and not pace.is_over():
                pass
            self.start()
        if (task := self._task) is not None and not self.is_done:
            await asyncio.wait([task])
            if not task.cancelled():
                task.result()

    async def _run(self) -> None:
        pace = Pace()
        with suppress(StateError):
            while self.step():
                if pace.is_over():
                    await pace.next_turn()
