"""Prints what a worker costs at rest, for each number of idle Channels consumers, as JSON."""

from __future__ import annotations

import asyncio
import gc
import json
import logging
import sys
import time
from typing import Any
from unittest import mock

from channels.generic.websocket import AsyncWebsocketConsumer
from channels.layers import get_channel_layer
from django.conf import settings

from gossip.contrib._channel_router import EXPIRE_SECONDS

LAYER = {"BACKEND": "gossip.contrib.channels.GossipChannelLayer", "CONFIG": {"bind": "127.0.0.1:0"}}


class Visitor(AsyncWebsocketConsumer):
    groups = ("news",)

    async def news(self, event: dict[str, str]) -> None:
        await self.send(event["text"])


async def at_rest() -> dict[str, float]:
    """The share of a core, and this loop's timers a second, over one period of the layer."""
    loop = asyncio.get_running_loop()
    call_at, timers = loop.call_at, 0

    def counted(*args: Any, **options: Any) -> asyncio.TimerHandle:
        nonlocal timers
        timers += 1
        return call_at(*args, **options)

    await get_channel_layer().new_channel()  # returns after the consumers' earlier calls
    gc.collect()
    await asyncio.sleep(1)
    with mock.patch.object(loop, "call_at", counted):
        used, began = time.process_time(), loop.time()
        await asyncio.sleep(EXPIRE_SECONDS)
        seconds = loop.time() - began
        return {"share": (time.process_time() - used) / seconds, "timers": timers / seconds}


async def main(counts: list[int]) -> None:
    sent: asyncio.Queue[dict[str, str]] = asyncio.Queue()
    tasks: list[asyncio.Task[None]] = []
    costs = {}
    for count in counts:
        more = range(count - len(tasks))
        for _ in more:
            incoming: asyncio.Queue[dict[str, str]] = asyncio.Queue()
            incoming.put_nowait({"type": "websocket.connect"})
            tasks.append(asyncio.create_task(Visitor()({}, incoming.get, sent.put)))
        for _ in more:
            assert (await sent.get())["type"] == "websocket.accept"
        costs[count] = await at_rest()
        if costs[count]["timers"] > 100:  # up to 0.8.0, more consumers would saturate the loop
            break
    await get_channel_layer().group_send("news", {"type": "news", "text": "hello"})
    for _ in tasks:
        assert (await sent.get())["text"] == "hello"
    print(json.dumps(costs))


if __name__ == "__main__":
    logging.getLogger("gossip").setLevel(logging.ERROR)  # so many connects make the loop late
    settings.configure(CHANNEL_LAYERS={"default": LAYER})
    asyncio.run(main([*map(int, sys.argv[1:])]))
