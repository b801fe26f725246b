"""How many round trips the operations of an app need, in virtual time.

    python -m bench.reports.round_trips --write

Three workers without an encryption key run with round trips of 30 ms, and again with 60 ms. An
operation's count is the difference of its two median times, over 30 ms. So the count leaves out
fixed waits and the store's own latency.
"""

from __future__ import annotations

import argparse
import asyncio
from collections import defaultdict
from collections.abc import Awaitable
from functools import partial
from statistics import median
from typing import Any

import gossip
import gossip.sim
from bench.support import manual
from tests.app.pool import Pool, on

RTT = 0.03
SAMPLES = 21
BUSY_RATE = 1000
OPERATIONS = {
    "call": "a call",
    "stored_call": "a stored call whose entry is loaded",
    "take": "a take of a rate limit",
    "busy_take": "the same, with 1,000 takes a second of one key in one worker",
    "drop": "a cache's `drop`",
    "start": "a worker's start",
    "stop": "a worker's stop",
}


def declare(app: gossip.App, worker: Any) -> None:
    views = gossip.Entries[int, int]()

    @app.function()
    async def greet() -> None:
        pass

    @app.function(handover=views)
    async def count(page: int) -> None:
        views[page] = views.get(page, 0) + 1

    @app.cache(ttl=60)
    async def price(item: int) -> int:
        return item

    worker.settings = {"store": "site"}
    worker.views = views.local
    worker.greet = greet
    worker.count = count
    worker.price = price
    worker.limit = app.limit("api", 10 * BUSY_RATE, per=1)


async def median_times(rtt: float, world: gossip.sim.World) -> dict[str, float]:
    times = defaultdict(list)

    async def timed(operation: str, work: Awaitable[Any], delay: float = 0) -> Any:
        await asyncio.sleep(delay)
        began = world.now
        result = await work
        times[operation].append(world.now - began)
        return result

    async def use(worker: Any) -> None:
        for key in range(SAMPLES):
            await timed("call", worker.greet.at("w1"))
            await worker.count.at_owner(key)
            if key not in worker.views:
                await timed("stored_call", worker.count.at_owner(key))
            assert await timed("take", worker.limit.take(key))
            await worker.price.get(key)
            await timed("drop", worker.price.drop(key))
        delays = (number / BUSY_RATE for number in range(3 * BUSY_RATE))
        takes = (timed("busy_take", worker.limit.take(), delay) for delay in delays)
        assert all(await asyncio.gather(*takes))

    world.network(delay=(rtt / 2, rtt / 2))
    pool = Pool(world, declare)
    first, *_ = await pool.add(3)
    await asyncio.sleep(5)
    await on(first, use(first))
    for _ in range(3):
        [newcomer] = await timed("start", pool.add(), delay=5)
        await timed("stop", pool.stop(newcomer), delay=5)
    return {operation: median(each) for operation, each in times.items()}


def measure() -> dict[str, tuple[float, float]]:
    """Returns each operation's round trips, and its seconds at `RTT`."""
    near, far = (gossip.sim.World(1).play(partial(median_times, rtt)) for rtt in (RTT, 2 * RTT))
    return {name: ((far[name] - near[name]) / RTT, near[name]) for name in OPERATIONS}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="put the table into the manual")
    given = parser.parse_args()
    lines = ["| operation | round trips | ms, with a round trip of 30 ms |", "|---|---|---|"]
    for name, (count, seconds) in measure().items():
        lines.append(f"| {OPERATIONS[name]} | {count:.2g} | {1000 * seconds:.0f} |")
    print(text := "\n".join(lines))
    if given.write:
        manual.write("performance.md", "round trips", text)


if __name__ == "__main__":
    main()
