"""Prints the microseconds of processor time in which one entry of a dict moves, on both sides.

A second worker starts and the first one stops, so each entry moves once.
"""

from __future__ import annotations

import asyncio
import logging
import time
from contextlib import AsyncExitStack

import gossip

ENTRIES = 100_000


async def start(stack: AsyncExitStack, node: gossip.Node) -> dict[str, int]:
    app = gossip.App("site")
    views = gossip.Entries[str, int]()

    @app.function(handover=views)
    async def count(page: str) -> int:
        return views[page]

    await stack.enter_async_context(app.run(node))
    return views.local


async def seconds_of_handover(entries: int) -> float:
    settings = {"bind": "127.0.0.1:0", "key": bytes(range(32)), "drain_timeout": 120}
    async with (
        gossip.Node("old", **settings) as first,
        gossip.Node("new", seeds=[str(first.address)], **settings) as second,
        AsyncExitStack() as old,
        AsyncExitStack() as new,
    ):
        expected = {f"/views/{number}": number for number in range(entries)}
        (await start(old, first)).update(expected)
        began = time.process_time()
        views = await start(new, second)
        await old.aclose()
        seconds = time.process_time() - began
        assert views == expected
        views.clear()  # or the last worker would wait for a successor
    return seconds


if __name__ == "__main__":
    logging.getLogger("gossip").setLevel(logging.ERROR)
    asyncio.run(seconds_of_handover(1))  # completes the imports
    print(asyncio.run(seconds_of_handover(ENTRIES)) / ENTRIES * 1e6)
