"""A cancelled `close()` of an adapter returns at once, and its node leaves all the same."""

import asyncio
import threading

import pytest

import gossip
import gossip.blocking
from gossip.contrib.channels import GossipChannelLayer
from gossip.contrib.socketio import AsyncGossipManager
from tests.support.waiting import SECONDS_MAX, until

pytestmark = [pytest.mark.sockets(runs=1), pytest.mark.usefixtures("gossip_isolated")]

ADAPTERS = {
    "channels": lambda **given: (it := GossipChannelLayer(**given), it.new_channel),
    "socketio": lambda **given: (it := AsyncGossipManager(**given), it.start),
    "emitter": lambda **given: (it := AsyncGossipManager(write_only=True, **given), it.start),
}


@pytest.fixture
def peer():
    with gossip.blocking.Node(bind="127.0.0.1:0") as node:
        yield node


@pytest.mark.parametrize("kind", ADAPTERS)
async def test_a_node_that_still_starts_leaves_after_its_start(kind, peer):
    is_asked, may_start = threading.Event(), threading.Event()

    def seeds():
        is_asked.set()
        may_start.wait(SECONDS_MAX)
        return [str(peer.address)]

    adapter, use = ADAPTERS[kind](bind="127.0.0.1:0", seeds=seeds, seed_wait=SECONDS_MAX)
    using = asyncio.create_task(use())
    try:
        await until(is_asked.is_set)
        [start] = adapter._node._starts.values()
        using.cancel()
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(adapter.close(), 0.01)
        assert not start.done()
        may_start.set()
        await until(lambda: start.done() and not adapter._node.used)
        with pytest.raises(gossip.ClosedError):
            start.result().node._require_open()
    finally:
        may_start.set()
        await adapter.close()


async def test_a_manager_that_is_cancelled_while_it_unsubscribes_leaves():
    manager = AsyncGossipManager(bind="127.0.0.1:0")
    await manager.start()
    running = manager._node.if_started()
    running.state._stack.push_async_callback(asyncio.Event().wait)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(manager.close(), 0.01)
    with pytest.raises(gossip.ClosedError):
        running.node._require_open()
