"""The app adds and removes no entries while a plain function without a key iterates over them."""

import asyncio
from contextlib import asynccontextmanager

import pytest

import gossip.sim
from gossip._app import limits
from gossip._app.functions.feature import Calls
from tests.app.counters import KEYS, URL, count, counter, each_is, entries
from tests.app.pool import Pool, on

with_and_without_store = pytest.mark.parametrize(
    "store",
    [pytest.param(None, id="memory"), pytest.param(URL, id="store", marks=pytest.mark.slow)],
)
once = gossip.sim.test(seeds=1)


def site(store, report_timeout=100, **options):
    def declare(app, worker):
        views = counter(app, worker, store=store, **options)

        @app.function(timeout=100)
        async def pause(seconds: float) -> None:
            await asyncio.sleep(seconds)

        @app.function(timeout=report_timeout)
        def report(seconds: float) -> bool:
            """Returns whether the keys have stayed the same."""
            before = [*views]
            pause.blocking.at(worker.name, seconds)
            return [*views] == before

        worker.report = lambda seconds: on(worker, report.at(worker.name, seconds))

    return declare


async def start(world, declare, workers=1):
    pool = Pool(world, declare)
    started = await pool.add(workers)
    await asyncio.sleep(1)
    await count(started[0])
    return pool, *started


@with_and_without_store
@once
async def test_entries_expire_only_after_a_report(world, store):
    pool, worker = await start(world, site(store, expire_after=4))
    assert await worker.report(30)
    await world.until(lambda: not entries(pool), within=2)


@with_and_without_store
@once
async def test_reports_that_always_overlap_do_not_stop_the_expiry(world, store):
    pool, worker = await start(world, site(store, expire_after=4))
    reports, began = [], world.now
    while entries(pool):
        assert world.now < began + 30
        reports.append(worker.report(1))
        await asyncio.sleep(0.7)
    assert all(await asyncio.gather(*reports))


@with_and_without_store
@once
async def test_entries_go_to_a_new_worker_only_after_a_report(world, store):
    pool, worker = await start(world, site(store))
    report = worker.report(6)
    [new] = await pool.add()
    assert await report
    await world.until(lambda: new.views, within=1)
    assert await count(new, by=0) == [1] * len(KEYS)


@with_and_without_store
@once
async def test_the_entries_of_a_stopping_worker_arrive_after_a_short_report(world, store):
    pool, stays, stops = await start(world, site(store), 2)
    report = stays.report(1.5)
    await pool.stop(stops)
    assert await report
    await world.until(lambda: entries(pool) == each_is(1), within=1)


@with_and_without_store
@once
async def test_a_stop_waits_only_briefly_for_long_reports(world, store):
    pool, stays, stops = await start(world, site(store), 2)
    reports = stays.report(60), stops.report(60)
    await asyncio.sleep(0.1)
    stop = asyncio.create_task(pool.stop(stops))
    await world.until(lambda: len(stays.views) == len(KEYS), within=limits.READER_SECONDS + 1)
    await asyncio.gather(stop, *reports, return_exceptions=True)


@with_and_without_store
@once
async def test_a_call_for_a_moved_key_waits_only_briefly_for_a_long_report(world, store):
    pool, worker = await start(world, site(store))
    report, began = worker.report(30), world.now
    [new] = await pool.add()
    assert await count(new) == [2] * len(KEYS)
    assert world.now < began + limits.READER_SECONDS + 2
    await report


@with_and_without_store
@once
async def test_a_call_with_a_short_timeout_survives_the_wait_for_a_report(world, store):
    pool, stays, stops = await start(world, site(store, timeout=1), 2)
    report = stays.report(5)
    await asyncio.sleep(0.1)
    stop = asyncio.create_task(pool.stop(stops))
    await asyncio.sleep(0.1)
    assert await count(stays) == [2] * len(KEYS)
    await asyncio.gather(stop, report)


@once
async def test_a_report_that_waits_for_a_move_still_ends_within_its_timeout(world):
    pool, stays, stops = await start(world, site(None, report_timeout=1), 2)
    reports = []
    for number in range(12):
        reports.append(stays.report(0.6))
        await asyncio.sleep(0.2)
        if number == 3:
            stop = asyncio.create_task(pool.stop(stops))
    await asyncio.gather(stop, *reports)


@asynccontextmanager
async def steady_reports(pool, seconds, every=0.5):
    """Each worker runs reports that overlap. Yields a list, which gets their results at the end."""

    async def repeat():
        while True:
            reports.extend(worker.report(seconds) for worker in pool.workers.values())
            await asyncio.sleep(every)

    reports, results = [], []
    repeating = asyncio.create_task(repeat())
    await asyncio.sleep(seconds)
    yield results
    repeating.cancel()
    results += await asyncio.gather(*reports, return_exceptions=True)


@with_and_without_store
@once
async def test_a_deploy_beside_steady_reports_fails_no_call_and_loses_no_entry(world, store):
    pool, stays, stops = await start(world, site(store), 2)
    async with steady_reports(pool, 2):
        await pool.add()
        await asyncio.sleep(2)
        counts = await asyncio.gather(*(count(stays, [key]) for key in KEYS))
        assert counts == [[2]] * len(KEYS)
        await pool.stop(stops)
        assert await count(stays) == [3] * len(KEYS)


@pytest.mark.parametrize("seconds", [2, pytest.param(5, marks=pytest.mark.slow)])
@once
async def test_entries_reach_a_new_worker_beside_steady_reports(world, seconds):
    pool, _ = await start(world, site(None))
    async with steady_reports(pool, seconds):
        [new] = await pool.add()
        await world.until(lambda: new.views, within=4 * limits.READER_MOVE_SECONDS)


@once
async def test_a_join_changes_no_dict_under_steady_short_reports(world):
    pool, _ = await start(world, site(None))
    async with steady_reports(pool, 1.3, every=0.2) as results:
        [new] = await pool.add()
        await world.until(lambda: new.views, within=limits.READER_MOVE_SECONDS)
    assert {*results} == {True}


@once
async def test_each_change_of_a_long_handover_waits_for_short_reports(world):
    async def keep_changing():
        for number in range(150):
            await readers.until(readers.may_change)
            worker.views[f"arrived{number}"] = 1
            await asyncio.sleep(0.05)

    pool, worker = await start(world, site(None))
    calls = worker.app._features._run.features[Calls]
    readers = calls._executor.handover.groups["count"].readers
    async with steady_reports(pool, 0.3, every=1) as results:
        await on(worker, keep_changing())
    assert {*results} == {True}


@pytest.mark.parametrize("delay", [0.02, 0.08])
@once
async def test_entries_cross_a_slow_link_beside_steady_reports(world, delay):
    pool, stays, stops = await start(world, site(None), 2)
    world.network(delay=(delay, delay))
    async with steady_reports(pool, 1) as results:
        await pool.stop(stops)
    assert len(stays.views) == len(KEYS)
    assert False not in results


@once
async def test_a_move_over_a_fast_link_delays_short_reports_only_briefly(world):
    pool, stays, stops = await start(world, site(None), 2)
    async with steady_reports(pool, 0.06, every=0.04):
        await pool.stop(stops)
        began = world.now
        assert await stays.report(0)
        assert world.now - began < 0.2
    assert len(stays.views) == len(KEYS)
