"""Simulated workers that poll devices with `App.task`, and a record of where each task runs."""

import asyncio
import random
from collections import Counter, defaultdict
from contextlib import contextmanager

import gossip
from gossip._app.ownership.view import Servers
from tests.app.counters import URL
from tests.app.pool import Pool, on

DEVICES = [f"device{number}" for number in range(24)]


class Fleet:
    """What all workers did, as no worker can see it.

    Attributes:
        inside: the workers in which the task of each key runs, including its clean-up.
        clean_up: returns the seconds for which the task of a key goes on after its cancellation.
        polls: the count that each entry of a dict should have.
        wrong: the promises that were broken.
    """

    def __init__(self, world, form="list", keys=DEVICES, **options):
        self.options = options
        self.world, self.form, self.keys = world, form, keys
        self.pool = Pool(world, self.declare)
        self.inside, self.starts, self.polls = defaultdict(list), Counter(), Counter()
        self.clean_up = lambda key: 0
        self.wrong = []

    def declare(self, app, worker, has_task=True):
        """The forms are `list`, `dict` and `stored dict`. Returns the `Entries`."""
        entries = gossip.Entries[str, int]()
        worker.entries = entries.local
        worker.settings = {"store": URL} if self.form == "stored dict" else {}

        @app.function(handover=entries)
        async def add(key: str, by: int = 0) -> int:
            entries[key] = entries.get(key, 0) + by
            return entries[key]

        async def poll(key):
            with self.running(key, worker):
                try:
                    await asyncio.Event().wait()
                finally:
                    await asyncio.sleep(self.clean_up(key))
                    if self.form != "list":
                        self._count(key, worker, entries)

        worker.add = add
        if has_task:
            app.task(keys=self.keys if self.form == "list" else entries, **self.options)(poll)
        return entries

    def _count(self, key, worker, entries):
        if entries.get(key) != self.polls[key]:
            self.wrong.append(f"{worker.name} lacks the changes of {key}")
        self.polls[key] = entries[key] = entries.get(key, 0) + 1

    @contextmanager
    def running(self, key, worker):
        if others := self.workers_of(key):
            self.wrong.append(f"two copies of {key}: in {worker.name} and {others[0]}")
        self.starts[key] += 1
        self.inside[key].append(worker)
        try:
            yield
        finally:
            self.inside[key].remove(worker)

    def workers_of(self, key):
        return [each.name for each in self.inside[key] if each.host.running]

    async def start(self, count):
        workers = await self.pool.add(count)
        if self.form != "list":
            for key in self.keys:
                await on(workers[0], workers[0].add.at_owner(key))
        await self.settled()
        return workers

    def misplaced(self, workers=None):
        """The keys that do not have exactly one task, in their owner among these workers."""
        owners = Servers(self.pool.workers if workers is None else (it.name for it in workers))
        return [key for key in self.keys if self.workers_of(key) != [owners.owner(key.encode())]]

    async def settled(self, workers=None, within=5):
        await self.world.until(lambda: not self.misplaced(workers), within=within, step=0.02)

    def one(self):
        return random.choice([each for each in self.pool.workers.values() if not each.stopping])


def pool_with(world, code, **options):
    """`code` gets its worker first."""

    def declare(app, worker):
        async def poll(*key):
            await code(worker, *key)

        app.task(**options)(poll)

    return Pool(world, declare)


async def forever():
    await asyncio.Event().wait()


def listed_by_function(fleet, lists, plain=False, refresh=5):
    """`lists` has the keys, or an exception, of each worker that differs from the others."""

    def declare(app, worker):
        def read():
            if isinstance(found := lists.get(worker.name, fleet.keys), Exception):
                raise found
            yield from found

        async def read_async():
            return [*read()]

        @app.task(keys=read if plain else read_async, refresh=refresh)
        async def poll(key):
            with fleet.running(key, worker):
                try:
                    await forever()
                finally:
                    await asyncio.sleep(fleet.clean_up(key))

    return Pool(fleet.world, declare)


def problems(*workers):
    return [(each.code, each.text) for worker in workers for each in worker.node.problems()]


def stats(worker, name="poll"):
    return worker.node.stats().apps["test"]["task"][name]
