"""An index for something that has none, so that clients can wait for its change."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable


class Index:
    """Rises whenever a state is another one than at the last look."""

    def __init__(self, state: Callable[[], object]) -> None:
        self._state = state
        self._seen: object = None
        self._value = 0
        self._risen = asyncio.Event()

    def look(self) -> int:
        """The present index. If it has risen, those who wait are woken."""
        state = self._state()
        if state != self._seen or not self._value:
            # By the clock, so that the next run of the agent repeats no index of this one.
            self._value = max(self._value + 1, time.time_ns() // 10**6)
            self._risen.set()
            self._risen = asyncio.Event()
        self._seen = state
        return self._value

    async def changed(self, since: int) -> None:
        """Waits until a look finds another index."""
        while self.look() == since:
            await self._risen.wait()
