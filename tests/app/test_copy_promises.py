"""Without a store, a stop loses no confirmed change, whatever work outlasts it.

Each run draws calls, threads and tasks that end before, in or after the last second of a stop. The
rules are those under "Copies" in docs/internals/protocol/app.md.
"""

import asyncio
import itertools
import random
import time
from collections import defaultdict
from contextlib import suppress
from functools import partial

import pytest

import gossip
from gossip._app.entries import copies, handover, memory
from gossip._app.functions import executor
from tests.app.pool import Pool, assert_caught, on, story_test

KEYS = [f"k{number}" for number in range(12)]
DRAIN_SECONDS = 4
STORE = "postgresql://db/site"


class Declined(Exception):
    """Confirms a change, as a result does."""


class Journals(Pool):
    """Each call appends its number to a journal."""

    def __init__(self, world):
        super().__init__(world, self._declare)
        self.has_tasks = random.random() < 0.6
        self.confirmed = defaultdict(set)
        self._call_numbers = itertools.count()

    def _declare(self, app, worker, *, initial=(), store=""):
        worker.settings = {"drain_timeout": DRAIN_SECONDS, "store": store}
        journals = gossip.Entries[str, list[int]]({key: [] for key in initial})
        function = app.function(handover=journals, serial=False, timeout=60, raises=Declined)

        def append(key, number):
            journals.setdefault(key, []).append(number)
            if number % 5 == 0:
                raise Declined

        @function
        async def obey(key: str, number: int, until: float) -> None:
            await asyncio.sleep(until - time.time())
            append(key, number)

        @function
        async def insist(key: str, number: int, until: float) -> None:
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(until - time.time())
            await asyncio.sleep(until - time.time())
            append(key, number)

        @function
        def in_a_thread(key: str, number: int, until: float) -> None:
            time.sleep(max(0, until - time.time()))
            append(key, number)

        @function
        async def nest(key: str, number: int, until: float) -> None:
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(until - time.time())
            await self.call(worker, key, 0)
            await insist.__wrapped__(key, number, until + random.choice([0, 0.05, 5]))

        @function
        async def read(key: str) -> list[int]:
            return journals.get(key, [])

        async def watch(key):
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            if worker.stopping:
                ends = time.time() + seconds_of_work()
                await asyncio.sleep(random.uniform(0, ends - time.time()))
                await self.call(worker, key, 0)
                await asyncio.sleep(ends - time.time())

        if self.has_tasks:
            app.task(keys=journals, cancel_again=False)(watch)
        worker.functions = [obey, insist, in_a_thread, nest]
        worker.read = read

    async def call(self, worker, key, until):
        number = next(self._call_numbers)
        function = random.choice(worker.functions[: 4 if until else 3])
        with suppress(gossip.GossipError):
            with suppress(Declined):
                await function.at_owner(key, number, until)
            self.confirmed[key].add(number)


def seconds_of_work():
    return DRAIN_SECONDS * random.choice([0.5, 2, *(random.uniform(0.94, 1) for _ in range(4))])


async def add_late(pool, store):
    """Starts a worker around the time at which the leaver sends its copies."""
    await asyncio.sleep(DRAIN_SECONDS * random.uniform(0.92, 1))
    await pool.add(1, partial(pool.declare, initial=random.choice([(), KEYS]), store=store))


async def stops_beside_late_work(world, has_newcomers=False):
    world.network(delay=(0.0005, random.choice([0.001, 0.01, 0.02])))
    pool = Journals(world)
    await pool.add(random.randint(2, 3))
    [client] = await pool.add(serve=False)
    await asyncio.gather(*(on(client, pool.call(client, key, 0)) for key in KEYS))
    for store in "", "", random.choice(["", STORE]):
        leaver = random.choice([each for each in pool.workers.values() if each is not client])
        stops_at = time.time() + 0.5
        keys = random.choices(KEYS, k=len(KEYS) * 2)
        calls = [on(client, pool.call(client, key, stops_at + seconds_of_work())) for key in keys]
        await asyncio.sleep(0.5)
        if has_newcomers:
            await asyncio.gather(pool.stop(leaver), add_late(pool, store), *calls)
        else:
            await asyncio.gather(pool.stop(leaver), *calls)
            await pool.add()
        for key in KEYS:
            found = await on(client, client.read.at_owner(key))
            assert pool.confirmed[key] <= {*found}, f"lost: {key}: {pool.confirmed[key]}, {found}"
            assert len({*found}) == len(found), f"repeated: {key}: {found}"


@pytest.mark.slow
@story_test(3)
async def test_a_stop_loses_no_confirmed_change_beside_work_that_outlasts_it(world):
    await stops_beside_late_work(world)


@pytest.mark.slow
@story_test(3)
async def test_a_stop_loses_no_confirmed_change_if_a_worker_starts_in_its_last_moments(world):
    await stops_beside_late_work(world, has_newcomers=True)


def make_no_copies(patch):
    patch(executor.Executor, "save_entries_in_use", lambda _: None)


def copy_only_once(patch):
    patch(copies.Copies, "renew", lambda *_: None)


def confirm_at_once(patch):
    patch(memory.MemoryGroup, "confirm_late_call", lambda *_: asyncio.sleep(0))


@pytest.mark.slow
@pytest.mark.parametrize("plant", [make_no_copies, copy_only_once, confirm_at_once])
def test_a_planted_bug_is_caught(plant):
    assert_caught(plant, stops_beside_late_work, "lost")


@pytest.mark.slow
def test_the_planted_bug_of_copies_without_numbers_is_caught():
    def forget_numbers(patch):
        patch(handover, "_numbered", lambda positions, _: dict.fromkeys(positions, 0))

    assert_caught(forget_numbers, partial(stops_beside_late_work, has_newcomers=True), "lost")
