"""The layer for Channels and the managers for python-socketio, in one process."""

from __future__ import annotations

import asyncio
import contextlib
import json
import queue
import sys
import types

import pytest

import gossip
import gossip.blocking
from gossip._topics import limits
from tests.support.nodes import SECONDS_MAX, SERF, blocking_node, serf_node

pytestmark = pytest.mark.sockets


SETTINGS = SERF | {"silence_timeout": 0}  # a busy machine makes no member silent


@pytest.fixture(autouse=True)
def _patient(monkeypatch):
    monkeypatch.setattr(limits, "CONFIRM_SECONDS", SECONDS_MAX)


def layer(name, **settings):
    from gossip.contrib.channels import GossipChannelLayer

    return GossipChannelLayer(name=name, **SETTINGS | settings)


@contextlib.asynccontextmanager
async def layers(**settings):
    async with serf_node("seed") as seed, contextlib.AsyncExitStack() as stack:
        made = [layer(name, seeds=[str(seed.address)], **settings) for name in "ab"]
        for each in made:
            stack.push_async_callback(each.close)
            await each.new_channel()
        yield made


async def test_a_channel_gets_what_another_process_sends_to_it_or_to_its_groups():
    async with layers() as (a, b):
        inside, outside = await b.new_channel(), await b.new_channel()
        for channel in (inside, outside):
            await b.group_add("room", channel)
        await b.group_discard("room", outside)
        await b.group_discard("never-added", outside)
        await a.group_send("room", {"type": "said", "data": b"\0", "ids": {7: None}})
        assert await b.receive(inside) == {"type": "said", "data": b"\0", "ids": {7: None}}
        for number in range(3):
            await a.send(outside, {"number": number})
        assert [(await b.receive(outside))["number"] for _ in range(3)] == [0, 1, 2]
        with pytest.raises(gossip.ArgumentError, match="another process"):
            await a.receive(inside)


async def test_a_named_channel_stays_in_its_groups_when_a_receive_times_out():
    async with layers() as (a, b):
        await b.group_add("workers", "thumbnails")
        await a.send("thumbnails", {"type": "first"})
        assert await b.receive("thumbnails") == {"type": "first"}
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(b.receive("thumbnails"), 0.01)
        await a.group_send("workers", {"type": "second"})
        assert await b.receive("thumbnails") == {"type": "second"}


def test_a_layer_serves_many_loops_and_a_full_channel_loses_its_oldest_messages(caplog):
    own = layer("a", capacity=2)
    try:
        channel = asyncio.run(own.new_channel())
        for number in range(5):
            asyncio.run(own.send(channel, {"number": number}))
        assert [asyncio.run(own.receive(channel))["number"] for _ in range(2)] == [3, 4]
    finally:
        asyncio.run(own.close())
    assert caplog.text.count("is full") == 1


async def test_a_layer_whose_node_cannot_start_says_why_and_tries_again():
    async with serf_node("holder") as holder:
        own = layer("a", bind=str(holder.address))
        with pytest.raises(gossip.BindError):
            await own.new_channel()
    assert "!" in await own.new_channel()
    await own.close()


def test_a_script_emits_to_a_server_on_threads():
    import socketio

    from gossip.contrib.socketio import GossipManager

    packets = queue.Queue()
    with blocking_node("server", topics=True, **SETTINGS) as node:
        manager = GossipManager(node=node)
        server = socketio.Server(client_manager=manager, async_mode="threading")
        server.eio.send_packet = lambda client, packet: packets.put((client, packet.data))
        manager.initialize()
        manager.connect("client", "/")
        script = GossipManager(
            write_only=True, name="script", seeds=[str(node.address)], **SETTINGS
        )
        with contextlib.closing(script), contextlib.closing(manager):
            script.emit("said", "hello")
            assert packets.get(timeout=SECONDS_MAX) == ("client", '2["said","hello"]')
        manager.thread.join()
        with pytest.raises(gossip.ArgumentError, match="not both"):
            GossipManager(node=node, bind="127.0.0.1:0")


@pytest.mark.parametrize("write_only", [True, False])
def test_emitters_work_from_any_event_loop(write_only):
    from gossip.contrib.socketio import AsyncGossipManager, GossipManager

    async def emit_without_await(manager, number):
        manager.emit("count", number)

    with blocking_node("web", topics=True, **SETTINGS) as node, node.topic("socketio") as topic:
        settings = SETTINGS | {"write_only": write_only, "seeds": [str(node.address)]}
        on_loops = AsyncGossipManager(name="view", **settings)
        with contextlib.closing(GossipManager(name="bot", **settings)) as on_threads:
            for number in range(2):
                asyncio.run(on_loops.emit("count", number))
                asyncio.run(emit_without_await(on_threads, number + 2))
            asyncio.run(on_loops.close())
        heard = [json.loads(topic.get(timeout=SECONDS_MAX).data)["data"] for _ in range(4)]
    assert sorted(heard) == [[0], [1], [2], [3]]


def test_an_emitter_that_is_garbage_leaves_the_pool():
    from gossip.contrib.socketio import GossipManager

    with blocking_node("web", topics=True, **SETTINGS) as node:
        ends = node.events(gossip.MemberLeft, gossip.MemberFailed, snapshot=False)
        settings = SETTINGS | {"name": "task", "seeds": [str(node.address)]}
        GossipManager(write_only=True, **settings).emit("said", "hello")
        assert isinstance(ends.get(timeout=SECONDS_MAX), gossip.MemberLeft)


def test_a_process_that_eventlet_has_patched_is_refused_by_name(monkeypatch):
    own = layer("a")
    patcher = types.SimpleNamespace(is_monkey_patched=lambda _: True)
    monkeypatch.setitem(sys.modules, "eventlet.patcher", patcher)
    for start in (gossip.blocking.Node(**SETTINGS).start, lambda: asyncio.run(own.new_channel())):
        with pytest.raises(gossip.StateError, match="eventlet has monkey-patched"):
            start()


def emitted(event):
    """What another server publishes for `emit(event)`."""
    message = {"method": "emit", "event": event, "data": [], "namespace": "/", "host_id": "other"}
    return json.dumps(message).encode()


def test_the_first_client_of_a_threaded_server_gets_only_new_events():
    import socketio

    from gossip.contrib.socketio import GossipManager

    packets = queue.Queue()
    with blocking_node("web", topics=True, **SETTINGS) as node:
        with contextlib.closing(GossipManager(node=node)) as manager:
            server = socketio.Server(client_manager=manager, async_mode="threading")
            server.eio.send_packet = lambda _, packet: packets.put(packet.data)
            topic = manager.start()
            topic.publish(emitted("old"))
            manager.connect("client", "/")  # as if the client were quicker than the reader
            manager.initialize()
            topic.publish(emitted("new"))
            assert packets.get(timeout=SECONDS_MAX) == '2["new"]'
        manager.thread.join()


async def test_the_first_client_of_an_async_server_gets_only_new_events():
    import socketio

    from gossip.contrib.socketio import AsyncGossipManager

    packets = asyncio.Queue()
    async with serf_node("web", topics=True, silence_timeout=0) as node:
        manager = AsyncGossipManager(node=node)
        server = socketio.AsyncServer(client_manager=manager, async_mode="asgi")
        server.eio.send_packet = lambda _, packet: packets.put(packet.data)
        topic = await manager.start()
        topic.publish(emitted("old"))
        manager.initialize()
        await manager.connect("client", "/")
        topic.publish(emitted("new"))
        try:
            assert await asyncio.wait_for(packets.get(), SECONDS_MAX) == '2["new"]'
        finally:
            await manager.close()
