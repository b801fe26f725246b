"""Stops beside a stuck thread or a blocked loop, which need real threads and sockets."""

import asyncio
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import gossip
import gossip.blocking
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.sockets(runs=1),
    pytest.mark.usefixtures("gossip_isolated"),
]


@pytest.mark.parametrize("has_thread", [False, True])
async def test_the_entry_of_a_stuck_task_is_copied(has_thread):
    may_end, started = threading.Event(), set()

    def declare(is_stuck):
        app, rooms = gossip.App("test"), gossip.Entries[int, int]()

        @app.function(handover=rooms)
        async def open_room(room: int) -> None:
            rooms[room] = 0

        @app.task(keys=rooms)
        async def relay(room):
            started.add(room)
            try:
                await asyncio.Event().wait()
            finally:
                if is_stuck:
                    await asyncio.Event().wait()

        def read(room, stop):
            may_end.wait(60)

        if has_thread:
            app.task(keys=rooms)(read)
        return app, rooms.local, open_room

    (old, old_rooms, open_room), (new, new_rooms, _) = declare(True), declare(False)
    async with gossip.Node("new") as stays, new.run(stays):
        async with gossip.Node("old", drain_timeout=6) as leaves, old.run(leaves):
            await asyncio.gather(*map(open_room.at_owner, range(20)))
            await until(lambda: len(started) == 20)
        may_end.set()
        assert old_rooms
        assert started == new_rooms.keys()


@pytest.mark.parametrize("key", [None, bytes(range(32))], ids=["plaintext", "tls"])
async def test_calls_are_retried_although_their_writes_break_the_connection(key):
    async def double(number: int) -> int:
        return 2 * number

    async def block_until_left():
        with ThreadPoolExecutor() as threads:
            threads.submit(leaver.__exit__, None, None, None).result()

    app, other = gossip.App("test"), gossip.blocking.App("test")
    function = app.function(timeout=60)(double)
    other.function(timeout=60)(double)
    async with gossip.Node("caller", key=key) as node, app.run(node):
        leaver = await asyncio.to_thread(gossip.blocking.Node("leaver", key=key).start)
        await asyncio.to_thread(other.start, leaver)
        for number in range(20):
            await function.at_owner(number)
        _, *results = await asyncio.gather(block_until_left(), *map(function.at_owner, range(20)))
    assert results == [*range(0, 40, 2)]


async def test_a_stop_waits_longer_for_a_blocked_caller_that_lacks_a_large_result():
    has_begun, is_blocked = threading.Event(), threading.Event()
    size = 1_000_000  # more than the receive buffer of a socket

    def report() -> bytes:
        has_begun.set()
        is_blocked.wait(60)
        return bytes(size)

    app, other = gossip.App("test"), gossip.blocking.App("test")
    function = app.function(timeout=60)(report)
    other.function(timeout=60)(report)
    async with gossip.Node("caller") as node, app.run(node):
        leaver = await asyncio.to_thread(gossip.blocking.Node("leaver").start)
        await asyncio.to_thread(other.start, leaver)
        call = asyncio.ensure_future(function.at("leaver"))
        await until(has_begun.is_set)
        is_blocked.set()
        stop = threading.Thread(target=leaver.__exit__, args=(None, None, None))
        stop.start()
        stop.join(7)  # blocks the caller's loop
        await asyncio.to_thread(stop.join)
        assert len(await call) == size
