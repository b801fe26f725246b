"""`exclusive=False`, in virtual time."""

import asyncio
import random
import time
from collections import Counter
from functools import partial

import pytest

import gossip
import gossip.blocking
import gossip.sim
from gossip._app.ownership.view import Servers
from tests.app.pool import Pool, on, story_test
from tests.app.site import block_loop, cut, report_silence

KEY = "prefix"


def declare(app, worker, **options):
    worker.settings, worker.began = {"drain_timeout": 40}, []

    @app.function(**{"exclusive": False, "timeout": 30, **options})
    async def generate(key: str, seconds: float = 0, id: int = 0) -> str:
        worker.began.append(id)
        await asyncio.sleep(seconds)
        return worker.name

    worker.call = lambda *args, key=KEY: on(worker, generate.at_owner(key, *args))


async def ranked(world, count=3, callers=1, **options):
    """Returns the pool, its workers in their order for the key, and members that only call."""
    pool = Pool(world, partial(declare, **options))
    names = [worker.name for worker in await pool.add(count)]
    clients = await pool.add(callers, serve=False)
    await asyncio.sleep(1)
    return pool, [pool.workers[name] for name in Servers(names).ranking(KEY.encode())], *clients


def stats_of(worker):
    return worker.node.stats().apps["test"]["function"]["generate"]


async def timed(call):
    began = time.monotonic()
    return await call, time.monotonic() - began


@gossip.sim.test(seeds=1)
async def test_calls_go_to_the_owner_and_then_to_the_next_members_while_it_is_full(world):
    _, workers, *callers = await ranked(world, callers=3, concurrency=1)
    assert {await caller.call() for caller in callers} == {workers[0].name}
    calls = []
    for caller in callers:  # none of them knows of the others' calls
        calls.append(asyncio.create_task(timed(caller.call(5))))
        await asyncio.sleep(0.1)
    names, seconds = zip(*await asyncio.gather(*calls), strict=True)
    assert (names, max(seconds) < 5.1) == (tuple(worker.name for worker in workers), True)
    assert await callers[2].call() == workers[0].name
    assert [stats_of(caller)["failovers_total"] for caller in callers] == [0, 1, 1]
    assert [stats_of(worker)["refused_total"] for worker in workers] == [0, 0, 0]


@gossip.sim.test(seeds=1)
async def test_a_call_leaves_a_queue_that_does_not_move(world):
    _, workers, caller = await ranked(world, concurrency=1, timeout=10)
    calls = [caller.call(0.5 if number else 9.5, number) for number in range(6)]
    await asyncio.gather(*calls)
    assert sorted(number for worker in workers for number in worker.began) == [*range(6)]
    assert workers[0].began == [0]


@gossip.sim.test(seeds=1)
async def test_a_burst_for_one_key_waits_in_all_members_alike(world):
    _, workers, *callers = await ranked(world, callers=2, concurrency=2)
    calls = [caller.call(1) for caller in callers for _ in range(30)]
    names, seconds = await timed(asyncio.gather(*calls))
    assert Counter(names) == {worker.name: pytest.approx(20, abs=2) for worker in workers}
    assert seconds < 11.5


@gossip.sim.test(seeds=1)
async def test_a_call_avoids_the_queue_that_another_caller_has_filled(world):
    _, (owner, second), caller, other = await ranked(world, 2, callers=2, concurrency=1)
    report_silence(other, second.name, True)
    calls = [second.call(2, key=key) for key in keys_of(second, [owner, second])[:1]]
    calls += [other.call(2) for _ in range(5)]
    await asyncio.sleep(0.1)
    assert await caller.call() == second.name
    await asyncio.gather(*calls)


def keys_of(worker, workers):
    servers = Servers(each.name for each in workers)
    return [key for key in map(str, range(50)) if servers.owner(key.encode()) == worker.name]


@gossip.sim.test(seeds=1)
async def test_calls_go_to_the_next_member_while_the_owner_is_silent(world):
    _, (owner, second, _), caller = await ranked(world)
    world.crash(owner.host)
    await world.until(lambda: caller.node.member(owner.name).silent, step=0.01)
    name, seconds = await timed(caller.call())
    assert (name, seconds < 0.1) == (second.name, True)


@gossip.sim.test(seeds=1)
async def test_a_member_that_stops_finishes_its_calls_and_returns_those_that_wait(world):
    pool, (owner, second), caller = await ranked(world, 2, concurrency=1)
    long, short, waiting = caller.call(20, 1), caller.call(2, 2), caller.call(0, 3)
    await asyncio.sleep(1)
    assert stats_of(owner)["waiting"] == 1
    stop = asyncio.create_task(pool.stop(owner))
    name, seconds = await timed(waiting)
    assert (name, seconds < 1.1) == (second.name, True)
    assert [await caller.call(0, 4), await short, await long] == [*[second.name] * 2, owner.name]
    assert (owner.began, second.began) == ([1], [2, 3, 4])
    await stop


@gossip.sim.test(seeds=1)
async def test_with_failover_a_call_also_passes_over_a_blocked_owner(world):
    _, (owner, second, _), caller = await ranked(world, failover=True)
    block_loop(world, owner.host, 3)
    name, seconds = await timed(caller.call())
    assert (name, seconds < 0.6) == (second.name, True)


@gossip.sim.test(seeds=1)
async def test_calls_stay_exclusive_while_one_worker_lacks_the_option(world):
    pool, workers, caller = await ranked(world, 2, concurrency=1)
    [other] = await pool.add(1, partial(declare, exclusive=True, concurrency=1))
    await asyncio.sleep(1)
    for worker in workers[0], other:
        key = keys_of(worker, [*workers, other])[0]
        calls = [each.call(1, key=key) for each in (caller, other, *workers)]
        assert {*await asyncio.gather(*calls)} == {worker.name}
    last = caller.call(5, key=key)
    await asyncio.sleep(0.1)
    stop = asyncio.create_task(pool.stop(other))
    await asyncio.sleep(1)
    # The two responses come from different workers, so they may arrive in either order.
    _, seconds = await timed(caller.call(key=key))
    assert seconds > 3.9  # the rest of the last call
    assert await last == other.name
    await stop
    await asyncio.sleep(1)
    assert len({*await asyncio.gather(caller.call(1), caller.call(1))}) == 2


@gossip.sim.test(seeds=1)
async def test_a_function_that_is_declared_late_gets_the_option_too(world):
    workers = await Pool(world, lambda app, worker: None).add(2)
    for worker in workers:
        worker.host.process.context.run(declare, worker.app, worker, concurrency=1)
    await asyncio.sleep(2)
    assert len({*await asyncio.gather(workers[0].call(1), workers[0].call(1))}) == 2


@pytest.mark.slow
@pytest.mark.parametrize("has_cut_link", [False, True])
@story_test()
async def test_a_deploy_under_long_calls_delays_none_and_runs_each_once(world, has_cut_link):
    pool, old, caller = await ranked(world, 4, concurrency=10)
    workers, calls, draw = [*old], [], random.Random(world.seed)
    if has_cut_link:
        cut(world, old[2].host, old[3].host)

    async def wait_of_a_call(id):
        seconds = draw.choice([2, 4, 8, 20])
        return (await timed(caller.call(seconds, id, key=draw.choice("abc"))))[1] - seconds

    async def deploy():
        await asyncio.sleep(10)
        for worker in old:
            workers.extend(await pool.add())
            await pool.stop(worker)

    deploying = asyncio.create_task(deploy())
    while not deploying.done():
        calls.append(asyncio.create_task(wait_of_a_call(len(calls))))
        await asyncio.sleep(0.4)
    await deploying
    assert max(await asyncio.gather(*calls)) < 0.2
    assert sorted(id for worker in workers for id in worker.began) == [*range(len(calls))]


@pytest.mark.parametrize("app", [gossip.App, gossip.blocking.App])
def test_it_is_refused_with_a_handover_dict(app):
    with pytest.raises(gossip.ArgumentError, match="exclusive=False cannot be used with handover"):
        app("test").function(exclusive=False, handover=gossip.Entries[str, int]())(lambda key: None)
