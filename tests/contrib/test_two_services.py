"""Services in one pool: the default names that they share, and the metrics of only one."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip.catalog import Services
from gossip.contrib.channels import GossipChannelLayer
from gossip.contrib.fastapi import metrics, service_metrics
from gossip.contrib.limits import AsyncGossipStorage
from gossip.contrib.socketio import AsyncGossipManager


async def rooms(node, *name):
    await AsyncGossipManager(*name, node=node).start()


async def groups(node, *name):
    await GossipChannelLayer(1000, None, *name, node=node).new_channel()


async def limits(node, name=""):
    await AsyncGossipStorage(f"async+gossip://{name}", node=node).get("key/1/1/second")


async def worker(name, use=None, *arguments):
    async with gossip.Node(name, topics=True, state=True) as node, Services(node) as services:
        await services.register(name.partition("-")[0], port=80)
        if use is not None:
            await use(node, *arguments)
        await asyncio.Future()


@pytest.mark.parametrize("use", [rooms, groups, limits])
@gossip.sim.test(seeds=1)
async def test_a_default_that_two_services_share_is_logged_once(world, use, caplog):
    hosts = [await world.run(worker, name, use) for name in ("shop-1", "admin-1")]
    await world.run(worker, "billing-1")
    await asyncio.sleep(70)
    assert caplog.text.count("admin-1: the services admin, shop share their") == 1
    assert f"{use.__name__}: give each" in caplog.text
    assert [host.node.problems() for host in hosts] == [(), ()]


@pytest.mark.parametrize(
    ("use", "name"), [(rooms, "socketio"), (groups, "asgi"), (limits, "limits")]
)
@gossip.sim.test(seeds=1)
async def test_an_explicit_name_silences_the_warning(world, use, name, caplog):
    for each in "shop-1", "admin-1":
        await world.run(worker, each, use, name)
    await asyncio.sleep(15)
    assert "share their" not in caplog.text


@gossip.sim.test(seeds=1)
async def test_the_workers_of_one_service_do_not_warn(world, caplog):
    for each in "shop-1", "shop-2":
        await world.run(worker, each, rooms)
    await asyncio.sleep(15)
    assert "share their" not in caplog.text


@gossip.sim.test(seeds=1)
async def test_service_metrics_has_only_the_workers_of_its_own_service(world):
    async def workers_in(route):
        lines = (await route(node)).body.decode().splitlines()
        return sorted(each.split('"')[1] for each in lines if each.startswith("gossip_worker_up"))

    for each in "shop-1", "admin-1":
        await world.run(worker, each)
    async with gossip.Node("shop-2", state=True) as node, Services(node) as services:
        with pytest.raises(gossip.StateError, match="GOSSIP_SERVICE"):
            await service_metrics(node)
        await services.register("shop", port=80)
        await asyncio.sleep(1)
        assert await workers_in(metrics) == ["admin-1", "shop-1", "shop-2"]
        assert await workers_in(service_metrics) == ["shop-1", "shop-2"]
