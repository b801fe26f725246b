"""One node for the apps and the adapters of a process."""

import asyncio
import contextlib
import contextvars
import os
import queue
import threading
import time

import limits
import pytest
from fastapi import FastAPI
from fastapi.testclient import TestClient
from limits.storage import storage_from_string

import gossip
import gossip.blocking
import gossip.contrib.limits
from gossip.contrib.channels import GossipChannelLayer
from gossip.contrib.fastapi import lifespan, router
from gossip.contrib.socketio import AsyncGossipManager, GossipManager
from tests.support.nodes import SECONDS_MAX

pytestmark = [pytest.mark.sockets, pytest.mark.usefixtures("gossip_isolated")]

KEY = limits.parse("3/minute").key_for()


@pytest.fixture
def node(monkeypatch):
    monkeypatch.setattr("gossip._app.limits.DISCOVER_SECONDS", 0)
    monkeypatch.setattr(gossip.contrib.limits, "_TIMEOUT_SECONDS", SECONDS_MAX)
    monkeypatch.setattr(gossip.contrib.limits, "_apps", {})
    monkeypatch.setattr("gossip.blocking.node_runner._started_by_servers", set())
    yield (node := gossip.ProcessNode())
    node.close()
    for each in gossip.contrib.limits._apps.values():
        each.runner.close_blocking()


def app_with_pid(kind=gossip.blocking.App):
    site = kind("site")

    @site.function(timeout=SECONDS_MAX)
    def pid() -> int:
        return os.getpid()

    return site, pid


async def echo(layer):
    channel = await layer.new_channel()
    await layer.send(channel, {"type": "hi"})
    return await layer.receive(channel)


def test_an_app_and_all_adapters_are_one_member_that_starts_at_the_first_use(node):
    threads = set(threading.enumerate())
    storage = storage_from_string("gossip://site", node=node)  # the same name as the app
    site, pid = app_with_pid()
    node.add(site)
    layer, manager = GossipChannelLayer(node=node), GossipManager(node=node, write_only=True)
    assert set(threading.enumerate()) <= threads
    assert storage.incr(KEY, 60) == 1
    assert asyncio.run(echo(layer)) == {"type": "hi"}
    manager.emit("said", "hello")
    manager.close()
    asyncio.run(layer.close())
    assert [*pid.at_all().items()] == [(node.get().name, os.getpid())]
    assert len(node.get().members()) == 1
    assert storage.incr(KEY, 60) == 2


def test_after_close_the_next_use_starts_a_new_node(node):
    storage, layer = storage_from_string("gossip://", node=node), GossipChannelLayer(node=node)
    nodes = []
    for _ in range(2):
        assert storage.incr(KEY, 60) == 1
        assert asyncio.run(echo(layer)) == {"type": "hi"}
        nodes.append(node.get())
        node.close()
    assert nodes[0] is not nodes[1]


async def test_apps_get_no_context_variable_of_the_hit_that_starts_them(node):
    user, seen = contextvars.ContextVar("user", default=""), queue.SimpleQueue()
    site = gossip.App("site")

    @site.task()
    async def task() -> None:
        seen.put(user.get())
        await asyncio.Event().wait()

    node.add(site)
    user.set("the user of a request")
    assert await storage_from_string("async+gossip://", node=node).incr(KEY, 60) == 1
    assert await asyncio.to_thread(seen.get, timeout=SECONDS_MAX) == ""


def test_a_blocking_storage_refuses_a_node_on_the_loop_of_the_application(node):
    with pytest.raises(gossip.WrongLoopError, match=r"use async\+gossip://"):
        storage_from_string("gossip://", node=gossip.Node())
    storage_from_string("gossip://", node=node)
    with pytest.raises(gossip.WrongLoopError, match=r"use async\+gossip://"):
        lifespan(node, gossip.App("site"))
    lifespan(other := gossip.ProcessNode(), gossip.App("site"))
    with pytest.raises(gossip.WrongLoopError, match=r"use async\+gossip://"):
        storage_from_string("gossip://", node=other)


def test_an_adapter_takes_a_node_or_settings(node):
    with pytest.raises(gossip.ArgumentError, match="not both"):
        storage_from_string("gossip://", node=node, label="shop")
    with pytest.raises(gossip.WrongTypeError, match="ProcessNode"):
        GossipChannelLayer(node="shop.node")


@pytest.mark.usefixtures("node")
async def test_a_storage_does_not_wait_for_the_node_on_its_callers_loop():
    async with gossip.Node() as own:
        storage = storage_from_string("async+gossip://")
        # The new node waits for this loop, so it cannot have started if the loop has not waited.
        assert storage._app.find() is None
        assert await storage.incr(KEY, 60) == 1
        await own.wait_for(2, timeout=SECONDS_MAX)
        await asyncio.to_thread(storage._app.runner.close_blocking)


@pytest.mark.usefixtures("node")
async def test_the_first_hit_of_a_blocking_storage_does_not_wait_for_the_node_on_its_loop(
    monkeypatch, caplog
):
    monkeypatch.setattr("gossip._io.limits.LOCAL_START_SECONDS", SECONDS_MAX)
    async with gossip.Node() as own:
        began, storage = time.monotonic(), storage_from_string("gossip://")
        assert storage.incr(KEY, 60) == 1
        assert time.monotonic() - began < SECONDS_MAX
        assert "starts alone" not in caplog.text
        await own.wait_for(2, timeout=SECONDS_MAX)
        await asyncio.to_thread(storage._app.runner.close_blocking)


def test_lifespan_runs_a_shared_node_on_the_loop_of_the_application(node):
    site = gossip.App("site")

    @site.function(timeout=SECONDS_MAX)
    async def thread() -> int:
        return threading.get_ident()

    storage = storage_from_string("async+gossip://", node=node)
    manager = AsyncGossipManager(node=node, write_only=True)
    app = FastAPI(lifespan=lifespan(node, site))
    app.include_router(router)

    @app.get("/")
    async def index() -> list[int]:
        await manager.emit("said", "hello")
        [ran_in] = (await thread.at_all()).values()
        return [ran_in == threading.get_ident(), await storage.incr(KEY, 60)]

    for _ in range(2):
        with TestClient(app) as client:
            assert client.get("/").json() == [True, 1]
            assert len(client.get("/members").json()) == 1


def test_lifespan_calls_the_run_of_a_subclass_after_it_has_started_the_apps_before_it():
    steps = []

    class WithDatabase(gossip.App):
        @contextlib.asynccontextmanager
        async def run(self, node):
            steps.append(("connect", *node.stats().apps))
            async with super().run(node):
                yield
            steps.append(("disconnect", *node.stats().apps))

    apps = gossip.App("first"), WithDatabase("second"), gossip.App("third")
    with TestClient(app := FastAPI(lifespan=lifespan(gossip.Node, *apps))) as client:
        running = client.portal.call(app.state.gossip.stats).apps
        assert [*running] == ["first", "second", "third"]
    assert steps == [("connect", "first"), ("disconnect", "first")]


def test_a_mounted_application_finds_the_node():
    app, admin, inner = FastAPI(lifespan=lifespan(gossip.Node)), FastAPI(), FastAPI()
    inner.include_router(router)
    admin.mount("/pool", inner)
    app.mount("/admin", admin)
    with TestClient(app) as client:
        [member] = client.get("/admin/pool/members").json()
        assert member["name"] == app.state.gossip.name


async def test_the_channel_of_a_consumer_is_known_as_one_through_a_subclass(node):
    class Layer(GossipChannelLayer):
        async def new_channel(self, prefix="mine."):
            return await super().new_channel(prefix)

    layer, consumer = Layer(node=node), {"__name__": "channels.consumer"}
    exec("async def call(layer): return await layer.new_channel()", consumer)
    own, other = await consumer["call"](layer), await layer.new_channel()
    consumers = (await layer._node.open()).state.inboxes.consumers
    assert (own in consumers, other in consumers) == (True, False)
