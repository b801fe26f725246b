"""When the node of a process opens its connections for topics."""

import asyncio
import subprocess
import sys
from contextlib import closing

import pytest
from fastapi import FastAPI

import gossip
import gossip.blocking
from gossip.contrib.channels import GossipChannelLayer
from gossip.contrib.fastapi import lifespan
from gossip.contrib.socketio import GossipManager
from tests.support.nodes import SECONDS_MAX, blocking_node, serf_node

pytestmark = pytest.mark.sockets(runs=1)


@pytest.fixture
def listener(monkeypatch):
    monkeypatch.setattr("gossip._topics.limits.CONFIRM_SECONDS", SECONDS_MAX)
    with blocking_node("a", topics=True) as node:
        yield node


@pytest.fixture
def shared(listener):
    bind = f"{listener.address.host}:0"
    with closing(gossip.ProcessNode(name="b", bind=bind, seeds=[str(listener.address)])) as node:
        yield node


def connections(node):
    return node.stats().serf["topic_connections"]


def test_the_first_publish_connects_and_counts_the_listeners(listener, shared):
    with listener.topic("news") as news:
        assert connections(shared.get()) == 0
        assert [shared.get().topic("news").publish(data) for data in (b"1", b"2")] == [1, 1]
        assert [news.get(timeout=SECONDS_MAX).data for _ in range(2)] == [b"1", b"2"]


COMMAND = """
import atexit, os, sys, gossip
from gossip._topics import limits

limits.CONFIRM_SECONDS = 60
node = gossip.ProcessNode(name="b", bind=sys.argv[1], seeds=[sys.argv[2]], key=bytes(range(32)))
news = node.get().topic("news")
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "end",
    [
        "news.publish(b'once')",
        "news.publish(b'once'); os._exit(0)",
        "atexit.register(news.publish, b'once')",
    ],
)
def test_the_only_message_of_a_command_arrives(end):
    with blocking_node("a", topics=True, key=bytes(range(32))) as a, a.topic("news") as news:
        command = sys.executable, "-c", COMMAND + end, f"{a.address.host}:0", str(a.address)
        subprocess.run(command, check=True, timeout=2 * SECONDS_MAX)
        assert news.get(timeout=SECONDS_MAX).data == b"once"


async def test_another_thread_waits_for_the_connections_of_an_asyncio_node():
    async with (
        serf_node("a", topics=True) as a,
        a.topic("news"),
        serf_node("b", a, topics=None) as b,
    ):
        assert await asyncio.to_thread(b.topic("news").publish, b"") == 1


@pytest.mark.parametrize("adapter", [GossipChannelLayer, GossipManager])
def test_a_node_with_an_adapter_connects_at_its_start(shared, adapter):
    adapter(node=shared)
    assert connections(shared.get()) == 1


def test_a_layer_that_is_created_after_the_start_changes_a_remote_group(listener, shared):
    shared.get()
    reader, writer = GossipChannelLayer(node=listener), GossipChannelLayer(node=shared)

    async def exchange():
        channel = await reader.new_channel()
        await writer.group_add("room", channel)
        await writer.group_send("room", {"type": "hello"})
        return await asyncio.wait_for(reader.receive(channel), SECONDS_MAX)

    assert asyncio.run(exchange()) == {"type": "hello"}


def test_a_node_on_the_loop_of_the_application_connects_at_its_start(shared):
    async def serve():
        async with lifespan(shared)(site := FastAPI()):
            return connections(site.state.gossip)

    assert asyncio.run(serve()) == 1


def plain() -> None:
    pass


async def on_the_loop() -> None:
    pass


@pytest.mark.parametrize(("function", "count"), [(plain, 0), (on_the_loop, 1)])
def test_only_an_app_with_async_code_connects_at_its_start(shared, function, count):
    app = gossip.App("shop")
    app.function()(function)
    shared.add(app)
    assert connections(shared.get()) == count
