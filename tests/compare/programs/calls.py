"""Calls without a fault: do they keep their order, and how long do they take?"""

import asyncio
from functools import partial

import gossip
from tests.compare.programs import aging
from tests.compare.programs.trouble import Trouble

CALLS = 95


async def start(world, declare, aged, store=""):
    """Starts two workers, and returns the function of the first."""
    functions = {}

    async def run_worker(name):
        app = gossip.App("site")
        functions[name] = declare(app)
        async with gossip.Node(name, seeds=["w0"], store=store) as node, app.run(node):
            await asyncio.Event().wait()

    for name in "w0", "w1":
        await world.run(run_worker, name)
    if aged:
        await aging.age(world, run_worker)
    await asyncio.sleep(5)
    return functions["w0"]


async def rush(aged, world):
    """Calls arrive twice as fast as they run, but none waits for over half of its timeout."""
    order, calls = [], []

    async def book(number: int) -> None:
        order.append(number)
        await asyncio.sleep(0.1)

    function = await start(world, lambda app: app.function(concurrency=1)(book), aged)
    for number in range(CALLS):
        calls.append(asyncio.create_task(function.at("w1", number)))
        await asyncio.sleep(0.05)
    errors = await asyncio.gather(*calls, return_exceptions=True)
    return {
        "failed writes": CALLS - errors.count(None),
        "overtaken calls": sum(number < max(order[: at + 1]) for at, number in enumerate(order)),
    }


async def stored_counts(aged, world):
    def declare(app):
        views = gossip.Entries[int, int]()

        @app.function(handover=views)
        async def count(page: int) -> None:
            views[page] = views.get(page, 0) + 1

        return count

    function = await start(world, declare, aged, store="site")
    for _ in range(2):  # the first round loads the entries
        await asyncio.sleep(2)
        began = world.now
        for page in range(CALLS):
            await function.at_owner(page)
    return {"time of a call, ms": 1000 * (world.now - began) / CALLS}


def play(story, seed, aged=False):
    return aging.play(partial(story, aged), seed)


TROUBLES = [
    Trouble("calls: a rush", partial(play, rush), short_aged=True),
    Trouble("calls: stored counts", partial(play, stored_counts), short_aged=True),
]
