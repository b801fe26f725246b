"""Jobs with a store, case by case. `test_job_promises.py` has the random runs."""

import asyncio
import time

import pytest

import gossip.sim
from gossip._app.ownership.view import Servers
from gossip._store.model import model_at
from tests.app.jobs import STORE, Job
from tests.app.pool import on
from tests.app.site import block_loop, cut


def is_each_slot_once(job, period):
    return sorted(job.slots) == [*range(min(job.slots), max(job.slots) + 1, period)]


@pytest.mark.parametrize(("downtime", "skips"), [(10, False), (40, True)])
@gossip.sim.test(seeds=1)
async def test_after_a_crash_of_all_the_missed_slots_run_within_grace(
    world, downtime, skips, caplog
):
    job = Job(world, 2, store=STORE, grace=20)
    [old] = await job.pool.add()
    await job.next_run()
    job.pool.kill(old)
    await asyncio.sleep(downtime)
    await world.restart(old.host)
    await world.until(lambda: job.slots[-1] > time.time() - 2)
    assert is_each_slot_once(job, 2) != skips
    assert ("job report skips" in caplog.text) == skips
    assert len(job.slots) >= 1 + min(downtime, 20) // 2


@pytest.mark.parametrize("overlap", [False, True])
@gossip.sim.test(seeds=1)
async def test_the_last_worker_saves_its_run_and_waits_for_no_successor(world, overlap):
    job = Job(world, 4, store=STORE, overlap=overlap)
    job.work = lambda: asyncio.sleep(0.5)
    [old] = await job.pool.add()
    await job.next_run()
    await job.pool.stop(old)
    [slot] = job.slots
    assert time.time() < slot + 2
    await world.restart(old.host)
    await world.until(lambda: job.pool.workers)
    [new] = job.pool.workers.values()
    await world.until(lambda: job.describe(new)["last_result"] == "ok")
    assert job.slots == [slot]
    assert job.stats(new)["last_success_timestamp_seconds"] == pytest.approx(slot + 0.5, abs=0.1)


@pytest.mark.parametrize("fault", ["down", "full", "hang", "lose_answers"])
@gossip.sim.test(seeds=1)
async def test_a_short_fault_of_the_store_only_delays_the_slots(world, fault):
    job = Job(world, 2, store=STORE)
    await job.pool.add()
    await job.next_run()
    model_at(STORE).fail(fault)
    await asyncio.sleep(9)
    assert len(job.slots) == 1 or fault == "lose_answers"
    model_at(STORE).heal()
    await world.until(lambda: job.slots[-1] > time.time() - 1)
    assert is_each_slot_once(job, 2)


@gossip.sim.test(seeds=1)
async def test_a_store_that_stays_down_is_named_as_the_cause_of_a_late_job(world):
    job = Job(world, 2, store=STORE, grace=3)
    await job.pool.add()
    await job.next_run()
    model_at(STORE).fail("down")
    await asyncio.sleep(15)
    assert "s late: the store fails, so the slot " in job.problems()["w0"]
    assert len(job.slots) == 1
    model_at(STORE).heal()
    await job.next_run()
    await asyncio.sleep(2)
    assert not job.problems()


@gossip.sim.test(seeds=1)
async def test_a_slot_that_cannot_be_claimed_within_its_grace_does_not_run_later(world):
    job = Job(world, 10, store=STORE, grace=3)
    await job.pool.add()
    await job.next_run()
    [first] = job.slots
    await asyncio.sleep(first + 9 - time.time())
    model_at(STORE).fail("down")
    await asyncio.sleep(7)
    model_at(STORE).heal()
    await job.next_run()
    assert job.slots == [first, first + 20]


@gossip.sim.test(seeds=1)
async def test_a_row_that_cannot_be_read_is_kept_and_stops_its_job_until_it_is_deleted(world):
    job = Job(world, 2, store=STORE, grace=3)
    [worker] = await job.pool.add()
    await job.next_run()
    store = worker.app._features._run.context.store

    async def replace(value):
        row = await store.get("jobs/test", b"report")
        await store.swap("jobs/test", b"report", row.version, value)
        return row.value

    await on(worker, replace(b"soon"))
    await world.until(lambda: "cannot be read" in job.problems().get("w0", ""))
    assert len(job.slots) == 1
    assert await on(worker, replace(None)) == b"soon"
    await job.next_run()


@pytest.mark.parametrize("store", [STORE, None], ids=["same store", "no store"])
@gossip.sim.test(seeds=1)
async def test_a_slot_waits_for_a_frozen_worker_unless_that_has_the_same_store(world, store):
    job = Job(world, 2, store=store)
    [frozen] = await job.pool.add()
    job.store = STORE
    [owner] = await job.pool.add()
    await asyncio.sleep(2)
    assert await job.next_run() is owner
    count = len(job.runs)
    world.stall(frozen.host, 3)
    await asyncio.sleep(2.5)
    assert len(job.runs) - count == (1 if store else 0)
    await job.next_run()
    assert is_each_slot_once(job, 2)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_deploy_that_adds_the_store_and_one_that_removes_it_run_each_slot_once(world):
    job = Job(world, 1)
    await job.pool.add(2)
    for job.store in STORE, None, STORE:
        for old in [*job.pool.workers.values()]:
            await job.pool.add()
            await job.next_run()
            await job.pool.stop(old)
    await job.next_run()
    assert is_each_slot_once(job, 1)


@gossip.sim.test(seeds=1)
async def test_the_job_of_a_crashed_worker_does_not_wait_for_a_blocked_one(world):
    job = Job(world, 2, store=STORE)
    workers = {each.name: each for each in await job.pool.add(4)}
    await job.next_run()
    crashed, successor, _, sick = map(workers.get, Servers(workers).ranking(b"report"))
    block_loop(world, sick.host, 20)
    job.pool.kill(crashed)
    assert await job.next_run(within=5) is successor
    await asyncio.sleep(20)
    assert is_each_slot_once(job, 2)


@gossip.sim.test(seeds=1)
async def test_the_job_of_a_crashed_worker_goes_on_beside_a_cut_link(world):
    job = Job(world, 2, store=STORE)
    workers = {each.name: each for each in await job.pool.add(4)}
    await job.next_run()
    crashed, successor, _, other = map(workers.get, Servers(workers).ranking(b"report"))
    cut(world, successor.host, other.host)
    job.pool.kill(crashed)
    assert await job.next_run(within=5) is successor
    await asyncio.sleep(6)
    assert is_each_slot_once(job, 2)
