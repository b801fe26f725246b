"""Runs a request for each of many members, without starting all in one turn of the loop."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable
from typing import TypeVar

from gossip._admin import limits
from gossip._io.slices import Pace, Sliced
from gossip._io.tasks import cancel_and_wait, spawn

T = TypeVar("T")
R = TypeVar("R")


async def gather_paced(request: Callable[[T], Awaitable[R]], items: Iterable[T]) -> list[R]:
    """Returns the results in the order of the items. Up to `REPORTS_MAX` requests run at a time."""
    places = asyncio.Semaphore(limits.REPORTS_MAX)

    async def run(item: T) -> R:
        try:
            return await request(item)
        finally:
            places.release()

    tasks, pace = [], Pace()
    try:
        for item in items:
            await places.acquire()
            pace.add_task()
            tasks.append(spawn(run(item)))
            if pace.is_over():
                await pace.next_turn()
        return [await each async for each in Sliced(tasks)]
    finally:
        await cancel_and_wait(*(each for each in tasks if not each.done()))
