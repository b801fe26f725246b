"""Delays the tasks of a member whose seeds have not answered.

Such a member owns all keys, although a pool that it has not reached may run their tasks. It may
also be the first member of a new pool, so the wait has an end.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from gossip._app import limits
from gossip._app.context import AppContext


class SeedWait:
    """`on_end` is called when the tasks may start, unless they never had to wait."""

    def __init__(self, app: AppContext, on_end: Callable[[], None]) -> None:
        self._app, self._on_end = app, on_end
        self._join = app.node._retry_join
        self._deadline = self._join.first_ended_at + limits.TASK_SEED_WAIT_SECONDS
        is_early = app.loop.time() < self._deadline
        self.is_waiting = app.serve and is_early and self._join.may_miss_pool()
        if self.is_waiting:
            app.spawn(self._wait())

    def seconds_left(self) -> float:
        return max(0.0, self._deadline - self._app.loop.time()) if self.is_waiting else 0.0

    def end_within(self, seconds: float) -> None:
        self._deadline = min(self._deadline, self._app.loop.time() + seconds)
        self._app.notify()

    async def _wait(self) -> None:
        dialing = self._app.spawn(self._dial_seeds())
        while seconds := self.seconds_left():
            await self._app.until(self._app.changed.is_set, seconds)
        dialing.cancel()
        self.is_waiting = False
        self._on_end()

    async def _dial_seeds(self) -> None:
        """The node retries too, but its `retry_join` may be longer than the whole wait."""
        while self._join.may_miss_pool():
            await asyncio.sleep(limits.TASK_SEED_RETRY_SECONDS)
            await self._join.dial_seeds()
        # If another member has made the contact, gossip needs a moment to name the whole pool.
        self.end_within(limits.DISCOVER_SECONDS)
