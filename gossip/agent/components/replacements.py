"""Finds out whether the crashed workers of this machine were replaced, even if nobody looks.

An agent that stops before an app does would otherwise keep a crash that has long been made good,
and call that app down at its next start.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from math import inf

from gossip._admin.agent_pool import AgentPool
from gossip._admin.roster import find_workers, unsettled
from gossip._io.tasks import in_background
from gossip.agent.component import Component
from gossip.errors import ClosedError

PAUSE_SECONDS = 5.0
"""The shortest time between two looks. The pauses double with the age of the last crash."""


class ReplacementsComponent(Component):
    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        async with in_background(self._follow()):
            yield

    async def _follow(self) -> None:
        pool, looked_at = AgentPool(self.context), -inf
        with suppress(ClosedError):
            while True:
                await asyncio.sleep(PAUSE_SECONDS)
                host, now = self.context.node.address.host, time.monotonic()
                times = [each.at for each in unsettled(pool.log) if each.address.host == host]
                if times and now - looked_at > looked_at - times[-1]:
                    looked_at = now
                    await find_workers(pool, [])
