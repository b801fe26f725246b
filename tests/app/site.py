"""A site with a function, a limit and a job, and deploys of it while one worker or link is sick."""

import asyncio
import itertools
import random
import time
from collections import Counter, defaultdict
from functools import lru_cache

import gossip
from gossip._app.functions.feature import Calls
from gossip._app.ownership.feature import Ownership
from gossip._app.ownership.view import Servers
from gossip._virtual.host import SYSTEM_CONTEXT
from tests.app.pool import Pool, on

KEYS = [f"room{number}" for number in range(24)]
LIMIT, PERIOD = 3, 2
VERSIONS = {
    "one": [["bump"]],
    "two": [["bump", "more"]],
    "apart": [["bump"], ["more"]],
    "three": [["bump", "more", "most"]],
}
"""The groups of functions that share a dict. That of `bump` has the counters."""


def block_loop(world, host, seconds):
    """Unlike `world.stall`, this lets the core go on, as its thread does."""
    process, loop = host.process, world._loop
    process.stalled_until = ends = loop.time() + seconds
    loop.call_at(ends, lambda: loop.resume(process), context=SYSTEM_CONTEXT)


def cut(world, one, other, *, one_way=False):
    world.block([one], [other])
    if not one_way:
        world.block([other], [one])


def report_silence(worker, name, silent):
    """Does what a `MemberSilent` or `MemberAnswers` event does in the worker's app."""
    run = worker.app._features._run
    (run.context.silent.add if silent else run.context.silent.discard)(name)
    for each in run._all:
        worker.host.process.context.run(each.on_member, name, False)


class Site:
    """What all workers did, as no worker can see it.

    Attributes:
        counts: the latest value of each counter.
        lost: the keys whose entry has ended with a worker.
        wrong: the promises that were broken.
    """

    def __init__(self, world, features="function limit job", calls=0.5):
        self.world, self.features, self.calls = world, features, calls
        self.pool = Pool(world, self.declare)
        self.all = []
        self.counts, self.lost, self.wrong = Counter(), set(), []
        self.inside = defaultdict(list)
        self.admitted = Counter()
        self.slots = []
        self.failures = []
        self._numbers = itertools.count()
        world.network(delay=(0.0005, random.choice([0.002, 0.02, 0.1])))

    def declare(self, app, worker, version="one"):
        self.all.append(worker)
        worker.rooms = {}
        if "function" in self.features:
            self._declare_functions(app, worker, version)
        if "limit" in self.features:
            worker.limit = app.limit("logins", LIMIT, per=3600)
        if "job" in self.features:

            @app.every(PERIOD)
            async def report(slot):
                self.slots.append(slot.timestamp())
                await self._exclusively("report", worker, random.choice([0, 0, 1.5]))

        async def work():
            async with asyncio.TaskGroup() as tasks:
                while self.calls and not worker.stopping:
                    key, seconds = random.choice(KEYS), random.choice([0, 0, 0.02, 0.4])
                    if "function" in self.features:
                        tasks.create_task(self.bump(worker, key, seconds))
                    if "limit" in self.features:
                        tasks.create_task(self.take(worker, key))
                    await asyncio.sleep(random.uniform(0, self.calls))

        worker.work = work

    def _declare_functions(self, app, worker, version):
        for group in VERSIONS[version]:
            rooms = gossip.Entries[str | int, int]()
            if "bump" in group:
                worker.rooms = rooms.local
            for name in group:
                self._declare_function(app, worker, name, rooms)

    def _declare_function(self, app, worker, name, rooms):
        async def bump(key: str, seconds: float) -> None:
            await self._exclusively(key, worker, seconds)
            self.counts[key] = rooms[key] = rooms.get(key, 0) + 1

        bump.__name__ = name
        setattr(worker, name, app.function(handover=rooms, timeout=5, serial=False)(bump))

    async def _exclusively(self, key, worker, seconds):
        self._check_owner(worker, key)
        self.inside[key].append(worker)
        try:
            await asyncio.sleep(seconds)
        finally:
            self.inside[key].remove(worker)

    def _is_lost(self, key):
        for worker in self.all:
            run = worker.app._features._run
            if run is not None and run.context.closed:
                self.lost.update(worker.rooms)
        return key in self.lost

    def watch(self, patch):
        """Checks after each change at a worker that it alone has the keys that it may act on. A
        random call would rarely hit the moment."""
        refresh = Ownership.refresh

        def checked(owners):
            outdated = owners._outdated
            refresh(owners)
            if outdated and owners.kind == "function.owners":
                self._check_owners()

        patch(Ownership, "refresh", checked)

    def _check_owners(self):
        owners = {}
        for worker in self.all:
            run = worker.app._features._run
            if run is None or run.context.closed or not worker.host.running:
                continue
            for key in _usable_keys(worker.name, run.features[Calls]._executor.handover):
                if (other := owners.setdefault(key, worker)) is not worker:
                    self.wrong.append(f"two owners of {key}: {worker.name} and {other.name}")
                self._check_owner(worker, key)

    def _check_owner(self, worker, key):
        if others := [e.name for e in self.inside[key] if e is not worker and e.host.running]:
            self.wrong.append(f"two owners of {key}: {worker.name} and {others[0]}")
        if key in KEYS and worker.rooms.get(key, 0) != self.counts[key] and not self._is_lost(key):
            self.wrong.append(f"{worker.name} lacks the entry of {key}")

    async def bump(self, worker, key, seconds=0.0):
        """Returns the error, if any."""
        try:
            await worker.bump.at_owner(key, seconds)
        except gossip.GossipError as error:
            self.failures.append(error)
            return error
        return None

    async def take(self, worker, key):
        try:
            result = await worker.limit.take(key)
        except gossip.GossipError:  # the worker has stopped
            return None
        self.admitted[key] += result.allowed
        if self.admitted[key] > LIMIT:
            self.wrong.append(f"admitted too much for {key}")
        return result

    async def use(self, worker, key):
        if "function" in self.features:
            await self.bump(worker, key)
        if "limit" in self.features:
            await self.take(worker, key)

    def is_sent_entries(self, host):
        runs = filter(None, (each.app._features._run for each in self.pool.workers.values()))
        handovers = (run.features[Calls]._executor.handover for run in runs)
        return any(peer.name == host.name for each in handovers for peer in each._mover._batches)

    async def start(self, count):
        workers = await self.pool.add(count)
        await asyncio.sleep(2)
        await self.check_progress(workers[0])
        return workers

    async def replace(self, old, declare=None, on_start=lambda host: None):
        """Starts a worker, and then stops an old one. Returns the new one, and the stop's task."""
        on_start(host := self.pool.start(declare))
        await self.world.until(lambda: host.name in self.pool.workers, within=60, step=0.05)
        old.stopping = True
        return self.pool.workers[host.name], asyncio.ensure_future(self.pool.stop(old))

    async def check_progress(self, worker, keys=KEYS, *, limit=True, job=False):
        """Calls and takes of a worker are answered in time, and the job runs."""
        began = time.monotonic()
        if "function" in self.features:
            errors = await asyncio.gather(*(on(worker, self.bump(worker, key)) for key in keys))
            assert not any(errors), f"no progress: {next(filter(None, errors))}"
            assert time.monotonic() < began + 3, "no progress: calls are slow"
        if "limit" in self.features and limit:
            results = await asyncio.gather(*(on(worker, self.take(worker, key)) for key in KEYS))
            assert all(each.sure for each in results), "no progress: a take got no answer"
        if "job" in self.features and job:
            runs = len(self.slots)
            await asyncio.sleep(3 * PERIOD)
            assert len(self.slots) > runs + 1, "no progress: the job does not run"

    async def check_recovery(self):
        """After the fault has ended, all is well, and no promise was broken."""
        self.world.heal()
        await asyncio.sleep(8)
        self.check_safety()
        worker = random.choice([*self.pool.workers.values()])
        await self.check_progress(worker, job=True)
        for _ in range(LIMIT - 1):
            await self.check_progress(worker, [])
        self.check_safety()
        assert self.counts or self.admitted or self.slots

    def check_safety(self):
        assert not self.wrong, self.wrong[0]
        assert len({*self.slots}) == len(self.slots), "a slot ran twice"


def _usable_keys(name, handover):
    """Like `Group.may_run` for all keys, but asks no member."""
    owners, mover, group = handover.ownership, handover._mover, handover.groups["bump"]
    if owners._outdated:
        return
    answers = tuple(frozenset(each.received.answers) for each in owners.members.known.values())
    for key in _released_keys(name, owners.waits, answers):
        if not mover._batch_with(group, key.encode()):
            yield key


@lru_cache(maxsize=32)
def _released_keys(name, waits, answers):
    """A refresh replaces `waits`, so without one only `answers` can change the result."""
    servers = waits.view.servers("bump")
    own = (key for key in KEYS if servers.owner(key.encode()) == name)
    return [key for key in own if not (waits and waits.awaited("bump", key.encode()))]


def never_at(sick, pools):
    """The keys that the sick worker owns in none of these sets of workers."""
    return [
        key
        for key in KEYS
        if all(Servers({sick.name, *names}).owner(key.encode()) != sick.name for names in pools)
    ]
