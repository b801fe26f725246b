"""The plain loads of a cache run on a bounded number of threads, and never deadlock."""

import asyncio
import time

import pytest

import gossip
import gossip.blocking
import gossip.sim
from gossip._app import limits
from tests.app.pool import Pool, on

THREADS = 4


@pytest.fixture(autouse=True)
def few_threads(monkeypatch):
    monkeypatch.setattr(limits, "LOAD_THREADS", THREADS)
    monkeypatch.setattr(limits, "LOAD_THREADS_MAX", 3 * THREADS)


def with_cache(load, **options):
    """Declares `worker.cache`, which counts the loads that run at a time."""

    def declare(app, worker):
        worker.running = worker.most = worker.loads = 0

        @app.cache(ttl=600, **options)
        def cache(key: int) -> int:
            worker.running += 1
            worker.loads += 1
            worker.most = max(worker.most, worker.running)
            try:
                return load(worker, key)
            finally:
                worker.running -= 1

        @app.function(timeout=60)
        async def get(key: int) -> int:
            return await cache.get(key)

        worker.cache, worker.get = cache, get

    return declare


async def get_all(worker, keys):
    gets = (on(worker, worker.cache.get(key)) for key in keys)
    return await asyncio.gather(*gets, return_exceptions=True)


@gossip.sim.test
async def test_slow_loads_share_a_bounded_number_of_threads(world):
    [worker] = await Pool(world, with_cache(lambda _, key: time.sleep(3) or key)).add()
    assert await get_all(worker, range(20)) == [*range(20)]
    assert worker.most == THREADS


@pytest.mark.parametrize(("seconds", "keys", "most"), [(1, 25, 12), (3, 20, 20)])
@gossip.sim.test(seeds=1)
async def test_a_cold_cache_gets_the_threads_that_it_needs_to_load_in_time(
    world, monkeypatch, seconds, keys, most
):
    monkeypatch.setattr(limits, "LOAD_THREADS_MAX", 100)
    declare = with_cache(lambda _, key: time.sleep(seconds) or key, timeout=5)
    [worker] = await Pool(world, declare).add()
    assert await get_all(worker, range(keys)) == [*range(keys)]
    assert THREADS < worker.most <= most


@pytest.mark.parametrize(
    ("is_warm", "stall", "most"),
    [(False, 8, THREADS), (True, 8, THREADS), (True, 14, THREADS), (True, 22, 2 * THREADS)],
)
@gossip.sim.test(seeds=1)
async def test_a_stall_of_the_database_is_not_taken_for_slow_loads(world, is_warm, stall, most):
    def load(_, key):
        time.sleep(max(0, locked_until - time.monotonic()) + 0.3)
        return key

    [worker] = await Pool(world, with_cache(load)).add()
    locked_until = 0
    await get_all(worker, [-1] * is_warm)
    locked_until = time.monotonic() + stall
    assert await get_all(worker, range(30)) == [*range(30)]
    assert worker.most == most


@pytest.mark.parametrize(("pause", "seconds"), [(0, 11), (31, 20)])
@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_cache_whose_loads_were_fast_gets_threads_for_slow_ones(
    world, monkeypatch, pause, seconds
):
    monkeypatch.undo()  # the real bounds
    declare = with_cache(lambda _, key: time.sleep(seconds if key >= 0 else 0.02) or key)
    [worker] = await Pool(world, declare).add()
    await get_all(worker, [-1])
    await asyncio.sleep(pause)
    assert await get_all(worker, range(100)) == [*range(100)]


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_fast_loads_between_slow_ones_do_not_hide_the_need_for_threads(world, monkeypatch):
    monkeypatch.setattr(limits, "LOAD_THREADS_MAX", 100)
    [worker] = await Pool(world, with_cache(lambda _, key: time.sleep(key % 2 * 10) or key)).add()
    assert await get_all(worker, range(40)) == [*range(40)]


@pytest.mark.parametrize("threads", [2, 20])
@gossip.sim.test(seeds=1)
async def test_a_given_number_of_threads_holds_even_if_gets_time_out(world, threads):
    declare = with_cache(lambda *_: time.sleep(1) or 0, timeout=1.5, threads=threads)
    [worker] = await Pool(world, declare).add()
    assert (await get_all(worker, range(25))).count(0) == worker.most == threads
    await asyncio.sleep(2)


@pytest.mark.parametrize(
    ("threads", "load"), [(0, abs), (1.5, abs), (True, abs), (4, asyncio.sleep)]
)
def test_an_unusable_number_of_threads_is_refused(threads, load):
    with pytest.raises(gossip.ArgumentError, match="threads "):
        gossip.App("test").cache(ttl=1, threads=threads)(load)


@pytest.mark.slow
@gossip.sim.test
async def test_a_load_does_not_begin_after_its_timeout(world):
    [worker] = await Pool(world, with_cache(lambda *_: time.sleep(5), timeout=2)).add()
    assert {*map(type, await get_all(worker, range(20)))} == {gossip.TimeoutExpired}
    in_time = worker.loads
    await asyncio.sleep(60)
    assert worker.loads == in_time < 20


@pytest.mark.slow
@gossip.sim.test
async def test_loads_that_hang_neither_stop_their_cache_nor_take_ever_more_threads(world):
    def load(_, key):
        time.sleep(100 if key < 100 else 0)
        return key

    [worker] = await Pool(world, with_cache(load, timeout=2)).add()
    await get_all(worker, range(THREADS))
    assert await get_all(worker, range(100, 120)) == [*range(100, 120)]
    for first in range(10, 60, 10):
        await get_all(worker, range(first, first + 10))
    assert worker.most == 3 * THREADS

    await asyncio.sleep(200)
    worker.most = 0  # the bound is back afterwards
    gets = asyncio.ensure_future(get_all(worker, range(60, 80)))
    await asyncio.sleep(0.2)
    assert worker.most == THREADS
    await gets
    await asyncio.sleep(200)


@pytest.mark.slow
@gossip.sim.test
async def test_loads_that_get_other_keys_of_their_cache_do_not_wait_for_a_thread(world):
    def load(worker, key):
        time.sleep(0.01)
        return key if key >= 200 else worker.cache.blocking.get(key + 100)

    [worker] = await Pool(world, with_cache(load, timeout=0.9)).add()
    assert await get_all(worker, range(20)) == [*range(200, 220)]
    assert worker.most == 3 * THREADS


@pytest.mark.slow
@gossip.sim.test
async def test_loads_that_wait_for_each_other_through_another_member_do_not_deadlock(world):
    def load(worker, key):
        time.sleep(0.01)
        other = "w1" if worker.name == "w0" else "w0"
        return key if key >= 100 else worker.get.blocking.at(other, key + 100)

    workers = await Pool(world, with_cache(load)).add(2)
    await asyncio.sleep(5)
    results = await asyncio.gather(*(get_all(worker, range(12)) for worker in workers))
    assert results == [[*range(100, 112)]] * 2

    workers[0].most = 0  # the bound is back afterwards
    await get_all(workers[0], range(200, 220))
    assert workers[0].most == THREADS


def a_quarter_is_slow(_, key):
    time.sleep(0.001 if key % 4 else 5)
    return key


@gossip.sim.test(seeds=1)
async def test_a_cold_cache_gets_threads_if_only_some_loads_are_slow(world):
    [worker] = await Pool(world, with_cache(a_quarter_is_slow, timeout=10)).add()
    assert await get_all(worker, range(40)) == [*range(40)]


@gossip.sim.test(seeds=1)
async def test_a_warm_cache_gets_no_threads_for_a_stall_of_some_keys(world):
    [worker] = await Pool(world, with_cache(a_quarter_is_slow, timeout=14)).add()
    for key in -1, -2, -3:
        await get_all(worker, [key])
        await asyncio.sleep(6)
    gets = asyncio.ensure_future(get_all(worker, range(24)))
    await asyncio.sleep(4.95)
    assert worker.most == THREADS
    await gets


@gossip.sim.test(seeds=1)
async def test_a_new_cache_gets_no_threads_if_the_database_stalls_during_its_loads(
    world, monkeypatch
):
    def load(_, key):
        time.sleep((0.01, 0.02, 0.05, 0.1, 0.2)[key % 5])
        if time.monotonic() > stalls_at:
            time.sleep(max(0, stalls_at + 4 - time.monotonic()))
        return key

    monkeypatch.undo()  # the real bounds
    [worker] = await Pool(world, with_cache(load, timeout=10)).add()
    stalls_at = time.monotonic() + 0.305
    assert await get_all(worker, range(200)) == [*range(200)]
    assert worker.most == limits.LOAD_THREADS
