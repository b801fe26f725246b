"""What idle WebSockets cost a worker, and what an idle connection keeps of a large message."""

from __future__ import annotations

import asyncio
import json
import os
import subprocess
import sys
from contextlib import AsyncExitStack
from typing import Any

import channels  # noqa: F401 (idle_consumers needs it)

import gossip
from bench.support import memory
from bench.support.figures import Figures

MEMBERS, MESSAGE_BYTES = 5, 3_000_000


def test_idle_websockets(benchmark: Any, figures: Figures, extra: dict[str, Any]) -> None:
    command = [sys.executable, "-P", "-m", "bench.peers.idle_consumers", "10", "1000", "10000"]
    costs = json.loads(benchmark.pedantic(subprocess.check_output, (command,), rounds=1))
    for count in costs.keys() - {"10"}:
        figures.put(f"idle_websockets_{count}", costs[count]["share"] / costs["10"]["share"])
    figures.put("idle_websockets_timers", max(each["timers"] for each in costs.values()))
    extra["idle_websockets_percent"] = {count: 100 * it["share"] for count, it in costs.items()}


async def kept_for_each_peer() -> float:
    async def load(data: bytes) -> int:
        return len(data)

    async def send_to_all(size: int) -> None:
        for function in functions:
            assert [*(await function.at_all(bytes(size))).values()] == [size] * MEMBERS

    functions, key = [], os.urandom(32)
    seeds: list[str] = []
    async with AsyncExitStack() as stack:
        for number in range(MEMBERS):
            app = gossip.App("models")
            functions.append(app.function(timeout=60)(load))
            node = gossip.Node(f"web-{number}", bind="127.0.0.1:0", seeds=seeds, key=key)
            await stack.enter_async_context(node)
            await stack.enter_async_context(app.run(node))
            seeds = [*seeds, str(node.address)]
        await send_to_all(0)
        before = memory.in_use()
        await send_to_all(MESSAGE_BYTES)
        await send_to_all(0)
        return (memory.in_use() - before) / (MEMBERS * (MEMBERS - 1))


def test_the_memory_after_a_large_message(benchmark: Any, figures: Figures) -> None:
    kept = benchmark.pedantic(lambda: asyncio.run(kept_for_each_peer()), rounds=1)
    figures.put("connection_memory", kept / MESSAGE_BYTES)
