"""Timeouts: one that tolerates a stalled event loop, and one that raises no error."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable
from contextlib import asynccontextmanager, suppress

LATE = 0.05
GRACE = 0.5


@asynccontextmanager
async def stall_tolerant_timeout(seconds: float | None) -> AsyncIterator[asyncio.Timeout | None]:
    """Like `asyncio.timeout`, but tolerates a stalled event loop.

    Responses that arrived during a stall are still unread when the loop resumes. So if the deadline
    passed more than `LATE` seconds ago, it is extended by `GRACE` seconds to read them.
    """
    if seconds is None:
        yield None
        return
    loop = asyncio.get_running_loop()
    deadline = loop.time() + max(seconds, 0.0)

    def expire() -> None:
        now = loop.time()
        limit.reschedule(now + GRACE if now - deadline > LATE else now)

    # One timer decides: uvloop rounds to milliseconds, so two could fire in either order.
    async with asyncio.timeout(None) as limit:
        timer = loop.call_at(deadline, expire)
        try:
            yield limit
        finally:
            timer.cancel()


async def wait_at_most(
    seconds: float | None, work: Awaitable[object], *, stall_tolerant: bool = False
) -> None:
    """Awaits `work`, and cancels it without an error after `seconds`."""
    with suppress(TimeoutError):
        async with (stall_tolerant_timeout if stall_tolerant else asyncio.timeout)(seconds):
            await work
