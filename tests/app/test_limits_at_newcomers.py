"""Workers that start at the same time: one may get counts after it has released to the others."""

import asyncio
import socket
import threading
from functools import partial

import pytest

import gossip.sim
from gossip._app import limits
from gossip._app.ownership.feature import Ownership
from gossip._app.rate_limit.feature import RateLimits
from gossip._native.limiter import Take
from gossip._native.udp import Endpoint
from tests.app.pool import Pool, on
from tests.app.site import cut
from tests.support.fuzz_limiter import LimiterTarget

KEYS = range(500)


def declare(app, worker):
    worker.limit = app.limit("logins", 1, per=3600)


def owners_of(worker):
    [owners] = worker.app._features._run._owners
    return owners


async def take_all(worker):
    return await asyncio.gather(*(on(worker, worker.limit.take(key)) for key in KEYS))


def delay_releases(worker):
    """Returns the event that lets them begin."""
    releases, may_begin = owners_of(worker)._releases, asyncio.Event()
    release = releases._release

    async def delayed(receivers):
        await may_begin.wait()
        await release(receivers)

    releases._release = delayed
    return may_begin


def ignore_statuses(worker, name):
    owners = owners_of(worker)
    record = owners._record
    owners._record = lambda peer, status: None if peer.name == name else record(peer, status)


async def a_worker_with_all_counts(world):
    pool = Pool(world, declare)
    [old] = await pool.add()
    assert all(await take_all(old))
    return pool, old


async def newcomers_before_the_release(world, count):
    """One more newcomer is cut off from the old worker, so it relies on vouches."""
    pool, old = await a_worker_with_all_counts(world)
    may_release = delay_releases(old)
    voucher, *others = await pool.add(count)
    cut(world, far := pool.start(), old.host)
    await world.until(lambda: far.name in pool.workers)
    await asyncio.sleep(2)
    return voucher, others, may_release


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_newcomer_that_settles_passes_its_counts_on_before_its_vouch_counts(world):
    voucher, _, may_release = await newcomers_before_the_release(world, 1)
    may_release.set()
    await world.until(lambda: owners_of(voucher).settled)
    results = await take_all(voucher)
    assert not any(results)
    # A sixth of the keys needs the cut link. Their takes must not hold up the others.
    assert sum(each.sure for each in results) > len(KEYS) * 3 // 4


@pytest.mark.slow
@pytest.mark.parametrize("slow_down", [delay_releases, partial(ignore_statuses, name="w0")])
@gossip.sim.test(seeds=1)
async def test_a_vouch_does_not_cover_the_counts_that_went_to_other_newcomers(world, slow_down):
    voucher, others, may_release = await newcomers_before_the_release(world, 3)
    for worker in others:
        slow_down(worker)
    may_release.set()
    await world.until(lambda: owners_of(voucher).settled)
    assert not any(await take_all(voucher))


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_vouch_does_not_cover_the_counts_of_newcomers_that_stop_again(world):
    voucher, others, may_release = await newcomers_before_the_release(world, 3)
    for worker in others:
        delay_releases(worker)
    may_release.set()
    await world.until(lambda: owners_of(voucher).settled)
    stops = asyncio.gather(*(world.stop(worker.host) for worker in others))
    await world.until(lambda: all(owners_of(each).phase == "draining" for each in others))
    assert not any(await take_all(voucher))
    await stops


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_leaver_that_has_released_only_to_a_starting_member_counts_as_lost(world):
    pool, leaver = await a_worker_with_all_counts(world)
    newcomers = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Ownership, "_has_met_the_pool", lambda _: False)
        for _ in range(2):
            pool.start(lambda app, worker: (declare(app, worker), newcomers.append(worker)))
        stop = asyncio.ensure_future(pool.stop(leaver))
        await asyncio.sleep(0.5)
    # From now on the leaver hears nothing of w2, which becomes active meanwhile.
    ignore_statuses(leaver, "w2")
    owners_of(leaver).members.merge = lambda rows: None
    may_release = delay_releases(leaver)
    await world.until(lambda: all(owners_of(w).phase == "active" for w in newcomers))
    await asyncio.sleep(0.5)
    may_pass_on = delay_releases(newcomers[0])
    may_release.set()
    await stop
    assert not any(await take_all(newcomers[1]))
    may_pass_on.set()
    assert all(each.sure and not each.allowed for each in await take_all(newcomers[1]))


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_newcomer_admits_nothing_while_only_gossip_knows_the_member_with_the_counts(world):
    async def relay(name):
        async with gossip.Node(name, seeds=["w0"]):
            await asyncio.Event().wait()

    pool, old = await a_worker_with_all_counts(world)
    await world.run(relay, "relay")
    await asyncio.sleep(2)
    old.stopping = True  # it is no seed
    cut(world, host := pool.start(seeds=["relay"]), old.host)
    await world.until(lambda: host.name in pool.workers)
    new = pool.workers[host.name]
    assert owners_of(new).waits.strangers == ["w0"]
    assert await on(new, new.limit.take(KEYS[0])) == (False, 0, 1, False)


@pytest.mark.parametrize("taker", ["the newcomer", "the old worker"])
@gossip.sim.test(seeds=1)
async def test_a_take_that_waits_for_a_release_ends_as_soon_as_that_has_come(world, taker):
    world.network(delay=(0.0001, 0.0001))
    pool = Pool(world, declare)
    [old] = await pool.add()
    may_release = delay_releases(old)
    [new] = await pool.add()
    worker = new if taker == "the newcomer" else old
    takes = [on(worker, worker.limit.take(key)) for key in range(20)]
    await asyncio.sleep(0.001)
    assert not all(each.done() for each in takes)
    may_release.set()
    began = world.now
    assert all(await asyncio.gather(*takes))
    assert world.now - began < limits.RETRY_FIRST_SECONDS / 2


@gossip.sim.test(seeds=1)
async def test_new_views_do_not_use_up_the_first_pauses_of_a_take(world):
    pool = Pool(world, declare)
    [old] = await pool.add()
    delay_releases(old)
    [new] = await pool.add()
    takes = new.app._features.running(RateLimits).takes
    waiting = [on(new, new.limit.take(key)) for key in range(20)]
    for _ in range(20):
        await asyncio.sleep(0.001)
        takes.on_view()
    assert takes._first_requests
    for each in waiting:
        each.cancel()


def test_a_new_view_wakes_a_thread_that_waits_for_a_response():
    target = LimiterTarget()
    take = Take(target.limiter, 1, 5, 10**9, 1, target.now)
    with socket.socket(type=socket.SOCK_DGRAM) as unused:
        take.send(target.now, Endpoint(unused.fileno(), False, target.node, apart=True))
    assert take.asked
    thread = threading.Thread(target=take.wait, args=[600], daemon=True)
    thread.start()
    target.limiter.set_view([], [])
    thread.join(20)
    assert not thread.is_alive()
