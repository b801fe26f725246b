"""Each cell of the table "What survives" in docs/production.md is what happens in virtual time."""

import asyncio
import itertools
import math
from collections import Counter
from typing import Any

import pytest

import gossip.sim
from tests.app.pool import Pool, on
from tests.support.manual import ROOT

KEYS = [f"key{number}" for number in range(30)]
LIMIT = 3
FAULTS = ["deploy", "one worker crashes", "all stop", "all crash", "partition"]


def documented(fault, store):
    """The column of a fault, by the name of each row."""
    lines = (ROOT / "docs/production.md").read_text().splitlines()
    table = itertools.dropwhile(lambda line: not line.startswith("| what | store |"), lines)
    head, _, *rows = (
        [cell.strip() for cell in line.split("|")[1:-1]]
        for line in itertools.takewhile(bool, table)
    )
    assert head[2:] == FAULTS
    cells, name = {}, ""
    for row in rows:
        name = row[0][1:].partition("]")[0] or name
        if row[1] in (store, "either"):
            cells[name] = row[head.index(fault)].partition(", ")[0]  # without its caveat
    return cells


class Site:
    def __init__(self, world, store):
        self.world, self.store, self.pool = world, store, Pool(world, self.declare)
        self.calls, self.admitted, self.slots, self.price = 0, Counter(), [], 1
        self.polling, self.canceled_at, self.gaps = set(), {}, []

    @property
    def workers(self):
        return [worker for _, worker in sorted(self.pool.workers.items())]

    def declare(self, app, worker):
        worker.settings = {"state": True, "store": self.store}
        worker.limit = app.limit("logins", LIMIT, per=3600)
        worker.online = app.presence("online")
        counts = gossip.Entries[Any, Any]()

        @app.function(handover=counts)
        async def count(key: str, more: int) -> int:
            counts[key] = counts.get(key, 0) + more
            return counts[key]

        @app.cache(ttl=3600)
        async def prices(item: str) -> int:
            return self.price

        @app.every(1)
        async def report(slot):
            self.slots.append(round(slot.timestamp()))

        @app.task(keys=KEYS)
        async def poll(key: str) -> None:
            now = asyncio.get_running_loop().time
            self.gaps.append(now() - self.canceled_at.pop(key, -math.inf))
            self.polling.add((worker.name, key))
            try:
                await asyncio.Event().wait()
            except asyncio.CancelledError:
                self.polling.remove((worker.name, key))
                self.canceled_at[key] = now()
                raise

        async def be_online():
            with worker.online.track("room", worker.name):
                while not worker.stopping:
                    await asyncio.sleep(0.1)

        worker.count, worker.prices, worker.work = count, prices, be_online

    async def use(self, worker, takes):
        self.calls += 1
        for key in KEYS:
            await worker.count.at_owner(key, 1)
        await self.take(worker, takes)
        worker.node.state.shared["flag"] = b"%d" % self.calls

    async def take(self, worker, times):
        for key in KEYS * times:
            self.admitted[key] += bool(await worker.limit.take(key))

    async def cause(self, fault):
        pool, old = self.pool, self.workers
        self.gaps.clear()
        if fault == "deploy":
            for worker in old:
                await pool.add()
                await pool.stop(worker)
        elif fault == "one worker crashes":
            pool.kill(old[0])
        elif fault == "partition":
            self.world.partition([old[0].host], [each.host for each in old[1:]])
            await asyncio.sleep(40)
            for worker in old[:2]:
                await on(worker, self.use(worker, LIMIT))
                await asyncio.sleep(1)
        else:
            if fault == "all stop":
                await pool.stop(*old)
            for worker in self.workers:
                pool.kill(worker)
            await asyncio.sleep(5)
            await pool.add(3, seeds=["w3"])
        await asyncio.sleep(10)

    async def cached_values(self):
        writer, reader = self.workers[0], self.workers[-1]
        self.price += 1
        await on(writer, writer.prices.drop("tea"))
        assert await on(writer, writer.prices.get("tea")) == self.price
        is_fresh = await on(reader, reader.prices.get("tea")) == self.price
        return "fresh" if is_fresh else "stale on the other side"

    def presence(self):
        names = [each.name for each in self.workers]
        listed = [sorted(each.online.who("room")) for each in self.workers]
        if listed == [names[:1], names[1:], names[1:]]:
            return "each side's own"
        return "complete" if listed == [sorted(names)] * len(names) else listed

    def tasks(self):
        """A task has moved if it started within a second of its clean-up in the former owner."""
        names = {each.name for each in self.workers}
        copies = Counter(key for name, key in self.polling if name in names)
        if copies == Counter(KEYS * 2):
            return "run on each side"
        assert copies == Counter(KEYS)
        return "moved" if max(self.gaps) < 1 else "restarted"

    async def entries(self, worker):
        counts = {await worker.count.at_owner(key, 0) for key in KEYS}
        return "kept" if counts == {self.calls} else "lost" if counts == {0} else "partly lost"

    async def counts(self, worker):
        await self.take(worker, LIMIT)
        [admitted] = {*self.admitted.values()}
        return {LIMIT: "kept", LIMIT + 1: "lost", 2 * LIMIT - 1: "spent on each side"}[admitted]

    def runs(self):
        if len({*self.slots}) < len(self.slots):
            return "run on each side"
        return "run once" if max(self.slots) - min(self.slots) < len(self.slots) else "skipped"

    def records(self):
        [flag] = {each.node.state.shared.get("flag") for each in self.workers}
        return {None: "lost", b"1": "kept", b"3": "the later write wins"}[flag]


@pytest.mark.slow
@pytest.mark.parametrize("store", ["no", "yes"])
@pytest.mark.parametrize("fault", FAULTS)
@gossip.sim.test(seeds=1)
async def test_each_feature_keeps_what_the_table_says(world, fault, store):
    site = Site(world, "postgresql://db/site" if store == "yes" else None)
    first, *_ = await site.pool.add(3)
    await asyncio.sleep(2)
    await on(first, site.use(first, 1))
    await asyncio.gather(*(on(each, each.prices.get("tea")) for each in site.workers))
    await asyncio.sleep(2)

    await site.cause(fault)
    reader = site.workers[-1]
    await on(reader, reader.prices.get("tea"))
    seen = {"cached values": await site.cached_values(), "presence": site.presence()}
    seen["tasks"] = site.tasks()
    if fault == "partition":
        world.heal()
        await asyncio.sleep(60)
    assert documented(fault, store) == seen | {
        "entries of functions": await on(reader, site.entries(reader)),
        "counts of limits": await on(reader, site.counts(reader)),
        "slots of jobs": site.runs(),
        "shared records": site.records(),
    }
