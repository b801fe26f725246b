"""Prints the bytecodes of calls, of a topic's message and of a routed request, as JSON."""

from __future__ import annotations

import asyncio
import json
import logging
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, asynccontextmanager
from functools import partial
from unittest import mock

import httpcore
import httpx

import gossip
import gossip.blocking
from bench.peers.counted_work import PATIENCE, SETTINGS, WORK, Call
from bench.support import bytecodes
from gossip.catalog import Services
from gossip.contrib.httpx import AsyncTransport

CALLS, INSTANCES = 100, 5


def declare_echo(app: gossip.blocking.App) -> Callable[[], object]:
    @app.function(timeout=PATIENCE)
    def blocking_echo(key: str, value: int) -> int:
        return value

    return partial(blocking_echo.at_owner, "home", 7)


def declare_counter(app: gossip.blocking.App) -> Callable[[], object]:
    """The usual function of Django and Flask."""
    views = gossip.Entries[str, int]()

    @app.function(timeout=PATIENCE, handover=views, serial=True)
    def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    return partial(count.at_owner, "home")


async def count(work: AbstractAsyncContextManager[Call]) -> int:
    counter = bytecodes.Counter()
    async with work as call:
        await call()  # connects
        with counter:
            for _ in range(CALLS):
                await call()
                counter.end_call()
    return counter.of_one_call()


def blocking_call(declare: Callable[[gossip.blocking.App], Callable[[], object]]) -> int:
    server, client = gossip.blocking.App("site"), gossip.blocking.App("site")
    declare(server)
    call = declare(client)
    counter = bytecodes.Counter()
    with (
        gossip.blocking.Node("server", **SETTINGS) as first,
        gossip.blocking.Node("client", seeds=[str(first.address)], **SETTINGS) as second,
        server.run(first),
        client.run(second, serve=False),
    ):
        call()  # connects
        with counter:
            for _ in range(CALLS):
                call()
                counter.end_call()
        first.close()  # it would wait for a successor
    return counter.of_one_call()


@asynccontextmanager
async def routed_request() -> AsyncIterator[Call]:
    """Without httpx's client and httpcore's connection, whose 24,000 bytecodes would hide ours."""

    async def respond(pool: object, request: httpcore.Request) -> httpcore.Response:
        return httpcore.Response(200, content=httpx.ByteStream(b"ok"))

    async def get() -> None:
        response = await transport.handle_async_request(request)
        await response.stream.aclose()

    request = httpx.Request("GET", "http://web/")
    async with gossip.Node(state=True, **SETTINGS) as node, Services(node) as services:
        for port in range(1, 1 + INSTANCES):
            await services.register("web", id=f"web-{port}", port=port)
        async with AsyncTransport(services) as transport:
            with (
                mock.patch.object(httpcore.AsyncConnectionPool, "handle_async_request", respond),
                # On a busy machine, the open responses would become idle streams.
                mock.patch("gossip.catalog.routing.streams.STREAM_SECONDS", 3600),
            ):
                # Open responses are load. Without load, the choice would compare no instances.
                _open = [await transport.handle_async_request(request) for _ in range(CALLS)]
                yield get


def main() -> None:
    logging.getLogger("gossip").setLevel(logging.ERROR)  # counting makes the loops late
    sys.setswitchinterval(1)  # or a busy machine would change the order of the threads
    counts = {
        **{name: asyncio.run(count(work())) for name, work in WORK.items()},
        "blocking_call": blocking_call(declare_echo),
        "blocking_serial_call": blocking_call(declare_counter),
        "routed_request": asyncio.run(count(routed_request())),
    }
    print(json.dumps(counts))


if __name__ == "__main__":
    main()
