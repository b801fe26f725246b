"""Decides when the result of a check is replicated.

A new status is replicated at once. Many outputs differ each time, if only by a time stamp, and each
write wakes the watchers of the whole pool. So a new output alone has to wait.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable
from dataclasses import dataclass
from math import inf

from gossip.catalog.records import Check, Health

OUTPUT_SECONDS = 300.0
"""The new output of a passing check is replicated with the first result that comes this long after
the last write."""

FAILING_OUTPUT_SECONDS = 1.0
"""The output of any other check is the reason that an operator looks for, so it waits only this
long at first. The wait doubles with each write, up to `OUTPUT_SECONDS`."""


@dataclass(slots=True)
class _Pace:
    written_at: float = -inf
    wait: float = FAILING_OUTPUT_SECONDS
    is_unwritten: bool = False
    timer: asyncio.TimerHandle | None = None


class OutputPacer:
    """Calls `write` with the id of a check whose latest result is to be replicated."""

    def __init__(self, write: Callable[[str], None]) -> None:
        self._write = write
        self._paces: defaultdict[str, _Pace] = defaultdict(_Pace)

    def on_result(self, before: Check, check: Check) -> None:
        if check.status != before.status:
            self.forget(check.id)
        pace, loop = self._paces[check.id], asyncio.get_running_loop()
        pace.is_unwritten |= check != before
        if not pace.is_unwritten or pace.timer is not None:
            return
        is_passing = check.status is Health.PASSING
        due = pace.written_at + (OUTPUT_SECONDS if is_passing else pace.wait)
        if loop.time() >= due:
            self._flush(check.id)
        elif not is_passing:
            pace.timer = loop.call_at(due, self._flush, check.id)

    def _flush(self, id: str) -> None:
        pace, now = self._paces[id], asyncio.get_running_loop().time()
        was_quiet = now > pace.written_at + 2 * OUTPUT_SECONDS
        wait = FAILING_OUTPUT_SECONDS if was_quiet else min(2 * pace.wait, OUTPUT_SECONDS)
        self._paces[id] = _Pace(now, wait)
        self._write(id)

    def forget(self, id: str) -> None:
        if (pace := self._paces.pop(id, None)) and pace.timer is not None:
            pace.timer.cancel()
