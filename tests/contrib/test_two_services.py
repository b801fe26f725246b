"""Services in one pool: the default names that they must not share, and the metrics of only one."""

import asyncio
from contextlib import asynccontextmanager
from functools import partial

import pytest

import gossip
import gossip.sim
from gossip.blocking.lazy_node import StartedNode
from gossip.catalog import Services
from gossip.contrib._worker_service import Setting, WorkerService
from gossip.contrib.channels import GossipChannelLayer
from gossip.contrib.fastapi import metrics, service_metrics
from gossip.contrib.limits import AsyncGossipStorage
from gossip.contrib.socketio import AsyncGossipManager


def rooms(node, *name):
    return AsyncGossipManager(*name, node=node)


def groups(node, *name):
    return GossipChannelLayer(1000, None, *name, node=node)


def limits(node, name=""):
    return AsyncGossipStorage(f"async+gossip://{name}", node=node)


REMEDIES = {rooms: 'channel="socketio"', groups: '"prefix": "asgi"', limits: "gossip://shop-limits"}


@asynccontextmanager
async def shop(**settings):
    """Yields the node of a web worker, and what its server calls once it listens."""
    async with gossip.Node("shop-1", topics=True, state=True, **settings) as node:
        service = WorkerService(Setting("shop", 80), StartedNode(node, lambda _: None))
        yield node, partial(service.register, [gossip.Address("0.0.0.0", 80)])
        await service.close()


async def worker(name):
    async with gossip.Node(name, state=True) as node, Services(node) as services:
        await services.register(name.partition("-")[0], port=80)
        await asyncio.Future()


@pytest.mark.parametrize("use", REMEDIES)
@gossip.sim.test(seeds=1)
async def test_a_service_with_a_default_name_is_not_registered(world, use):
    async with shop() as (node, register):
        _adapter = use(node)
        with pytest.raises(gossip.ConfigError, match=REMEDIES[use]):
            await register()
        assert not node.state


@pytest.mark.parametrize("use", REMEDIES)
@gossip.sim.test(seeds=1)
async def test_a_registered_service_cannot_begin_to_use_a_default_name(world, use):
    async with shop() as (node, register):
        await register()
        for _ in range(2):
            with pytest.raises(gossip.ConfigError, match=REMEDIES[use]):
                use(node)


@pytest.mark.parametrize("use", REMEDIES)
@gossip.sim.test(seeds=1)
async def test_a_program_that_registers_by_itself_is_refused_in_either_order(world, use):
    async with gossip.Node("a", topics=True, state=True) as node, Services(node) as services:
        _adapter = use(node)
        with pytest.raises(gossip.ConfigError, match=REMEDIES[use]):
            await services.register("shop", port=80)
        assert not services.own
        async with gossip.Node("b", topics=True, state=True) as other, Services(other) as others:
            await others.register("shop", port=80)
            with pytest.raises(gossip.ConfigError, match=REMEDIES[use]):
                use(other)


@gossip.sim.test(seeds=1)
async def test_a_service_may_write_the_default_names(world):
    async with shop() as (node, register):
        _adapters = rooms(node, "socketio"), groups(node, "asgi"), limits(node, "limits")
        await register()


@gossip.sim.test(seeds=1)
async def test_a_topic_scope_suffices_for_rooms_and_groups_but_not_for_limits(world):
    async with shop(topic_scope="shop") as (node, register):
        _adapters = rooms(node), groups(node)
        await register()
        with pytest.raises(gossip.ConfigError, match="rate limits"):
            limits(node)


@gossip.sim.test(seeds=1)
async def test_an_adapter_with_a_node_of_its_own_needs_a_scope_at_that_node(world, monkeypatch):
    async with shop(topic_scope="shop") as (_, register):
        await register()
        with pytest.raises(gossip.ConfigError, match="rooms"):
            AsyncGossipManager(label="rooms")
        AsyncGossipManager(topic_scope="shop")
        monkeypatch.setenv("GOSSIP_TOPIC_SCOPE", "shop")
        AsyncGossipManager(label="rooms")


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
