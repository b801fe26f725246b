"""The features of a node, and its catalog."""

from __future__ import annotations

import asyncio
import os
import socket
from collections.abc import Iterable
from contextlib import suppress
from typing import Any

import msgpack

import gossip
from bench.support import packets
from bench.turns.stage import Stage, next_of, result, scene
from gossip import Ring

QUIET = {
    "probe_interval": 3600,
    "gossip_interval": 3600,
    "push_pull_interval": 3600,
    "silence_timeout": 0,
    "leave_timeout": 0.05,
    "max_members": 100_000,
}
"""For a node that must not find out that its members are invented."""

_IDLE_WORKER = 0x2DF7F  # the capabilities of a node with `topics=None`, as in Django and Flask


def _message(kind: int, **fields: object) -> bytes:
    return bytes([kind]) + msgpack.packb(fields, use_bin_type=False)


def alive(number: int, incarnation: int = 1) -> bytes:
    tags = {"role": "web" if number % 2 else "db", "id": str(number), "version": str(incarnation)}
    place = {"Addr": (0x7FC00000 + number).to_bytes(4), "Port": 9}
    more = {"Meta": b"\xff" + msgpack.packb(tags), "Vsn": bytes([1, 5, 2, 2, 5, 4])}
    name, run = f"member-{number}", {"Can": _IDLE_WORKER, "Run": number}
    return _message(4, Node=name, Incarnation=incarnation, **place, **more, **run)


def dead(number: int) -> bytes:
    return _message(5, Node=f"member-{number}", Incarnation=2, From="other")


async def tell(stage: Stage, messages: Iterable[bytes]) -> None:
    """Sends claims about invented members. The loop stands still for each thousand, so that their
    events wait in a burst. A ping in each packet paces the sender."""
    with stage.meter.apart():
        claims, ping = [*messages], _message(0, SeqNo=1, Node=stage.node.name)
    for first in range(0, len(claims), 1000):
        with stage.meter.apart(), socket.socket(type=socket.SOCK_DGRAM) as udp:
            udp.settimeout(30)
            for at in range(first, min(first + 1000, len(claims)), 8):
                udp.sendto(packets.compound([ping, *claims[at : at + 8]]), stage.node.address)
                udp.recv(2000)
        await stage.sleep(0.1)


@scene(1000)
async def members(stage: Stage) -> None:
    """The node has an app, a topic and a reader of events."""
    first, second = range(1, stage.size + 1), range(stage.size + 1, 2 * stage.size + 1)

    @stage.app.function()
    @stage.code
    def echo(key: str) -> None: ...

    async def burst(name: str, kind: type, messages: Iterable[bytes]) -> None:
        events = stage.node.events(kind, snapshot=False)
        reader = None if stage.is_blocking else asyncio.create_task(read(events))
        async with stage.step(name, rest=0.3):
            await tell(stage, messages)
            await (reader or read(events))
        events.close()

    async def read(events: Any) -> None:
        for _ in first:
            await next_of(events)

    await stage.start(key=None, topics=True, **QUIET)
    node = stage.node
    await stage.enter(node.topic("news"))
    await burst("all join", gossip.MemberJoined, map(alive, first))
    await burst("all change their tags", gossip.MemberUpdated, (alive(n, 2) for n in first))
    async with stage.step("the first list of all"):
        node.members()
    async with stage.step("the first filter on a tag"):
        node.alive(id="7")
    async with stage.step("a new Ring"):
        Ring(node).owner("ada")
    async with stage.step("events begins with its snapshot"):
        await next_of(events := node.events())
    events.close()
    async with stage.step("a query of half of them"):
        node.query("load", role="web").close()
    async with stage.step("user events"):
        await stage.each_key(lambda name: node.send_event(name), 100, callers=1)
    async with stage.step("stats and problems"):
        node.stats(), node.problems()
    async with stage.step("a worker's report"):
        await stage.ask_for_report()
    await burst("all fail", gossip.MemberFailed, map(dead, first))
    await burst("as many replace them", gossip.MemberJoined, map(alive, second))
    await stage.stop()


@scene(10_000)
async def records(stage: Stage) -> None:
    async def write() -> None:
        await stage.cue()
        await write_all(b"first", size)
        await stage.cue()
        await write_all(b"second", size)

    async def write_all(value: bytes, count: int) -> None:
        await stage.each_key(lambda key: stage.node.state.shared.update({key: value}), count)

    size, last = stage.size, f"/views/{stage.size - 1}"
    await stage.start(write, state=True)
    await stage.leave_out_tls()
    shared, peer = stage.node.state.shared, await stage.peer()
    async with stage.step("all arrive"):
        peer.go()
        await stage.until(lambda: len(shared) == size)
    await peer.ready()
    async with stage.step("the first find of all"):
        shared.find("/views/")
    async with stage.step("a watch begins"):
        await next_of(watch := shared.watch("/"))
    async with stage.step("all change under the watch"):
        peer.go()
        while shared[last] != b"second":
            with suppress(gossip.TimeoutExpired):
                await result(watch.get(timeout=1))
        await peer.ready()
    watch.close()
    async with stage.step("writes"):
        await write_all(b"third", 1000)
    async with stage.step("a peer joins", rest=1):
        await stage.peer()
    await stage.stop()


@scene(1000)
async def topics(stage: Stage) -> None:
    """The size is the number of small messages in a burst, and a hundredth of the large one."""
    large = os.urandom(100 * stage.size)

    async def publish() -> None:
        news = stage.node.topic("news")
        await stage.enter(stage.node.topic("orders"))
        await stage.cue()
        for number in range(stage.size):
            news.publish(bytes(100))
            if number % 100 == 0:
                await news.drain()
        await stage.cue()
        news.publish(large)

    await stage.start(publish, topics=True)
    news, orders = await stage.enter(stage.node.topic("news")), stage.node.topic("orders")
    peer = await stage.peer()
    await stage.sleep(1)  # until each knows that the other listens
    async with stage.step("a burst arrives"):
        peer.go()
        for _ in range(stage.size):
            await result(news.get())
    async with stage.step("a large message arrives"):
        peer.go()
        await result(news.get())
    async with stage.step("small messages are published"):
        await stage.each_key(lambda _: orders.publish(bytes(100)), 1000)
    async with stage.step("a large one is published", rest=0.3):
        orders.publish(large)
    async with stage.step("the peer crashes", rest=0.5):
        peer.crash()
    await stage.stop()


@scene(500)
async def catalog(stage: Stage) -> None:
    """One peer has all instances of a service."""
    import gossip.catalog.blocking

    async def register() -> None:
        services = await stage.enter(gossip.catalog.Services(stage.node))
        await stage.cue()
        for number in range(stage.size):
            await services.register("web", id=f"web-{number}", port=1000 + number)

    def request(key: str | None = None) -> None:
        with next(balancer.attempts("web", key=key)):
            pass

    await stage.start(register, state=True)
    module: Any = gossip.catalog.blocking if stage.is_blocking else gossip.catalog
    services = await stage.enter(module.Services(stage.node))
    balancer, peer = gossip.catalog.Balancer(services), await stage.peer()
    async with stage.step("the instances arrive", rest=0.5):
        peer.go()
        await stage.until(lambda: len(stage.node.state.find("service/")) >= stage.size)
    for name, key in ("the first request", None), ("the next", None), ("the first with a key", "a"):
        async with stage.step(name):
            request(key)
    async with stage.step("one instance more"):
        await result(services.register("web", port=999))
        await stage.sleep(0.2)
        request()
    async with stage.step("then a request with a key"):
        request("b")
    async with stage.step("find of all"):
        services.find("web")
    async with stage.step("their member crashes", rest=0.3):
        peer.crash()
        await stage.until(lambda: len(stage.node.alive()) == 1)
        await stage.sleep(0.5)
        request()
    async with stage.step("the first register with an HTTP check"):
        check = gossip.catalog.HTTP(f"http://{stage.node.address}/", interval=3600)
        await result(services.register("own", port=80, check=check))
    await stage.stop()
