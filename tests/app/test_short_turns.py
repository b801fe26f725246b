"""Work on many keys lets the event loop run. Even in virtual time, tasks use up a slice."""

import asyncio
import time
from collections import Counter

import pytest

import gossip
import gossip.sim
from gossip._app.entries.stored.slices import for_each
from tests.app.counters import URL
from tests.app.pool import Pool, on
from tests.support.slices import pause_after_each_item

KEYS = [f"key {number}" for number in range(150)]
TASKS_IN_A_TURN = 26


class Turns(Counter):
    """How often `note` was called in each turn of the loop."""

    def note(self):
        self[asyncio.get_running_loop()._iterations] += 1


@gossip.sim.test(seeds=1)
async def test_tasks_start_and_end_a_few_in_each_turn(world):
    starts, ends = Turns(), Turns()

    def declare(app, worker):
        @app.task(keys=KEYS)
        async def poll(key):
            starts.note()
            try:
                await asyncio.Future()
            finally:
                ends.note()

    pool = Pool(world, declare)
    [worker] = await pool.add()
    await world.until(lambda: starts.total() == len(KEYS))
    await pool.stop(worker)
    assert ends.total() == len(KEYS)
    assert max(*starts.values(), *ends.values()) <= TASKS_IN_A_TURN


@gossip.sim.test(seeds=1)
async def test_due_calls_begin_a_few_in_each_turn(world):
    calls = Turns()

    def declare(app, worker):
        holds = gossip.Entries[str, float](dict.fromkeys(KEYS, time.time() + 30))

        @app.function(handover=holds, serial=True, due=lambda until: until)
        async def release(seat: str) -> None:
            calls.note()
            del holds[seat]

    await Pool(world, declare).add()
    await world.until(lambda: calls.total() == len(KEYS))
    assert max(calls.values()) <= TASKS_IN_A_TURN


@gossip.sim.test(seeds=1)
async def test_work_for_stored_keys_begins_a_few_in_each_turn(world):
    begun = Turns()

    async def work(key):
        begun.note()

    assert await for_each(KEYS, bool, work) == KEYS
    assert max(begun.values()) <= TASKS_IN_A_TURN


@gossip.sim.test(seeds=1)
async def test_work_for_stored_keys_ends_with_a_cancellation_between_two_slices(world):
    running = set()

    async def work(key):
        running.add(key)
        try:
            await asyncio.Future()
        finally:
            running.remove(key)

    task = asyncio.create_task(for_each(KEYS, bool, work))
    while not running:
        await asyncio.sleep(0)
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert not running


@gossip.sim.test(seeds=1)
async def test_a_load_does_not_undo_a_call_that_runs_between_two_of_its_rows(world, monkeypatch):
    def declare(app, worker):
        counts = gossip.Entries[str, int]()
        worker.counts, worker.settings = counts.local, {"store": URL}

        @app.function(handover=counts)
        async def add(key: str) -> None:
            counts[key] = counts.get(key, 0) + 1

        worker.add = lambda key: on(worker, add.at_owner(key))

    pool = Pool(world, declare)
    [old] = await pool.add()
    await asyncio.gather(*map(old.add, "abcde"))
    await pool.stop(old)
    pause_after_each_item(monkeypatch.setattr, 0.1)
    await world.restart(old.host)
    await world.until(lambda: pool.workers, step=0.01)
    [new] = pool.workers.values()
    await world.until(lambda: new.counts, step=0.01)
    assert len(new.counts) == 1
    await asyncio.gather(*map(new.add, "abcde"))
    await asyncio.sleep(5)
    assert new.counts == dict.fromkeys("abcde", 2)
