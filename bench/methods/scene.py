"""A running node in an invented pool, with everything whose methods are timed.

One code serves both APIs: it is written as coroutines, which never suspend with the blocking one.
"""

from __future__ import annotations

import asyncio
import inspect
import random
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import Any

import msgpack

import gossip
import gossip.catalog.blocking
from bench.support import invented_pool, packets
from gossip._serf.tags import STATE
from gossip.catalog.records import Service, write_service

QUIET = {
    "bind": "127.0.0.1:0",
    "topics": True,
    "probe_interval": 3600,
    "gossip_interval": 3600,
    "push_pull_interval": 3600,
    "silence_timeout": 0,
    "drain_timeout": 1,
    "leave_timeout": 0.05,
    "max_members": 100_000,
}


async def result(value: Any) -> Any:
    return await value if inspect.isawaitable(value) else value


class Scene:
    """The objects under test. `number` is new for each call, and `key` has a record in each map."""

    def __init__(self, stack: AsyncExitStack, *, is_blocking: bool) -> None:
        self.api: Any = gossip.blocking if is_blocking else gossip
        self.stack, self.is_blocking, self.number, self.key = stack, is_blocking, 1, ""

    async def enter(self, manager: Any, stack: AsyncExitStack | None = None) -> Any:
        stack = stack or self.stack
        if self.is_blocking:
            return stack.enter_context(manager)
        return await stack.enter_async_context(manager)

    async def on_loop(self, work: Callable[[gossip.Node], Awaitable[None]]) -> None:
        if self.is_blocking:
            self.node._portal.wait(None, lambda: work(self.node._serf), "the benchmark")
        else:
            await work(self.node)

    async def change(self) -> None:
        """Changes a member and two records, and waits until the node has handled that."""
        self.number += 1
        self.key = f"changed/{self.number}"
        self.state[self.key] = self.shared[self.key] = b"%d" % self.number

        async def update(node: gossip.Node) -> None:
            invented_pool.announce(node, 1, self.number, STATE)
            await invented_pool.settle(node)
            await asyncio.sleep(0.002)

        await self.on_loop(update)

    async def rest(self) -> None:
        """Waits until both nodes have done the work that earlier calls have left."""
        before = 0.0
        while time.process_time() - before > 0.002:
            before = time.process_time()
            if self.is_blocking:
                time.sleep(0.05)
            else:
                await asyncio.sleep(0.05)

    def new_app(self) -> Any:
        return self.api.App(f"app-{self.number}")

    async def start_node(self, size: int) -> None:
        # The peer's work counts too. In the large pool it would learn ten members from each ping.
        peer = self.api.Node("b", tags={"id": "b"}, **QUIET | {"max_members": 2})
        self.peer = await self.enter(peer)
        self.node = await self.enter(self.api.Node("a", state=True, **QUIET))
        self.state, self.shared = self.node.state, self.node.state.shared
        await result(self.node.join(str(self.peer.address)))
        for number in random.Random(1).sample(range(5 * size), 5 * size):
            self.shared[f"tenant/{number // 5}/{number % 5}"] = bytes(100)
        catalog = gossip.catalog.blocking if self.is_blocking else gossip.catalog
        self.services = await self.enter(catalog.Services(self.node))
        await result(self.services.register("own", port=80, check=gossip.catalog.TTL(3600, id="t")))
        await self.on_loop(lambda node: _invent(node, size))
        assert len(self.node.members()) == size + 1
        assert len(self.state.find("job/")) == 4 * (size - 1)
        assert len(self.services.find("service-7")) == 5
        self.ring = gossip.Ring(self.node, where=lambda _: True)
        self.topic = await self.enter(self.node.topic("news"))

    async def start_app(self, size: int) -> None:
        app = self.app = self.api.App("app")
        self.function = app.function()(self.code)
        self.cache = app.cache(ttl=3600, size=2 * size)(self.code_of("load"))
        self.limit, self.presence = app.limit("limit", 10**6, per=3600), app.presence("online")
        await self.enter(app.run(self.node))
        for number in range(size):
            await result(self.cache.get(f"old-{number}"))
            await result(self.limit.take(f"old-{number}"))
            self.entry = self.stack.enter_context(self.presence.track(f"room-{number}", "user"))

    @property
    def code(self) -> Any:
        return self.code_of("echo")

    def code_of(self, name: str) -> Any:
        """A function of the kind that this API's decorators take."""

        def plain(key: str) -> str:
            return key

        async def coroutine(key: str) -> str:
            return key

        made = plain if self.is_blocking else coroutine
        made.__name__ = made.__qualname__ = name
        return made


def _record(owner: int, key: str, value: bytes) -> bytes:
    stamp = (time.time_ns() // 10**6).to_bytes(6) + bytes(6)
    fields = [f"node-{owner}", key, stamp, value]
    return packets.USER_MESSAGE + b"\xf1" + msgpack.packb(fields, use_bin_type=False)


async def _invent(node: gossip.Node, size: int) -> None:
    """Each member has four records, and one of the five instances of a service."""
    for number in range(1, size):
        invented_pool.announce(node, number, more=STATE)
        name = f"service-{number // 5}"
        records = [_record(number, f"job/{number}/{each}", bytes(100)) for each in range(4)]
        records.append(
            _record(number, f"service/{name}", write_service(Service(name, name, port=80)))
        )
        invented_pool.receive(node, packets.compound(records))
        if number % 100 == 0:
            await invented_pool.settle(node)
    await invented_pool.settle(node)
    await asyncio.sleep(0.2)


@asynccontextmanager
async def scene(size: int, *, is_blocking: bool) -> AsyncIterator[Scene]:
    async with AsyncExitStack() as stack:
        made = Scene(stack, is_blocking=is_blocking)
        await made.start_node(size)
        await made.start_app(size)
        yield made
        with suppress(gossip.ClosedError):  # a row has closed the node
            await stack.aclose()
