"""Through deploys and faults, each due entry gets its call, none comes early, and only a crash, a
failed save or a partition repeats one. Planted bugs must break these promises."""

import asyncio
import itertools
import random
import time
from collections import defaultdict
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from typing import NamedTuple

import pytest

import gossip
from gossip._app.entries.stored import cache, writers
from gossip._app.functions.executor import Executor
from gossip._app.functions.key_heap import KeyHeap
from gossip._store.model import model_at
from tests.app import disruptions
from tests.app.counters import URL
from tests.app.pool import Pool, assert_caught, story_test

RELEASE_SECONDS = 0.3
SAVE_SECONDS = 1.0


@dataclass
class Hold:
    """Each change has its own number. A booked seat has no time."""

    number: int
    until: float | None


class Release(NamedTuple):
    at: float
    worker: str


class Seats(Pool):
    """Each client holds a new seat, and then leaves it, books it, or changes its time.

    Attributes:
        last: the last change of each seat, if that change was acknowledged.
        replaced: for each number, when a later change of its seat was acknowledged.
        excused: the periods in which a call may be repeated, or run for a replaced hold.
    """

    def __init__(self, world, store):
        super().__init__(world, self._declare)
        self.store, self.busy, self._holds = store, True, itertools.count()
        self.last, self.replaced, self.times = {}, {}, {}
        self.releases, self.early = defaultdict(list), []
        self.excused, self.killed = [], {}

    def _declare(self, app, worker):
        worker.settings = {"store": self.store}
        holds = gossip.Entries[str, Hold]()
        worker.holds = holds.local
        function = partial(app.function, handover=holds, serial=True)

        @function()
        async def change(seat: str, number: int, seconds: float | None, is_new: bool) -> bool:
            await asyncio.sleep(random.choice([0, 0, 0.8]))
            if is_changed := is_new or seat in holds:
                holds[seat] = Hold(number, None if seconds is None else time.time() + seconds)
                self.times[number] = holds[seat].until
            return is_changed

        @function(due=lambda hold: hold.until, concurrency=5)
        async def release(seat: str) -> None:
            if (hold := holds[seat]).until is None or hold.until > time.time():
                self.early.append((seat, hold))
            self.releases[hold.number].append(Release(time.time(), worker.name))
            await asyncio.sleep(random.choice([0, RELEASE_SECONDS]))
            del holds[seat]

        async def client():
            while self.busy and not worker.stopping:
                await self._use_a_seat(change)
                await asyncio.sleep(random.uniform(0, 2))

        worker.work = client

    async def _use_a_seat(self, change):
        seat, former = f"seat {next(self._holds)}", None
        plan = random.choice([[1], [8], [25], [1, None], [1, 4], [500, 1]])
        with suppress(gossip.GossipError):
            for seconds in plan:
                number, known = next(self._holds), self.last.pop(seat, None)
                if not await change.at_owner(seat, number, seconds, former is None):
                    self.last[seat] = known
                    return
                self.last[seat] = number
                self.replaced[former], former = time.time(), number
                await asyncio.sleep(random.random())

    def kill(self, worker, **options):
        self.killed[worker.name] = time.time()
        super().kill(worker, **options)

    async def suffer(self, fault):
        began = time.time()
        await fault(self)
        await disruptions.recovery(self)
        if fault in REPEATING:
            self.excused.append((began - RELEASE_SECONDS - SAVE_SECONDS, time.time() + 6))

    def _is_excused(self, release):
        died_after = self.killed.get(release.worker, float("inf")) - release.at
        in_fault = any(began <= release.at <= ended for began, ended in self.excused)
        return in_fault or died_after < RELEASE_SECONDS + SAVE_SECONDS

    async def check(self, late_max):
        """Makes no call, because that would load the entry."""
        self.busy = False
        await asyncio.sleep(180)
        assert not self.early, f"early: {self.early}"
        kept = {hold.number for each in self.workers.values() for hold in each.holds.values()}
        for seat, number in self.last.items():
            until, releases = self.times[number], self.releases.get(number)
            if until is None or until > time.time():
                assert number in kept, f"lost: {seat}"
            else:
                assert releases, f"missed: {seat}"
                assert number not in kept, f"missed: {seat} is still due"
                assert releases[0].at - until < late_max, f"late: {seat}, {until}, {releases}"
        for number, releases in self.releases.items():
            for first, second in itertools.pairwise(releases):
                assert self._is_excused(first), f"repeated: hold {number} by {first} and {second}"
            for each in releases:
                is_stale = each.at > self.replaced.get(number, float("inf"))
                assert not is_stale or self._is_excused(each), f"early: replaced {number}, {each}"
        assert len(self.releases) > 5


async def kill_all(seats):
    for worker in [*seats.workers.values()]:
        seats.kill(worker, power_cut=random.random() < 0.3)
    await asyncio.sleep(random.uniform(0, 30))
    await seats.add(3, seeds=[f"w{len(seats.world.hosts)}"])


async def restart_all(seats):
    await seats.stop(*seats.workers.values())
    await seats.add(3, seeds=[f"w{len(seats.world.hosts)}"])


async def store_fails(seats):
    fault = random.choice(["down", "full", "hang", "lose_answers"])
    model_at(URL).fail(fault, random.choice([None, disruptions.one_of(seats).name]))
    await asyncio.sleep(random.choice([0.3, 2, 7, 20]))
    model_at(URL).heal()


async def a_cut_off_worker_dies(seats):
    """It saves entries after the others have scanned for its keys."""
    await seats.add()
    worker = disruptions.one_of(seats)
    seats.world.partition([], [worker.host])
    await asyncio.sleep(random.uniform(30, 50))
    seats.kill(worker)
    seats.world.heal()


REPEATING = [store_fails, a_cut_off_worker_dies, disruptions.partition, disruptions.freeze]
WITHOUT_LOSS = [disruptions.deploy, disruptions.break_connections, disruptions.cut_link]
FAULTS = [*WITHOUT_LOSS, *REPEATING, disruptions.kill, disruptions.power_cut, kill_all, restart_all]


async def story(world, store, choices, late_max, steps=5):
    seats = Seats(world, store)
    await seats.add(3)
    for _ in range(steps):
        if store:
            model_at(URL).latency = random.choice([0.002, 0.002, 0.05])
        await asyncio.sleep(random.uniform(2, 6))
        await seats.suffer(random.choice(choices))
    await seats.check(late_max)


STORIES = {
    "deploys": partial(story, store=URL, choices=[disruptions.deploy], late_max=3),
    "deploys in memory": partial(story, store="", choices=[disruptions.deploy], late_max=3),
    "links in memory": partial(story, store="", choices=WITHOUT_LOSS, late_max=60),
    "faults": partial(story, store=URL, choices=FAULTS, late_max=240),
    "stranger": partial(story, store=URL, choices=[a_cut_off_worker_dies], late_max=240, steps=1),
}


@pytest.mark.slow
@pytest.mark.parametrize("name", STORIES)
@story_test(within=3600)
async def test_each_due_entry_gets_its_call_and_none_is_early_or_repeated(world, name):
    await STORIES[name](world)


# Planted bugs.


def trust_the_time_from_before_the_turn(patch):
    def call_if(self, is_due, spec, data):
        is_due()
        return original(self, lambda: True, spec, data)

    original = Executor.call_if
    patch(Executor, "call_if", call_if)


def keep_the_first_time_of_a_key(patch):
    original = KeyHeap.set
    patch(KeyHeap, "set", lambda self, key, at: key in self or original(self, key, at))


def save_no_deletion(patch):
    async def write(self, use, value, *more):
        if value is not None:
            await original(self, use, value, *more)

    original = cache.RowCache._write
    patch(cache.RowCache, "_write", write)


def write_no_tickets(patch):
    patch(writers.Writers, "announce", lambda _: None)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plant", "name", "symptom"),
    [
        (trust_the_time_from_before_the_turn, "deploys", "^early: "),
        (keep_the_first_time_of_a_key, "deploys in memory", "^(late|missed): "),
        (save_no_deletion, "deploys", "^repeated: "),
        (write_no_tickets, "stranger", "^(missed|lost): "),
    ],
    ids=lambda each: getattr(each, "__name__", ""),
)
def test_a_planted_bug_is_caught(plant, name, symptom):
    assert_caught(plant, STORIES[name], symptom)
