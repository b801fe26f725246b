"""Waiting adds little load, so an overload ends by itself."""

import asyncio
from collections import Counter

import pytest

import gossip
import gossip.sim
from gossip._app.context import AppContext
from gossip._app.ownership.feature import Ownership
from gossip._app.peers.health import Health
from gossip._app.rate_limit.takes import Takes
from gossip._app.values.codec import pack
from tests.app.pool import Pool, on
from tests.support.calls import count_calls


def declare(app, worker):
    worker.limit = app.limit("logins", 5, per=600)
    worker.patient_limit = app.limit("mails", 5, per=600, timeout=20)

    @app.function(timeout=20)
    async def greet(user: int, seconds: float = 0) -> None:
        await asyncio.sleep(seconds)

    worker.greet = greet


async def start(world, size):
    pool = Pool(world, declare)
    workers = await pool.add(size)
    await asyncio.sleep(3)
    return pool, workers


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_workers_with_little_cpu_time_recover_from_a_crash(world, monkeypatch):
    pool, (*workers, last) = await start(world, 12)
    dispatch, received = AppContext.dispatch, Counter()

    def slowly(app, *message):
        dispatch(app, *message)
        if worker := pool.workers.get(app.local.name):
            received[worker.name] += 1
            backlog = max(0, worker.host.process.stalled_until - app.loop.time())
            world.block_loop(worker.host, backlog + 0.04)

    monkeypatch.setattr(AppContext, "dispatch", slowly)
    pool.kill(last)
    await asyncio.sleep(30)
    received.clear()
    await asyncio.sleep(5)
    assert not received
    for user, worker in enumerate(workers):
        assert (await on(worker, worker.limit.take(user))).sure


@gossip.sim.test(seeds=1)
async def test_pings_and_takes_slow_down_while_a_sync_waits(world, monkeypatch):
    pool, (*healthy, blocked, last) = await start(world, 5)
    world.block_loop(blocked.host, 18)
    pool.kill(last)
    takes = [on(healthy[0], healthy[0].patient_limit.take(user)) for user in range(12)]
    await asyncio.sleep(7)
    pings = count_calls(monkeypatch, Health, "answered")
    attempts = count_calls(monkeypatch, Takes, "_attempt")
    await asyncio.sleep(10)
    assert 0 < len(attempts) < 20 * sum(not each.done() for each in takes)
    assert len(pings) < 20 * len(healthy)
    assert all(each.sure for each in await asyncio.gather(*takes))


@gossip.sim.test(seeds=1)
async def test_takes_of_one_worker_stay_answered_beside_a_frozen_owner(world):
    _, (worker, *_, frozen) = await start(world, 5)
    world.stall(frozen.host, 10)
    takes = await asyncio.gather(*(on(worker, worker.limit.take(user)) for user in range(30)))
    assert all(each.sure for each in takes)


@gossip.sim.test(seeds=1)
async def test_a_member_pings_another_whenever_a_peer_asks(world, monkeypatch):
    _, (older, *_) = await start(world, 3)
    pings = count_calls(monkeypatch, Health, "answered")
    peer = older.app._features._run.context.peers["w1"]
    older.host.process.context.run(peer.send, pack(["limit.owners.probe", "w2"]))
    await asyncio.sleep(1)
    assert len(pings) == 1


@gossip.sim.test(seeds=1)
async def test_few_members_ask_the_others_for_pings_if_all_seem_late(world, monkeypatch):
    _, workers = await start(world, 4)
    messages = count_calls(monkeypatch, AppContext, "dispatch")
    world.network(delay=(0.15, 0.15))
    for worker in workers:
        await asyncio.gather(*(on(worker, worker.limit.take(user)) for user in range(8)))
        await asyncio.sleep(0.5)
    requests = sum(b"limit.owners.probe" in data for *_, data in messages)
    assert 0 < requests <= 2 * (len(workers) - 2)  # the late member does not see the first request


@gossip.sim.test(seeds=1)
async def test_asks_slow_down_while_the_former_owner_refuses_them(world, monkeypatch):
    asks = Counter()

    async def refuse(self, peer, term, name, key):
        asks[key] += 1
        return False

    monkeypatch.setattr(Ownership, "_release_key", refuse)
    pool, [old] = await start(world, 1)
    running = [on(old, old.greet.at_owner(user, 15)) for user in range(6)]
    [new] = await pool.add()
    await asyncio.gather(*running, *(on(new, new.greet.at_owner(user)) for user in range(6)))
    assert 10 < max(asks.values()) < 60


@gossip.sim.test(seeds=1)
async def test_calls_that_are_late_for_lack_of_cpu_time_do_not_blame_concurrency(world):
    def computing(app, worker):
        @app.function(timeout=2)
        async def compute() -> None:
            world.block_loop(worker.host, 0.02)

        worker.compute = compute

    owner, caller = await Pool(world, computing).add(2)
    calls = [on(caller, caller.compute.at("w0")) for _ in range(150)]
    errors = {*map(str, filter(None, await asyncio.gather(*calls, return_exceptions=True)))}
    assert any("lacks CPU time" in each for each in errors)
    assert not any("concurrency" in each for each in errors)
    await asyncio.sleep(2)
    [problem] = owner.node.problems()
    assert "more CPU time" in problem.text
