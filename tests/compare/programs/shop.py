"""A small app with a cache, a limit, a job and entries, with and without a store.

Each worker serves about one request a second. A request that is killed with its worker does not
count as failed. A fault hits the last workers together, as if they shared a machine; but a world
gives each an address of its own, so only pools.py shows what the core concludes from addresses.
"""

import asyncio
import itertools
import random
import time
from collections import Counter
from functools import partial
from types import SimpleNamespace

import gossip
from gossip._store.model import model_at
from tests.compare.programs import aging, faults
from tests.compare.programs.trouble import Trouble

STORE = "postgresql://db/shop"  # in virtual time it is kept in memory
CARTS = [f"cart {number}" for number in range(12)]
PAGES = [f"page {number}" for number in range(12)]
CONNECTIONS_MAX = 100
LOGINS_A_DAY = 3
RECOVERY_SECONDS = 40


class Database:
    """The source of the cache. Each load occupies a thread and a connection."""

    def __init__(self):
        self.locked_until = 0.0
        self.connections = self.most_connections = 0

    def load(self, number):
        if self.connections == CONNECTIONS_MAX:
            raise ConnectionError("too many connections")
        self.connections += 1
        self.most_connections = max(self.most_connections, self.connections)
        try:
            time.sleep(max(0, self.locked_until - time.monotonic()) + 0.02)
        finally:
            self.connections -= 1
        return number


class Shop:
    """The workers, and what their clients have seen."""

    def __init__(self, world, store):
        self.world, self.store = world, store
        self.random = random.Random(world.seed)  # older nodes also draw from the global one
        self.database = Database()
        self.workers = {}
        self.is_open = False
        self.numbers = itertools.count()
        self.failures = Counter(dict.fromkeys(["gets", "takes", "writes", "reads"], 0))
        self.last_failure = 0.0
        self.written = set()
        self.logins = Counter()
        self.slots = Counter()

    def declare(self, app):
        entries = gossip.Entries[str, list[int]]()

        @app.cache(ttl=5)
        def product(number: int) -> int:
            return self.database.load(number)

        @app.function(handover=entries)
        async def add(key: str, item: int) -> None:
            entries.setdefault(key, []).append(item)

        @app.function(handover=entries)
        async def read(key: str) -> list[int]:
            return entries.get(key, [])

        @app.every(2)
        async def report(slot) -> None:
            self.slots[round(slot.timestamp())] += 1

        quota = app.limit("quota", 10_000, per=60)  # is never reached
        logins = app.limit("logins", LOGINS_A_DAY, per=86_400)
        return SimpleNamespace(product=product, add=add, read=read, quota=quota, logins=logins)

    async def run_worker(self, name):
        app, requests = gossip.App("shop"), set()
        worker = self.declare(app)
        node = gossip.Node(name, seeds=["w0", "w1", "w2"], store=self.store)
        async with node, app.run(node):
            self.workers[name] = worker
            try:
                while True:
                    await asyncio.sleep(self.random.uniform(0.5, 1.5))
                    if self.is_open:
                        requests.add(request := asyncio.create_task(self.serve(worker)))
                        request.add_done_callback(requests.discard)
            finally:
                await asyncio.gather(*requests)  # as a web server does before it stops

    async def serve(self, worker):
        await asyncio.gather(
            self.attempt("gets", worker.product.get(self.random.randrange(5))),
            self.attempt("takes", self.take(worker, f"user {self.random.randrange(10)}")),
            self.attempt("writes", self.write(worker, self.random.choice(CARTS))),
            self.attempt("reads", self.read_page(worker, self.random.choice(PAGES))),
        )

    async def attempt(self, kind, call):
        try:
            await call
        except (gossip.GossipError, OSError):
            self.failures[kind] += 1
            self.last_failure = self.world.now

    async def take(self, worker, user):
        if not await worker.quota.take(user):
            raise TimeoutError("the limit did not answer")
        if await worker.logins.take(user):
            self.logins[user] += 1

    async def write(self, worker, key):
        item = next(self.numbers)
        await worker.add.at_owner(key, item)
        self.written.add(item)

    async def read_page(self, worker, key):
        await worker.read.at_owner(key)

    async def lost_writes(self):
        entries = [await self.workers["w0"].read.at_owner(key) for key in CARTS + PAGES]
        return len(self.written.difference(*entries))


async def story(size, count, fault, store, aged, world):
    shop = world.shop = Shop(world, store)
    hosts = [await world.run(shop.run_worker, f"w{number}") for number in range(size)]
    await world.until(lambda: len(shop.workers) == size)
    if aged:
        await aging.age(world, shop.run_worker)
    await asyncio.sleep(5)
    for key in PAGES:
        await shop.write(shop.workers["w0"], key)
    shop.slots.clear()
    shop.is_open = True
    await asyncio.sleep(shop.random.uniform(4, 6))
    await fault(world, hosts[-count:])
    repaired = world.now
    await asyncio.sleep(RECOVERY_SECONDS)
    await world.until(lambda: world.now > shop.last_failure + 15, within=600, step=1)
    shop.is_open = False
    slots = range(min(shop.slots), round(time.time()) - 2, 2)
    return {
        **{f"failed {kind}": count for kind, count in shop.failures.items()},
        "slots run twice": shop.slots.total() - len(shop.slots),
        "slots not run": sum(slot not in shop.slots for slot in slots),
        "takes beyond the limit": sum(max(0, n - LOGINS_A_DAY) for n in shop.logins.values()),
        "lost writes": await shop.lost_writes(),
        "threads": shop.database.most_connections,
        "time until normal, s": max(0, shop.last_failure - repaired),
    }


async def locked_table(world, hosts, seconds):
    """The cache's database stalls, while 60 requests a second miss the cache of one worker."""
    shop, gets = world.shop, []
    product = shop.workers[hosts[0].name].product
    for number in range(60 * (seconds + 2)):
        if number == 60:
            shop.database.locked_until = time.monotonic() + seconds
        gets.append(asyncio.create_task(shop.attempt("gets", product.get(1000 + number))))
        await asyncio.sleep(1 / 60)
    await asyncio.gather(*gets)


async def store_fault(world, hosts, how, seconds):
    model_at(STORE).fail(how)
    await asyncio.sleep(seconds)
    model_at(STORE).heal()


def play(size, count, fault, store, seed, aged=False):
    return aging.play(partial(story, size, count, fault, store, aged), seed)


# name: (workers, affected workers, fault)
FAULTS = {
    "no fault": (4, 1, faults.no_fault),
    "deploy": (4, 4, faults.deploy),
    "killed worker": (4, 1, partial(faults.kills, seconds=2)),
    "power cut of 30 s": (6, 2, partial(faults.power_cut, seconds=30)),
    "outage of 5 s": (6, 2, partial(faults.outages, seconds=5)),
    "outage of 45 s": (12, 2, partial(faults.outages, seconds=45)),
    "short outages": (6, 2, partial(faults.outages, seconds=2, times=4, between=8)),
    "pause of 15 s": (4, 1, partial(faults.pauses, seconds=15)),
    "short pauses": (6, 2, partial(faults.pauses, seconds=2.5, times=4, between=2.5)),
    "blocked loop": (4, 1, partial(faults.blocked_loops, seconds=8)),
    "cut link": (4, 2, partial(faults.cut_link, seconds=30)),
    "loss of 5%": (4, 4, partial(faults.packet_loss, lost=0.05, seconds=60)),
    "locked table": (3, 1, partial(locked_table, seconds=8)),
}
STORE_FAULTS = {
    "store down for 60 s": (3, 3, partial(store_fault, how="down", seconds=60)),
    "store stalled for 8 s": (3, 3, partial(store_fault, how="hang", seconds=8)),
    "store full for 20 s": (3, 3, partial(store_fault, how="full", seconds=20)),
}
SHORT_WITHOUT_STORE = {"deploy", "short pauses", "locked table"}
SHORT_WITH_STORE = {"deploy", "power cut of 30 s", "store down for 60 s", "store stalled for 8 s"}

TROUBLES = [
    Trouble(
        f"{program}: {name}",
        partial(play, *arguments, store),
        short=name in short,
        short_aged=name == "deploy",
    )
    for program, store, its_faults, short in [
        ("app", "", FAULTS, SHORT_WITHOUT_STORE),
        ("stored app", STORE, FAULTS | STORE_FAULTS, SHORT_WITH_STORE),
    ]
    for name, arguments in its_faults.items()
]
