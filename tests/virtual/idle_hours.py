"""Lets many virtual hours pass quickly."""

import asyncio
from unittest.mock import patch

from gossip._runtime.drivers.loop_lag import LoopLagMonitor

HOUR = 3600
_SHORTEST_PERIOD = 0.2
_AWAKE_SECONDS = 30


async def idle_for(seconds, period=120):
    """Sleeps while the programs of a world have nothing to do.

    Periodic timers are most of the cost of such hours, so they fire only once in `period`. The
    protocol core keeps its own times. Before this returns, all timers run as usual again.
    """
    loop = asyncio.get_running_loop()
    call_at, wakes_at = loop.call_at, loop.time() + seconds - _AWAKE_SECONDS

    def stretched(when, *arguments, **options):
        if when >= loop.time() + _SHORTEST_PERIOD:
            when = max(when, min(loop.time() + period, wakes_at))
        return call_at(when, *arguments, **options)

    with (
        patch.object(loop, "call_at", stretched),
        patch.object(LoopLagMonitor, "_overdue", lambda _: 0.0),  # or nodes would report stalls
    ):
        await asyncio.sleep(seconds)
