"""Cancels tasks at their deadlines.

`asyncio.timeout` would create and cancel a timer for each call, although few calls time out. So all
tasks share one timer, which is set to the earliest deadline.
"""

from __future__ import annotations

import asyncio
import contextvars
from math import inf
from typing import Any


class Deadlines:
    """Use it only on one event loop."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._context = contextvars.copy_context()
        self._tasks: dict[asyncio.Task[Any], float] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._due = inf

    def add(self, task: asyncio.Task[Any], deadline: float) -> None:
        """Cancels the task at this time of the loop, unless `remove` is called before."""
        self._tasks[task] = deadline
        if deadline < self._due:
            self._arm(deadline)

    def remove(self, task: asyncio.Task[Any]) -> bool:
        """Returns whether the deadline has cancelled the task, and takes that request back."""
        if self._tasks.pop(task, None) is not None:
            return False
        task.uncancel()
        return True

    def expire_now(self, task: asyncio.Task[Any]) -> None:
        """Brings the deadline of a task forward, if it has one."""
        if self._tasks.pop(task, None) is not None:
            task.cancel()

    def close(self) -> None:
        self._arm(inf)

    def _arm(self, due: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._timer = None
        self._due = due
        if due < inf:
            self._timer = self._loop.call_at(due, self._expire, context=self._context)

    def _expire(self) -> None:
        now = max(self._loop.time(), self._due)
        for task in [task for task, deadline in self._tasks.items() if deadline <= now]:
            del self._tasks[task]
            task.cancel()
        # The pause bounds the time for these scans when thousands of calls expire one by one.
        pause = len(self._tasks) * _SCAN_SECONDS
        self._arm(max(min(self._tasks.values(), default=inf), now + pause))


_SCAN_SECONDS = 2e-6
