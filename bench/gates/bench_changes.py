"""What a lookup costs after a change in a large pool, compared with a dictionary lookup."""

from __future__ import annotations

import asyncio
import gc
import timeit
from collections.abc import Callable
from itertools import count
from time import thread_time
from typing import Any

import gossip
from bench.support import invented_pool
from bench.support.figures import Figures
from gossip._runtime.handles.member_lists import MemberLists
from gossip.catalog import Services

MEMBERS, INSTANCES, ROUNDS = 10_000, 1000, 15


async def after(change: Callable[[], object], look: Callable[[], object], node: Any) -> float:
    """Seconds for the first lookup after the node has handled a change, in the best round."""
    taken = []
    for _ in range(ROUNDS):
        look()
        change()
        await invented_pool.settle(node)
        taken.append(timeit.timeit(look, number=1))
    return min(taken)


async def longest_turn_of_first_find(node: gossip.Node) -> float:
    async def first_find() -> None:
        async with Services(node) as services:
            assert len(services.find("service-7", passing=True)) == 20

    gc.collect()
    task, longest = asyncio.create_task(first_find()), 0.0
    while not task.done():
        begun = thread_time()
        await asyncio.sleep(0)
        longest = max(longest, thread_time() - begun)
    await task
    return longest


def first(look: Callable[[], object]) -> float:
    """Seconds of processor time for one call. Freeing its result does not count."""
    gc.collect()
    begun = thread_time()
    _found = look()
    return thread_time() - begun


def new_ring(node: gossip.Node) -> object:
    ring = gossip.Ring(node, role="web")
    return ring, ring.owner("user:42")


async def first_pick(node: gossip.Node) -> float:
    async with Services(node) as services:
        return first(lambda: services.pick("web"))


async def costs() -> dict[str, float]:
    async with invented_pool.node(MEMBERS) as node, Services(node) as services:
        numbers, ring = count(2), gossip.Ring(node, where={})

        def update() -> None:
            invented_pool.announce(node, 1, incarnation=next(numbers))

        def write() -> None:
            node.state["unrelated"] = b"%d" % next(numbers)

        seconds = {
            "changed_alive": await after(update, lambda: node.alive(role="web"), node),
            "changed_owner": await after(update, lambda: ring.owner("user:42"), node),
        }
        for number in range(INSTANCES):
            await services.register(f"service-{number % 50}", id=str(number))
        seconds["first_find"] = min([await longest_turn_of_first_find(node) for _ in range(3)])
        for number in range(INSTANCES):
            await services.register("web", id=str(number))
        seconds["changed_pick"] = await after(write, lambda: services.pick("web"), node)
        seconds["first_pick"] = min([await first_pick(node) for _ in range(3)])
        layer = node._require_open().layer
        seconds["first_alive"] = min(first(lambda: MemberLists(layer).alive({})) for _ in range(5))
        seconds["first_owner"] = min(first(lambda: new_ring(node)) for _ in range(5))
    known = {"a": node}
    unit = min(timeit.repeat(lambda: known.get("a"), number=1000, repeat=20)) / 1000
    return {name: taken / unit for name, taken in seconds.items()}


def test_a_change_costs_little_in_a_large_pool(benchmark: Any, figures: Figures) -> None:
    for name, ratio in benchmark.pedantic(lambda: asyncio.run(costs()), rounds=1).items():
        figures.put(name, ratio)
