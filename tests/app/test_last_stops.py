"""Running work keeps an owner for each key when all workers stop. test_promises.py has random
orders; these are the ones that chance seldom finds, and what the promise must not cost."""

import asyncio
import itertools
from typing import Any

import pytest
from fastapi import FastAPI

import gossip
import gossip.sim
from gossip._app import limits
from gossip._app.functions.feature import Calls
from gossip._app.jobs.stored import StoredJobs
from gossip.contrib.fastapi import lifespan
from tests.app.bank import Bank
from tests.app.pool import SEEDS, Pool, on


async def begin_transfer(world, bank, worker, seconds):
    """The call runs in this worker."""
    begun = bank.begun
    call = on(worker, worker.transfer.at(worker.name, 1, seconds))
    await world.until(lambda: bank.begun > begun, step=0.001)
    return call


async def seconds_to_stop(pool, *workers, after=0):
    await asyncio.sleep(after)
    began = pool.world.now
    await pool.stop(*workers)
    return pool.world.now - began


@pytest.mark.parametrize("order", [*itertools.permutations(range(3))], ids=str)
@gossip.sim.test(seeds=SEEDS)
async def test_a_promise_outlives_the_worker_that_gave_it(world, order):
    bank = Bank(world)
    pool = bank.pool
    workers = await pool.add(3)
    call = await begin_transfer(world, bank, workers[order[0]], 3)
    stops = [seconds_to_stop(pool, workers[each], after=n / 2) for n, each in enumerate(order)]
    _, second, third = await asyncio.gather(*stops)
    await call
    assert second < 1 < third < 3


@pytest.mark.parametrize("count", [2, 3])
@pytest.mark.parametrize("delay", [0, 0.05, 0.15, -0.05, -0.15])
@gossip.sim.test(seeds=SEEDS)
async def test_workers_whose_requests_cross_do_not_rely_on_each_other(world, count, delay):
    bank = Bank(world)
    pool = bank.pool
    workers = await pool.add(count)
    calls = [await begin_transfer(world, bank, each, 3) for each in workers]
    world.network(delay=(0.1, 0.1))
    workers = workers if delay > 0 else workers[::-1]
    stops = [seconds_to_stop(pool, each, after=n * abs(delay)) for n, each in enumerate(workers)]
    assert max(await asyncio.gather(*stops)) < 8
    await asyncio.gather(*calls)


@gossip.sim.test(seeds=SEEDS)
async def test_a_promise_that_is_read_together_with_its_givers_request_does_not_count(world):
    bank = Bank(world)
    first, second = await bank.pool.add(2)
    call = await begin_transfer(world, bank, first, 3)
    world.network(delay=(0.1, 0.1))
    stops = asyncio.gather(
        seconds_to_stop(bank.pool, first), seconds_to_stop(bank.pool, second, after=0.15)
    )
    await asyncio.sleep(0.05)
    world.stall(first.host, 0.4)
    await asyncio.gather(stops, call)


@gossip.sim.test(seeds=1)
async def test_a_promise_that_has_ended_is_not_taken_over(world):
    worker, *_ = await Bank(world).pool.add(3)
    keeper = worker.app._features.running(Calls)._executor.keeper
    keeper._on_done(keeper.peers["w1"])
    assert keeper._on_keep(keeper.peers["w2"], ["w1"], False)
    assert keeper._promised == {"w2"}


@gossip.sim.test(seeds=SEEDS)
async def test_a_job_whose_claim_is_under_way_counts_as_running(world, monkeypatch):
    bank, claim, stops = Bank(world), StoredJobs.claim, []

    async def slow_claim(*arguments):
        has_won = await claim(*arguments)
        if bank.is_payday:
            stops.append(worker)
            await asyncio.sleep(0.5)
        return has_won

    monkeypatch.setattr(StoredJobs, "claim", slow_claim)
    pool = bank.pool
    [worker] = await pool.add()
    await asyncio.sleep(2.5)
    bank.is_payday = True
    await world.until(lambda: stops, step=0.01)
    await pool.stop(worker)
    assert (bank.begun, bank.ended) == (1, 1)


def with_another_function(bank):
    def declare(app, worker):
        bank.declare(app, worker)

        @app.function()
        async def audit(account: int) -> None:
            await asyncio.sleep(2)
            await audit_trail.at_owner(account)

        @app.function()
        async def audit_trail(account: int) -> None:
            pass

        worker.audit = audit

    return declare


@gossip.sim.test(seeds=SEEDS)
async def test_a_worker_that_lacks_a_function_is_not_relied_on(world):
    bank = Bank(world)
    pool = bank.pool
    await pool.add()
    [auditor] = await pool.add(declare=with_another_function(bank))
    call = on(auditor, auditor.audit.at_owner(1))
    assert await seconds_to_stop(pool, auditor, after=0.5) < 3
    await call


@gossip.sim.test(seeds=SEEDS)
async def test_a_deploy_that_removes_a_function_refuses_no_call_and_does_not_wait_for_new_ones(
    world,
):
    bank = Bank(world)
    pool = bank.pool
    [old] = await pool.add(declare=with_another_function(bank))
    await pool.add()
    [client] = await pool.add(serve=False)
    await begin_transfer(world, bank, old, 4)
    stop, calls = asyncio.ensure_future(seconds_to_stop(pool, old)), []
    while not stop.done():
        calls.append(on(client, client.transfer.at_owner(len(calls), 0.5)))
        await on(client, client.add.with_timeout(1).at_owner(len(calls), 1))
        await asyncio.sleep(0.05)
    await asyncio.gather(*calls)
    assert stop.result() < 5


def shop(*functions, store=None, has_cart=True):
    """`checkout` waits, and then calls the first of these functions. Those whose names begin with
    "cart" share the dict."""

    def declare(app, worker):
        worker.settings["store"] = store
        carts = gossip.Entries[Any, Any]()
        worker.carts = carts.local

        async def put(user: int) -> None:
            carts[user] = 1

        def add_function(name):
            async def other(user: int) -> None:
                pass

            other.__name__ = other.__qualname__ = name
            return app.function(handover=carts if name.startswith("cart") else None)(other)

        if has_cart:
            worker.put = app.function(handover=carts)(put)
        others = [*map(add_function, functions)]

        @app.function(timeout=60)
        async def checkout(seconds: float) -> None:
            await asyncio.sleep(seconds)
            await others[0].at_owner(0)

        worker.checkout = checkout

    return declare


async def fill_carts(worker):
    for user in range(40):
        await on(worker, worker.put.at_owner(user))


@pytest.mark.parametrize("old_workers", [1, 2])
@pytest.mark.parametrize(
    ("old", "new"),
    [(["mail"], []), (["mail"], ["send"]), (["cart_sum"], []), (["cart_sum"], ["cart_total"])],
    ids=["removed", "renamed", "removed from the dict", "renamed in the dict"],
)
@gossip.sim.test(seeds=SEEDS)
async def test_a_hung_call_holds_no_entries_when_a_deploy_takes_a_function_away(
    world, old, new, old_workers
):
    pool = Pool(world, shop(*old))
    leavers = await pool.add(old_workers)
    await fill_carts(leavers[0])
    [successor] = await pool.add(declare=shop(*new))
    call = on(leavers[0], leavers[0].checkout.at(leavers[0].name, 50))
    await asyncio.sleep(0.1)
    stop = asyncio.ensure_future(pool.stop(*leavers))
    await asyncio.sleep(4)
    assert len(successor.carts) == 40
    await asyncio.gather(stop, call, return_exceptions=True)


@pytest.mark.parametrize(
    ("case", "seconds"),
    [("short", 2.5), ("store", 8), ("no entries", 8), ("other dict", 8), ("both stop", 8)],
)
@gossip.sim.test(seeds=SEEDS)
async def test_work_keeps_a_function_that_others_lack_unless_entries_are_at_risk(
    world, case, seconds
):
    store = "postgresql://db/shop" if case == "store" else None
    pool = Pool(world, shop("send", store=store, has_cart=case != "other dict"))
    [other] = await pool.add()
    [leaver] = await pool.add(declare=shop("mail", store=store))
    if case != "no entries":
        await fill_carts(leaver)
    leavers = [other, leaver] if case == "both stop" else [leaver]
    calls = [on(each, each.checkout.at(each.name, seconds)) for each in leavers]
    await seconds_to_stop(pool, *leavers, after=0.1)
    await asyncio.gather(*calls)


@pytest.mark.parametrize("is_routed", [False, True])
@gossip.sim.test(seeds=SEEDS)
async def test_the_last_worker_does_not_work_through_the_queue_of_a_client(world, is_routed):
    def declare(app, worker):
        @app.function()
        async def log(order: int) -> None:
            logged.append(order)

        @app.function(concurrency=1, exclusive=not is_routed)
        async def ship(order: int) -> None:
            await asyncio.sleep(1)
            await log.at_owner(order)

        worker.ship = ship

    pool, logged = Pool(world, declare), []
    [worker] = await pool.add()
    [client] = await pool.add(serve=False)
    calls = [on(client, client.ship.at_owner(order)) for order in range(6)]
    assert await seconds_to_stop(pool, worker, after=0.5) < 1.5
    outcomes = await asyncio.gather(*calls, return_exceptions=True)
    assert [type(each) for each in outcomes] == [type(None), *[gossip.UnavailableError] * 5]
    assert logged == [0]


@pytest.mark.parametrize("peer", ["stays", "is blocked"])
@gossip.sim.test(seeds=SEEDS)
async def test_beside_a_peer_the_keys_go_before_the_work_has_ended(world, peer):
    bank = Bank(world)
    pool = bank.pool
    [leaver] = await pool.add()
    [other] = await pool.add()
    ownership = leaver.app._features.running(Calls).ownership
    call = await begin_transfer(world, bank, leaver, 5)
    if peer == "is blocked":
        world.stall(other.host, 3)
    stop = asyncio.ensure_future(pool.stop(leaver))
    within = 0.1 + (limits.KEEP_SECONDS if peer == "is blocked" else 0)
    await world.until(lambda: ownership.phase == "draining", within=within, step=0.01)
    await asyncio.gather(call, stop)


@gossip.sim.test(seeds=SEEDS)
async def test_the_crash_of_a_leaver_ends_the_promise(world):
    bank = Bank(world)
    pool = bank.pool
    leaver, keeper = await pool.add(2)
    await begin_transfer(world, bank, leaver, 9)
    stop = asyncio.ensure_future(pool.stop(leaver))
    last = asyncio.ensure_future(seconds_to_stop(pool, keeper, after=0.5))
    await asyncio.sleep(1.5)
    stop.cancel()
    world.kill(leaver.host)
    assert 1 <= await last < 5


@pytest.mark.parametrize("slow_worker", ["a", "b"])
@gossip.sim.test(seeds=SEEDS)
async def test_two_workers_that_keep_an_app_for_each_other_stop_with_their_work(world, slow_worker):
    calls = []

    async def worker(name):
        shop, search = gossip.App("shop"), gossip.App("search")

        @search.function()
        async def index(order: int) -> None:
            pass

        @shop.function()
        async def pay(order: int) -> None:
            await asyncio.sleep(3)
            await index.at_owner(order)

        @shop.task(keys=[*range(8)])
        async def feed(number: int) -> None:
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(0.1 if name == slow_worker else 0)

        async with lifespan(lambda: gossip.Node(name), shop, search)(FastAPI()):
            await asyncio.sleep(20)
            calls.append(asyncio.ensure_future(pay.at(name, 1)))
            await asyncio.Event().wait()

    async def stop(host):
        await asyncio.sleep(0 if host is hosts["ab".index(slow_worker)] else 0.02)
        await world.stop(host)

    hosts = [await world.run(worker, name) for name in "ab"]
    await world.until(lambda: len(calls) == 2, step=0.01)
    began = world.now + 0.1
    await asyncio.sleep(0.1)
    await asyncio.gather(*map(stop, hosts), *calls)
    assert world.now - began < 4
