"""An app that is hours old, has lost a worker, or replaces its workers often."""

import asyncio
import time
from contextlib import suppress
from functools import partial

import pytest

import gossip.sim
from gossip._app.functions import admission, call_queue, callee, executor, feature, responses
from gossip._native import calls as native
from tests.app.counters import KEYS, URL, count, counter, entries
from tests.app.pool import Pool, on
from tests.virtual.idle_hours import HOUR, idle_for


def booking(app, worker):
    worker.order = []

    @app.function(concurrency=1, timeout=2)
    async def book(number: int) -> None:
        worker.order.append(number)
        await asyncio.sleep(0.1)

    worker.book = book


def let_clock_drift(patch, name, drift):
    """The clock by which one worker times its calls runs at another speed."""
    loop = asyncio.get_running_loop()

    def monotonic():
        process = loop.current_process()
        return loop.time() * (1 + drift * (process is not None and process.host.name == name))

    for module in admission, call_queue, callee, executor, feature, responses, native:
        patch.setattr(module, "monotonic", monotonic)


@pytest.mark.parametrize("drift", [-1e-4, 1e-4])
@gossip.sim.test(seeds=1, within=5 * HOUR)
async def test_the_first_calls_after_idle_hours_get_their_whole_time(world, drift):
    with pytest.MonkeyPatch.context() as patch:
        let_clock_drift(patch, "w0", drift)
        owner, caller = await Pool(world, booking).add(2)
        await idle_for(3 * HOUR)
        await asyncio.gather(*(on(caller, caller.book.at("w0", number)) for number in range(15)))
    assert owner.order == [*range(15)]
    assert owner.node.stats().apps["test"]["function"]["book"]["refused_total"] == 0
    assert not owner.node.problems()


@pytest.mark.parametrize("drift", [-5e-4, 5e-4])
@gossip.sim.test(seeds=1)
async def test_calls_keep_the_estimate_close_to_a_clock_that_drifts(world, drift):
    with pytest.MonkeyPatch.context() as patch:
        let_clock_drift(patch, "w0", drift)
        _, caller = await Pool(world, booking).add(2)
        estimate = caller.app._features.running(feature.Calls).callees["w0"].clock_at
        for _ in range(15):
            await asyncio.sleep(10)
            await on(caller, caller.book.at("w0", 0))
            now = time.monotonic()
            assert estimate(now) == pytest.approx(now * (1 + drift), abs=0.04)


@pytest.mark.parametrize("power_cut", [False, True])
@gossip.sim.test(seeds=1)
async def test_stored_calls_read_their_rows_again_only_after_a_silent_failure(world, power_cut):
    pool = Pool(world, counter)
    *workers, last = await pool.add(3)

    def reads():
        return sum(each.node._serf.store.status()["reads"] for each in workers)

    await asyncio.sleep(3)
    pool.kill(last, power_cut=power_cut)
    await asyncio.sleep(30)
    await count(workers[0])
    await asyncio.sleep(2)
    before = reads()
    await count(workers[0])
    assert (reads() - before >= len(KEYS)) == power_cut


@gossip.sim.test(seeds=1)
async def test_after_one_conflict_a_rejecting_firewall_no_longer_counts_as_a_crash(world):
    a, b, c = await Pool(world, counter).add(3)
    await asyncio.sleep(10)
    world.block([a.host, b.host], [c.host], rejects=True)
    await asyncio.sleep(60)
    counts = []
    for worker in [a, c] * 8:
        await asyncio.sleep(6)
        with suppress(gossip.RequestError):
            counts += await count(worker, ["k"])
    assert counts[:14] == [*range(1, 15)]


@pytest.mark.slow
@pytest.mark.parametrize("store", [None, URL])
@gossip.sim.test(seeds=1)
async def test_entries_expire_although_no_worker_gets_old(world, store):
    pool = Pool(world, partial(counter, store=store, expire_after=160))
    await count((await pool.add(2))[0])
    for age, expected in (150, len(KEYS)), (210, 0):
        while world.now < age:
            [new] = await pool.add()
            await pool.stop(next(iter(pool.workers.values())))
            await asyncio.sleep(7)
            assert not new.node.stats().apps["test"]["function"]["count"].get("scans_total")
        assert len(entries(pool)) == expected
