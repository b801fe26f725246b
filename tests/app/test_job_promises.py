"""The promises of periodic jobs, through random deploys and faults.

Each planted bug removes one rule of the protocol, and must break the promise that needs it.
"""

import asyncio
import random
import time
from collections import Counter
from functools import partial

import pytest

import gossip
import gossip.consensus
from gossip._app.jobs import grouped, owned, slots, stored
from gossip._app.ownership.feature import Ownership
from gossip._store.model import model_at
from tests.app.jobs import STORE
from tests.app.pool import Pool, assert_caught, story_test

PERIOD = 2
JOBS = "report", "sweep", "mail"


class History:
    """What all workers ran, as no worker can see it."""

    def __init__(self, world, store=None, **options):
        self.world, self.store, self.options = world, store, options
        self.runs = {name: [] for name in JOBS}
        self.inside = {name: [] for name in JOBS}
        self.overlaps = 0
        self.pool = Pool(world, self.declare)
        world.network(delay=(0.0005, 0.02), loss=0.01)

    def declare(self, app, worker):
        worker.settings = {"store": self.store}
        for name in JOBS:

            async def job(slot, name=name):
                self.runs[name].append((round(slot.timestamp()), worker.name))
                self.overlaps += any(each.host.running for each in self.inside[name])
                self.inside[name].append(worker)
                try:
                    await asyncio.sleep(random.choice([0, 0, 0.3, 1.5 * PERIOD]))
                finally:
                    self.inside[name].remove(worker)

            job.__name__ = name
            app.every(PERIOD, **self.options)(job)

    def some(self, count):
        return random.sample([*self.pool.workers.values()], count)

    def owner(self):
        """The worker that ran a job last, since a fault of another one shows little."""
        return self.pool.workers.get(self.runs["report"][-1][1]) or self.some(1)[0]

    async def between_runs(self):
        await self.world.until(lambda: 0.5 < time.time() % PERIOD < 1.5)

    async def settled(self):
        """Waits until each job has run a slot that is still to come."""
        now = time.time()
        await self.world.until(
            lambda: all(runs and runs[-1][0] > now for runs in self.runs.values()), within=120
        )

    def check_never_twice(self, side=lambda name: None):
        for runs in self.runs.values():
            counts = Counter((slot, side(name)) for slot, name in runs)
            assert max(counts.values()) == 1, "a slot ran twice"

    def check_once(self, lost=0):
        self.check_never_twice()
        for runs in self.runs.values():
            ran = {slot for slot, _ in runs}
            missed = set(range(min(ran), max(ran), PERIOD)) - ran
            assert len(missed) <= lost, "a slot was missed"


async def deploys(world):
    history = History(world)
    pool = history.pool
    await pool.add(3)
    await history.settled()
    for _ in range(3):
        joining = random.randint(0, 3)
        stopped = history.some(random.randint(0, len(pool.workers) - 1))
        for worker in stopped:
            worker.stopping = True
        await asyncio.gather(pool.add(joining), pool.stop(*stopped))
        await asyncio.sleep(random.uniform(0, PERIOD))
    await history.settled()
    history.check_once()
    assert not history.overlaps, "two runs overlapped"


async def reload_of_all(world):
    """As gunicorn's SIGHUP: the old workers are told to stop before the new ones have booted."""
    history = History(world)
    pool = history.pool
    old = await pool.add(3)
    await history.settled()
    stopped = asyncio.ensure_future(pool.stop(*old))
    await asyncio.sleep(random.uniform(0.1, 4))
    names = [worker.name for worker in old] + ["new0"]
    for number in range(3):
        world.start(pool._program, f"new{number}", history.declare, names, True)
    await stopped
    await history.settled()
    history.check_once()
    assert not history.overlaps, "two runs overlapped"


async def crashes(world):
    """A slot may be lost only if its worker crashes between the claim and the run."""
    history, lost = History(world), 0
    await history.pool.add(random.randint(2, 4))
    for _ in range(2):
        await history.settled()
        await history.between_runs()
        lost += any(runs[-1][0] < time.time() - PERIOD for runs in history.runs.values())
        history.pool.kill(history.owner(), power_cut=random.random() < 0.5)
        await history.settled()
        await history.pool.add()
    history.check_once(lost)
    assert not history.overlaps, "two runs overlapped"


async def pauses(world):
    history = History(world)
    await history.pool.add(random.randint(2, 4))
    await history.settled()
    await history.between_runs()
    world.stall(history.owner().host, seconds := random.uniform(1, 20))
    await asyncio.sleep(seconds + 5)
    await history.settled()
    history.check_once(lost=1)  # the paused worker and its successor may claim one slot together


async def partitions(world):
    history = History(world)
    await history.pool.add(4)
    await history.settled()
    cut = {worker.name: worker.host for worker in history.some(random.randint(1, 2))}
    world.partition([], cut.values())
    await asyncio.sleep(random.uniform(1, 25))
    world.heal()
    workers = history.pool.workers.values()

    def healed():
        return all(w.node.stats().apps["test"]["channel"]["test"]["peers"] == 3 for w in workers)

    await world.until(healed, within=120, step=0.5)
    await history.settled()
    history.check_never_twice(side=cut.__contains__)
    for runs in history.runs.values():
        runs.clear()
    await asyncio.sleep(3 * PERIOD)
    await history.settled()
    history.check_once()


async def faults_with_a_group(world):
    # Two outages can put a job more than the default `grace` behind, and it would then skip slots.
    history = History(world, group=partial(gossip.consensus.Group, directory="raft"), grace=120)
    pool = history.pool
    hosts = [worker.host for worker in await pool.add(3)]
    for fault in random.sample(["deploy", "power cut", "all", "pause", "partition"], 2):
        await history.settled()
        await asyncio.sleep(random.uniform(0, PERIOD))
        victim = history.owner().host
        if fault == "deploy":
            await world.stop(victim)
        elif fault == "pause":
            world.stall(victim, 15)
        elif fault == "partition":
            world.partition([], [victim])
        else:
            for host in hosts if fault == "all" else [victim]:
                world.crash(host)
        await asyncio.sleep(random.uniform(1, 15))
        world.heal()
        for host in hosts:
            if not host.running:
                await world.restart(host, wait=False)
    await history.settled()
    history.check_once(lost=2)  # each fault may fall between a claim and its run


async def faults_with_a_store(world):
    history = History(world, STORE, grace=120)
    pool, store = history.pool, model_at(STORE)
    store.latency = random.choice([0.001, 0.05])
    hosts = [worker.host for worker in await pool.add(3)]
    for fault in "partition", random.choice(["deploy", "power cut", "all", "pause", "store"]):
        await history.settled()
        await asyncio.sleep(random.uniform(0, PERIOD))
        victim = history.owner().host
        if fault == "partition":
            world.partition([], [victim])
            await asyncio.sleep(10)  # until both sides own the job
        elif fault == "deploy":
            await world.stop(victim)
        elif fault == "pause":
            world.stall(victim, 15)
        elif fault == "store":
            mode = random.choice(["down", "full", "hang", "lose_answers"])
            store.fail(mode, random.choice([None, victim.name]))
        else:
            for host in hosts if fault == "all" else [victim]:
                world.crash(host)
        await asyncio.sleep(random.uniform(1, 12))
        world.heal()
        store.heal(), store.heal(victim.name)
        for host in hosts:
            if not host.running:
                await world.restart(host, wait=False)
    await history.settled()
    # A fault may fall between a claim and its run, in each of the two owners that a job may have.
    history.check_once(lost=0 if fault == "deploy" else 2)


async def steps_of_clocks(world):
    """Any member's clock jumps either way, also while the job moves."""
    history = History(world, random.choice([None, STORE]), grace=5)
    pool = history.pool
    await pool.add(2)
    for _ in range(2):
        await history.settled()
        victim = random.choice([history.owner(), *history.some(1)])
        victim.host.clock = random.choice([-1, 1]) * random.choice([3, 15, 86_400])
        await asyncio.sleep(random.uniform(1, 6))
        if random.random() < 0.5:
            await pool.add()
            await pool.stop(victim)
        victim.host.clock = 0
    now = time.time()
    await asyncio.sleep(35)
    history.check_never_twice()
    for runs in history.runs.values():
        assert any(now + 20 < slot < now + 35 for slot, _ in runs), "a job has stopped"


STORIES = (
    *(deploys, reload_of_all, crashes, pauses, partitions),
    *(faults_with_a_group, faults_with_a_store, steps_of_clocks),
)


@pytest.mark.slow
@pytest.mark.parametrize("story", STORIES)
@story_test()
async def test_each_slot_runs_as_often_as_promised(world, story):
    await story(world)


@pytest.mark.slow
@story_test(seeds=2)
async def test_a_long_run_does_not_overlap_after_a_join_a_crash_and_another_join(world):
    """The crash settles the first newcomer by a sync. Its vouch must not cover the running jobs."""
    running, overlaps = set(), []

    def declare(app, worker):
        for number in range(90):  # so that some job moves to both newcomers in turn

            async def job(slot, number=number):
                if number in running:
                    overlaps.append((number, worker.name))
                elif worker.name == "w1":
                    running.add(number)
                    await asyncio.sleep(20)
                    running.remove(number)

            job.__name__ = f"job{number}"
            app.every(PERIOD)(job)

    pool = Pool(world, declare)
    await pool.add()
    _, crashed = await pool.add(2)
    await asyncio.sleep(2 * PERIOD)
    pool.start()
    await asyncio.sleep(0.5)
    pool.kill(crashed)
    await asyncio.sleep(1)
    await pool.add()
    await asyncio.sleep(3 * PERIOD)
    assert running
    assert not overlaps


def keep_claims_local(patch):
    async def win(self, job, slot):
        self._claims[job.name] = owned.Claim(slot, "")
        job.slots = job.slots.with_slot(job.spec.schedule, slot)
        return True

    patch(owned.OwnedJobs, "_win", win)


def run_without_votes(patch):
    patch(owned.OwnedJobs, "_votes", lambda self, name: [self._own_vote(name)])


def hold_no_job(patch):
    patch(Ownership, "hold", lambda *_: None)
    patch(Ownership, "free", lambda *_: None)


def wait_for_no_successor(patch):
    patch("gossip._app.limits.SUCCESSOR_SECONDS", 0)


def write_only_the_first_claim(patch):
    claim = grouped.GroupedJobs._claim

    async def first(self, key, *arguments):
        if await self._group.map.get(key) is None:
            await claim(self, key, *arguments)

    patch(grouped.GroupedJobs, "_claim", first)


def ignore_a_conflict(patch):
    """As a write without compare-and-set: a claimant that has read the row always wins."""

    async def attempt(self, job, slot):
        try:
            return await self._update(job, slot)
        except stored.Conflict:
            return True
        except stored.StoreError:
            return None

    patch(stored.StoredJobs, "_try", attempt)


def remember_only_the_highest_slot(patch):
    def union(self, ranges, near):
        return slots.Slots(tuple((0, last) for _, last in sorted([*self.ranges, *ranges])[-1:]))

    patch(slots.Slots, "union", union)


@pytest.mark.parametrize(
    ("plant", "story", "symptom"),
    [
        (keep_claims_local, crashes, "a slot ran twice"),
        (run_without_votes, pauses, "a slot ran twice"),
        (hold_no_job, deploys, "two runs overlapped"),
        (wait_for_no_successor, reload_of_all, "a slot was missed"),
        (write_only_the_first_claim, faults_with_a_group, "a slot ran twice"),
        (ignore_a_conflict, faults_with_a_store, "a slot ran twice"),
        (remember_only_the_highest_slot, steps_of_clocks, "a job has stopped"),
    ],
)
def test_a_planted_bug_is_caught(plant, story, symptom):
    assert_caught(plant, story, symptom)
