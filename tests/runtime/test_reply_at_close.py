"""A reply that is still being written when its node closes, on real sockets."""

import asyncio

import pytest

import gossip
from gossip._io import limits
from gossip._link import limits as link_limits

pytestmark = pytest.mark.sockets


@pytest.mark.slow
@pytest.mark.parametrize("way", ["packet", "stream"])
async def test_a_large_reply_just_before_the_close_arrives_whole(way, monkeypatch):
    monkeypatch.setattr(limits, "REPLY_AT_CLOSE_SECONDS", 30)  # for a busy machine
    monkeypatch.setattr(link_limits, "REQUEST_CONNECTIONS_MAX", 0)
    async with gossip.Node("caller", bind="127.0.0.1:0") as caller:
        async with gossip.Node("worker", bind="127.0.0.1:0") as worker:
            events = worker.events(gossip.MessageReceived, snapshot=False)
            await caller.join(str(worker.address))
            payload = bytes(9000 if way == "stream" else 1)
            reply = asyncio.create_task(caller.request("worker", payload, timeout=30))
            (await events.get()).reply(bytes(16 << 20))
            await worker.close()
        assert len(await reply) == 16 << 20
