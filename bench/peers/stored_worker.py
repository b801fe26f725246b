"""A worker of README's counter on uvloop, which makes calls when its standard input says so.

Its argument is a JSON object: for each pool the settings of its node, and for "redis" a port. It
prints the ports of its nodes, and then answers each line of [pool, clients, calls of each]. A node
without a store only calls. The line ["memory"] asks for its allocated bytes.
"""

from __future__ import annotations

import asyncio
import json
import logging
import random
import sys
import time
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from typing import Any

import redis.asyncio
import uvloop

import gossip
from bench.support import memory

PAGES = 200
Call = Callable[[str], Awaitable[int]]


def counter() -> tuple[gossip.App, Call, dict[str, int]]:
    app = gossip.App("site")
    views = gossip.Entries[str, int]()

    @app.function(handover=views)
    async def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    return app, count.at_owner, views.local


async def main(pools: dict[str, Any]) -> None:
    calls: dict[str, Call] = {}
    dicts, ports, first_call = {}, {}, {}
    async with AsyncExitStack() as stack:
        if port := pools.pop("redis", None):
            client = redis.asyncio.Redis(host="127.0.0.1", port=port)
            calls["redis"] = (await stack.enter_async_context(client)).incr
        for name, settings in pools.items():
            node = gossip.Node(bind="127.0.0.1:0", label=name, **settings)
            await stack.enter_async_context(node)
            app, calls[name], dicts[name] = counter()
            began, processor = time.perf_counter(), time.process_time()
            await stack.enter_async_context(app.run(node, serve="store" in settings))
            count = await calls[name]("page0")
            first_call[name] = count, time.perf_counter() - began, time.process_time() - processor
            ports[name] = node.address.port
        print(json.dumps({"port": ports}), flush=True)

        async def client_of(call: Call, number: int) -> None:
            for _ in range(number):
                await call(f"page{random.randrange(PAGES)}")

        while line := await asyncio.to_thread(sys.stdin.readline):
            order = line.strip() and json.loads(line)
            if order == ["memory"]:
                print(json.dumps({"bytes": memory.in_use()}), flush=True)
                continue
            if order:
                name, clients, number = order
                await asyncio.gather(*(client_of(calls[name], number) for _ in range(clients)))
            entries = {name: len(each) for name, each in dicts.items()}
            print(json.dumps({"entries": entries, "first_call": first_call}), flush=True)


if __name__ == "__main__":
    logging.getLogger("gossip").setLevel(logging.ERROR)
    uvloop.run(main(json.loads(sys.argv[1])))
