"""What callers find while a web worker stops or is replaced, in virtual time."""

import asyncio
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._host import phases
from gossip.blocking.lazy_node import StartedNode
from gossip.catalog import TTL, Services
from gossip.catalog.routing.targets import Query
from gossip.contrib._worker_service import WorkerService
from tests.app.pool import on

SERVER = "192.0.2.1"


async def start(world, name, settings=None, **service):
    async def program(_):
        node = gossip.Node(seeds=["caller"], state=True, **{"name": name} | (settings or {}))
        async with node, Services(node) as worker.services:
            worker.service = WorkerService(None, StartedNode(node, lambda _: None))
            await worker.service.register([gossip.Address("0.0.0.0", 80)])
            if not name.startswith("caller"):
                await worker.services.register("web", **{"address": SERVER, "port": 80} | service)
            await asyncio.Event().wait()

    worker = SimpleNamespace()
    worker.host = world.start(program, name)
    await asyncio.sleep(1)
    return worker


async def start_pair(world, **service):
    """Returns a function that gives the caller's lookup, and the worker."""

    async def listed():
        await asyncio.sleep(1)
        return [each.node for each in caller.services.find("web", passing=True)]

    caller = await start(world, "caller")
    old = await start(world, "old", **service)
    assert await listed() == ["old"]
    return listed, old


def request_stop(worker, *, is_replaced):
    return on(worker, phases.stop_requested(worker.service, lambda: is_replaced))


async def replace(world, worker):
    await request_stop(worker, is_replaced=True)
    await world.stop(worker.host)


@gossip.sim.test(seeds=1)
async def test_a_worker_serves_for_half_a_second_after_it_has_withdrawn(world):
    await start(world, "caller")
    worker = await start(world, "old")
    await world.stop(world.hosts[0])  # so that no time goes into telling the caller
    began = world.now
    await request_stop(worker, is_replaced=False)
    assert world.now - began == pytest.approx(0.5, abs=0.02)


@gossip.sim.test(seeds=1)
async def test_a_worker_whose_server_stops_leaves_the_lookups(world):
    listed, old = await start_pair(world)
    await request_stop(old, is_replaced=False)
    assert await listed() == []


@gossip.sim.test(seeds=1)
async def test_a_replaced_worker_stays_listed_for_30_seconds(world):
    listed, old = await start_pair(world, check=TTL(600, status="passing"))
    began = world.now
    await replace(world, old)
    while await listed() and world.now < began + 60:
        pass
    assert 30 <= world.now - began < 31.5


@pytest.mark.parametrize("has_left", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_lookup_beside_a_blocked_loop_finds_a_replaced_worker_once(world, has_left):
    caller = await start(world, "caller")
    old = await start(world, "old")
    assert caller.services.find("web")
    await request_stop(old, is_replaced=True)
    if has_left:
        await world.stop(old.host)
    await asyncio.sleep(1)
    found = caller.services._parts.states.routes.lookup._find_in_snapshot(Query("web", None))
    assert [(each.members, each.weight) for each in found.targets] == [(("old",), 1)]


@gossip.sim.test(seeds=1)
async def test_a_successor_ends_the_listing_for_good(world):
    listed, old = await start_pair(world)
    await replace(world, old)
    new = await start(world, "new")
    assert await listed() == ["new"]
    await world.stop(new.host)
    assert await listed() == []


@gossip.sim.test(seeds=1)
async def test_a_replaced_worker_is_listed_only_while_no_other_server_is(world):
    listed, old = await start_pair(world)
    other = await start(world, "other", address="192.0.2.2")
    await replace(world, old)
    assert await listed() == ["other"]
    await world.stop(other.host)
    assert await listed() == ["old"]


@gossip.sim.test(seeds=1)
async def test_a_server_with_other_tags_does_not_hide_a_replaced_worker(world):
    listed, old = await start_pair(world, tags=["v1"])
    await start(world, "other", address="192.0.2.2", tags=["v2"])
    await replace(world, old)
    assert await listed() == ["old", "other"]


@pytest.mark.parametrize("is_before", [False, True])
@pytest.mark.parametrize("change", ["deregister", "maintain", "fail"])
@gossip.sim.test(seeds=1)
async def test_an_instance_that_is_out_of_use_is_not_kept(world, change, is_before):
    async def apply():
        if change == "fail":
            old.services.report("web", "critical")
        else:
            await getattr(old.services, change)("web")

    listed, old = await start_pair(world, check=TTL(600, status="passing"))
    if not is_before:
        await request_stop(old, is_replaced=True)
    await on(old, apply())
    await asyncio.sleep(0.5)
    await replace(world, old)
    assert await listed() == []


@gossip.sim.test(seeds=1)
async def test_a_worker_whose_master_stops_during_the_drain_is_not_kept(world):
    listed, old = await start_pair(world)
    await on(old, phases.stop_requested(old.service, [False, True].pop))
    await world.stop(old.host)
    assert await listed() == []


@gossip.sim.test(seeds=1)
async def test_a_replaced_worker_that_crashes_is_not_kept(world):
    listed, old = await start_pair(world)
    await start(world, "witness", check=TTL(600), address="192.0.2.2")
    await request_stop(old, is_replaced=True)
    world.kill(old.host)
    await asyncio.sleep(10)
    assert await listed() == []


@gossip.sim.test(seeds=1)
async def test_a_service_at_the_workers_own_port_is_not_kept(world):
    listed, old = await start_pair(world, address="", port=9000)
    await replace(world, old)
    assert await listed() == []


@pytest.mark.parametrize("settings", [{}, {"leave_propagate_delay": 2.0}], ids=["quick", "gossip"])
@gossip.sim.test(seeds=1)
async def test_all_callers_keep_a_worker_that_leaves_without_a_drain(world, settings):
    names = ["caller", *(f"caller-{number}" for number in range(11))]
    callers = [await start(world, name) for name in names]
    old = await start(world, "old", settings)
    await on(old, old.service.withdraw(is_replaced=True))
    await world.stop(old.host)
    await asyncio.sleep(5)
    assert all(each.services.pick("web") for each in callers)


@gossip.sim.test(seeds=1)
async def test_a_replaced_worker_stays_listed_until_its_successor_registers(world):
    """Both workers have the same name."""
    listed, old = await start_pair(world)
    await replace(world, old)
    new = await start(world, "caller-that-has-not-registered", {"name": "old"})
    assert await listed() == ["old"]
    await on(new, new.services.register("web", address=SERVER, port=80))
    await asyncio.sleep(1)
    await world.stop(new.host)
    assert await listed() == []
