"""Notices when this process was paused, as by SIGSTOP, so that its entries may be outdated."""

from __future__ import annotations

import asyncio

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.ownership.feature import Ownership
from gossip._io.clock import until_tick


class Pauses:
    def __init__(self, app: AppContext, ownership: Ownership) -> None:
        self._now, self._ownership = app.loop.time, ownership
        self._began = self._ended = 0.0

    def is_stale(self) -> bool:
        """Whether this member has just been paused until it was marked as failed. Another member
        that has an entry for one of its keys then has the one in use."""
        is_recent = self._now() < self._ended + limits.STALE_SECONDS
        return is_recent and 0 < self._began <= self._ownership.dropped_at

    async def watch(self) -> None:
        while True:
            before = self._now()
            await asyncio.sleep(until_tick(limits.PAUSE_SECONDS / 2))
            if self._now() > before + limits.PAUSE_SECONDS:
                self._began, self._ended = before, self._now()
