"""The work above the core that counted_calls.py and marked_calls.py measure.

Each function starts both sides in this process, and yields a function that does the work once.
"""

from __future__ import annotations

import asyncio
import hashlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from functools import partial
from tempfile import TemporaryDirectory
from typing import Any

import gossip
from bench.peers.counted_values import round_trip

HOUR = 3600
PATIENCE = 60  # seconds, for a busy machine
SETTINGS: dict[str, Any] = {
    "bind": "127.0.0.1:0",
    "key": hashlib.sha256(b"bench").digest(),
    "probe_interval": HOUR,
    "gossip_interval": HOUR,
    "push_pull_interval": HOUR,
    "silence_timeout": 0,
}

Call = Callable[[], Awaitable[object]]


@asynccontextmanager
async def calling(declare: Callable[[gossip.App], Call], **of_server: Any) -> AsyncIterator[Call]:
    server, client = gossip.App("site"), gossip.App("site")
    _, call = declare(server), declare(client)
    async with (
        gossip.Node("server", **SETTINGS, **of_server) as first,
        gossip.Node("client", seeds=[str(first.address)], **SETTINGS) as second,
        server.run(first),
        client.run(second, serve=False),
    ):
        yield call


def declare_echo(app: gossip.App) -> Call:
    @app.function(timeout=PATIENCE)
    async def echo(key: str, value: int) -> int:
        return value

    return partial(echo.at_owner, "home", 7)


def declare_counter(app: gossip.App) -> Call:
    views = gossip.Entries[str, int]()

    @app.function(timeout=PATIENCE, handover=views)
    async def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    return partial(count.at_owner, "home")


def declare_serial(app: gossip.App, calls: int) -> Call:
    @app.function(serial=True, timeout=PATIENCE)
    async def pause(key: str) -> None:
        await asyncio.sleep(0)

    if calls == 1:
        return partial(pause.at_owner, "home")
    return lambda: asyncio.gather(*(pause.at_owner("home") for _ in range(calls)))


@asynccontextmanager
async def stored_call() -> AsyncIterator[Call]:
    with TemporaryDirectory() as folder:
        async with calling(declare_counter, store=folder) as call:
            yield call


@asynccontextmanager
async def due_call() -> AsyncIterator[Call]:
    """A call in the owner makes its entry due, beside 1,000 that wait."""
    app, ended = gossip.App("site"), asyncio.Event()
    waiting = {str(number): time.time() + HOUR for number in range(1000)}
    holds = gossip.Entries[str, float](waiting)
    function = partial(app.function, serial=True, timeout=PATIENCE, handover=holds)

    @function()
    async def hold(seat: str) -> None:
        holds[seat] = 1.0

    @function(due=float)
    async def release(seat: str) -> None:
        del holds[seat]
        ended.set()

    async def hold_and_wait() -> None:
        ended.clear()
        await hold.at_owner("home")
        await ended.wait()

    async with gossip.Node("server", **SETTINGS) as node, app.run(node):
        yield hold_and_wait
        await node.close()  # it would wait for a successor


@asynccontextmanager
async def topic_message() -> AsyncIterator[Call]:
    async with (
        gossip.Node("listener", topics=True, **SETTINGS) as first,
        first.topic("news") as listener,
        gossip.Node("publisher", seeds=[str(first.address)], topics=True, **SETTINGS) as second,
    ):
        topic, messages = second.topic("news"), aiter(listener)
        async with asyncio.timeout(PATIENCE):  # on a busy machine, the first connection can be late
            first_message = asyncio.ensure_future(anext(messages))
            while not first_message.done():
                topic.publish(b"hello")
                await asyncio.wait([first_message], timeout=1)
            topic.publish(b"last")
            while (await anext(messages)).data != b"last":
                pass

        async def deliver() -> None:
            topic.publish(bytes(100))
            await anext(messages)

        yield deliver


@asynccontextmanager
async def typed_values() -> AsyncIterator[Call]:
    async def convert() -> None:
        round_trip()

    yield convert


WORK = {
    "async_call": partial(calling, declare_echo),
    "stored_call": stored_call,
    "serial_call": partial(calling, partial(declare_serial, calls=1)),
    "two_serial_calls": partial(calling, partial(declare_serial, calls=2)),
    "due_call": due_call,
    "topic_message": topic_message,
    "typed_values": typed_values,
}
