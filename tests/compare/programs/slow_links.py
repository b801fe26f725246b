"""Heavy traffic between workers that are 30 ms apart, on links of 20 Mbit/s."""

import asyncio
import random
from bisect import bisect_left
from collections import Counter
from functools import partial

import gossip
from tests.app.pool import Pool, on
from tests.compare.programs import aging
from tests.compare.programs.trouble import Trouble

BANDWIDTH = 20e6
LIMIT = 200
VALUE = bytes(100_000)
ENTRIES = 300


def slow_links(world):
    world.network(delay=(0.014, 0.016))
    world.network(bandwidth=BANDWIDTH)


async def repeat(action, rate, until):
    """Starts `rate` actions a second, however long they take."""
    async with asyncio.TaskGroup() as tasks:
        while not until():
            tasks.create_task(action())
            await asyncio.sleep(random.uniform(0.5, 1.5) / rate)


async def hot_limit(rate, world):
    admitted = []
    results = []

    def declare(app, worker):
        worker.limit = app.limit("api", LIMIT, per=1)

    async def take(worker):
        began = world.now
        results.append(result := await worker.limit.take())
        if result:
            admitted.append((began, world.now))

    slow_links(world)
    workers = await Pool(world, declare).add(3)
    await asyncio.sleep(3)
    end = world.now + 5
    load = partial(repeat, rate=rate / 3, until=lambda: world.now > end)
    await asyncio.gather(*(on(each, load(partial(take, each))) for each in workers))
    admitted.sort()
    most = max(
        sum(ended < began + 1 for _, ended in admitted[at : bisect_left(admitted, (began + 1,))])
        for at, (began, _) in enumerate(admitted)
    )
    return {
        "failed takes": sum(not (each.sure if rate > LIMIT else each) for each in results),
        "takes beyond the limit": max(0, most - LIMIT),
    }


async def deploy(traffic, pause, world):
    """Replaces two of three workers, which have 30 MB of entries. Each worker sends small calls
    to the others, and `traffic` takes 40 % of its link. The worker that stays is the listener."""
    counts = Counter()
    has_ended = asyncio.Event()

    def declare(app, worker):
        entries = gossip.Entries[int, bytes]()
        worker.entries = entries.local
        worker.settings = {"topics": True}

        @app.function(handover=entries)
        async def create(key: int) -> None:
            entries[key] = VALUE

        @app.function()
        async def upload(data: bytes) -> None:
            pass

        worker.create = create
        worker.upload = upload

    async def call(worker, data):
        try:
            await worker.upload.at(random.choice(sorted({*pool.workers} - {worker.name})), data)
        except gossip.GossipError:
            counts["failed large calls" if data else "failed small calls"] += 1

    async def publish(worker):
        worker.node.topic("news").publish(VALUE)
        counts["lost messages"] += 1

    async def listen(worker):
        async with worker.node.topic("news") as news:
            async for _ in news:
                counts["lost messages"] -= 1

    def start_load(worker):
        def until():
            return worker.stopping or has_ended.is_set()

        on(worker, repeat(partial(call, worker, b""), 4, until))
        if "large calls" in traffic:
            on(worker, repeat(partial(call, worker, VALUE), 10, until))
        if "a busy topic" in traffic and worker is not listener:
            on(worker, repeat(partial(publish, worker), 10, until))

    slow_links(world)
    pool = Pool(world, declare)
    listener, *replaced = await pool.add(3)
    on(listener, listen(listener))
    await asyncio.sleep(3)
    await asyncio.gather(*(on(listener, listener.create.at_owner(n)) for n in range(ENTRIES)))
    for worker in listener, *replaced:
        start_load(worker)
    for worker in replaced:
        start_load(*await pool.add())
        await asyncio.sleep(pause)
        await pool.stop(worker)
    has_ended.set()
    await asyncio.sleep(40)
    kept = {key for worker in pool.workers.values() for key in worker.entries}
    measures = "failed small calls", "failed large calls", "lost messages"
    return {"lost entries": ENTRIES - len(kept), **{name: counts[name] for name in measures}}


def trouble(name, story, *arguments):
    play = partial(aging.play, partial(story, *arguments))
    return Trouble(f"slow links: {name}", play, ages=False)


TROUBLES = [
    trouble("takes below a limit", hot_limit, 0.8 * LIMIT),
    trouble("takes above a limit", hot_limit, 2 * LIMIT),
    *(
        trouble(f"{pace} beside {' and '.join(traffic) or 'small calls'}", deploy, traffic, pause)
        for pace, pause in (("a deploy", 15), ("a quick deploy", 1))
        for traffic in ([], ["large calls"], ["a busy topic"], ["large calls", "a busy topic"])
    ),
]
