"""An app runs in a pool that also has members of the last release without apps."""

import asyncio
import contextlib
from collections import Counter
from types import SimpleNamespace

import pytest

import gossip
from tests.interop.lab.addresses import Network
from tests.interop.lab.releases import COMMITS, KEY, START_SECONDS, Node
from tests.support.waiting import repeat, until

ROOMS = [f"room-{number}" for number in range(40)]


async def start_worker(stack, name, host, seed):
    """A member of today's release that counts the calls for each room."""
    worker = SimpleNamespace(rooms={}, stack=contextlib.AsyncExitStack())
    app = gossip.App("chat")

    @app.function(handover=worker.rooms, timeout=START_SECONDS)
    async def say(room: str) -> int:
        worker.rooms[room] = worker.rooms.get(room, 0) + 1
        return worker.rooms[room]

    await stack.enter_async_context(worker.stack)
    node = gossip.Node(name, bind=f"{host}:7946", seeds=[seed], key=bytes.fromhex(KEY), topics=True)
    worker.node, worker.say = await worker.stack.enter_async_context(node), say
    await worker.stack.enter_async_context(app.run(node))
    return worker


@pytest.mark.cell(processes=3, seconds=10)
@pytest.mark.older_release
async def test_an_app_keeps_its_entries_while_its_pool_is_upgraded_and_back():
    async with contextlib.AsyncExitStack() as stack:
        network = stack.enter_context(contextlib.closing(Network()))
        seed, old, counts = network.host(1), [], Counter()

        async def start_old(number):
            node = Node(
                f"n{number}",
                network.host(number),
                release=COMMITS["0.3.0"],
                seeds=[seed][: len(old)],
            )
            node.settings["topics"] = True
            old.append(await stack.enter_async_context(node))

        async def upgrade(node, number):
            await node.call("leave")
            assert await node.ended(START_SECONDS) == 0
            return await start_worker(stack, node.name, network.host(number), seed)

        async def call_each_room():
            counts.update(ROOMS)
            results = await asyncio.gather(*map(first.say.at_owner, ROOMS))
            assert results == [counts[room] for room in ROOMS]

        async def call_until(step):
            return await repeat(call_each_room, until=asyncio.ensure_future(step), every=0.02)

        for number in 1, 2:
            await start_old(number)
        # Both workers join through an old member.
        first = await start_worker(stack, "n3", network.host(3), seed)
        second = await call_until(upgrade(old[1], 2))
        await call_until(until(lambda: second.rooms))
        await until(lambda: sorted([*first.rooms, *second.rooms]) == sorted(ROOMS))
        assert (await first.say.at_all("all")).keys() == {"n2", "n3"}
        with pytest.raises(gossip.UnavailableError, match="n1 does not run the app"):
            await first.say.at("n1", "all")

        # Topics and requests still reach the old member, beside the app's frames.
        await until(lambda: first.node.topic("news").publish(b"hello"))
        await old[0].saw("published", START_SECONDS, sender="n3", payload="hello")
        assert await first.node.request("n1", b"echo") == b"echo"

        await call_until(second.stack.aclose())
        await call_until(start_old(2))
        await call_until(old[-1].sees({"n1", "n2", "n3"}))
        assert {room: first.rooms[room] for room in ROOMS} == counts
        assert [line for node in old for line in node.complaints] == []
        assert not any(node.count("failed") for node in old)
