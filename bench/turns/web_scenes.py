"""The adapters for web frameworks, and an agent."""

from __future__ import annotations

import asyncio
import io
import json
import socket
from contextlib import redirect_stderr
from typing import Any
from urllib.parse import urlencode

import gossip
from bench.turns.node_scenes import QUIET, alive, dead, tell
from bench.turns.stage import KEY, ON_A_LOOP, Stage, scene

HOST, WORKERS = "127.0.0.1", 12
CACHED_SECONDS = 2.1  # the route of metrics uses its response again until then


def _declare_functions(stage: Stage, app: Any) -> Any:
    for number in range(stage.size):

        def function(key: str) -> None: ...

        app.function()(stage.code(function, f"function_{number}"))
    return app


async def _more_workers(stage: Stage) -> None:
    """In a peer: makes the pool as large as `WORKERS`."""
    for _ in range(WORKERS - 2):
        node = await stage.enter(gossip.Node(bind="127.0.0.1:0", seeds=[stage.seed], key=KEY))
        await stage.enter(_declare_functions(stage, gossip.App(stage.name)).run(node))


async def _asgi_get(app: Any, path: str) -> None:
    async def receive() -> dict[str, object]:
        return {"type": "http.request", "body": b""}

    async def send(message: dict[str, object]) -> None:
        if message.get("status", 200) != 200:
            raise RuntimeError(f"{path} has the status {message['status']}")

    scope = {"type": "http", "method": "GET", "path": path, "query_string": b"", "headers": []}
    await app(scope, receive, send)


@scene(10, ON_A_LOOP)
async def fastapi(stage: Stage) -> None:
    """The size is the number of functions."""
    from fastapi import FastAPI

    from gossip.contrib.fastapi import metrics, router

    _declare_functions(stage, stage.app)
    await stage.start(lambda: _more_workers(stage))
    web = FastAPI()
    web.state.gossip = stage.node
    web.add_api_route("/metrics", metrics)
    web.include_router(router)
    await _asgi_get(web, "/members")  # FastAPI prepares itself in the first request
    await stage.peer()
    await stage.until(lambda: len(stage.node.alive()) == WORKERS)
    await stage.sleep(0.5)
    async with stage.step("the first scrape"):
        await _asgi_get(web, "/metrics")
    await stage.sleep(CACHED_SECONDS)
    async with stage.step("a scrape"):
        await _asgi_get(web, "/metrics")
    async with stage.step("/members"):
        await _asgi_get(web, "/members")
    async with stage.step("a worker's report"):
        await stage.ask_for_report(KEY)
    await stage.stop()


@scene(10, ("blocking",))
async def wsgi(stage: Stage) -> None:
    """The view of metrics in Django and Flask. The size is the number of functions."""
    from gossip.contrib._worker_metrics import scrape_blocking

    _declare_functions(stage, stage.app)
    await stage.start(lambda: _more_workers(stage))
    await stage.peer()
    await stage.until(lambda: len(stage.node.alive()) == WORKERS)
    async with stage.step("a scrape"):
        scrape_blocking(stage.node)
    await stage.stop()


@scene(20, ON_A_LOOP)
async def http_clients(stage: Stage) -> None:
    """Requests by the name of a service. The size is the number of its instances."""
    import aiohttp
    import httpx
    from aiohttp import web

    from gossip.catalog import Services
    from gossip.contrib.aiohttp import middleware
    from gossip.contrib.httpx import AsyncTransport

    async def respond(_: object) -> web.Response:
        return web.Response()

    async def serve() -> None:
        services = await stage.enter(Services(stage.node))
        for number in range(stage.size):
            server = await asyncio.get_running_loop().create_server(web.Server(respond), HOST, 0)
            await services.register("web", id=f"w{number}", port=server.sockets[0].getsockname()[1])

    async def with_aiohttp(url: str) -> None:
        async with session.get(url) as response:
            await response.read()

    await stage.start(serve, state=True)
    services, peer = await stage.enter(Services(stage.node)), await stage.peer()
    await stage.until(lambda: len(services.find("web")) == stage.size)
    client = await stage.enter(httpx.AsyncClient(transport=AsyncTransport(services)))
    session = await stage.enter(aiohttp.ClientSession(middlewares=[middleware(services)]))
    for name, get in ("httpx", client.get), ("aiohttp", with_aiohttp):
        await get("http://web/")  # the library's own imports; `catalog` has a first request
        async with stage.step(name):
            await stage.each_key(lambda key, get=get: get(f"http://web{key}"), 200, callers=1)
    async with stage.step("the instances leave", rest=0.3):
        await peer.leave()
    await stage.stop()


@scene(100, ON_A_LOOP)
async def adapters(stage: Stage) -> None:
    """Channels, Socket.IO and `limits` share a node on a thread of its own. The size is the number
    of consumers in a group."""
    import limits.aio.strategies
    import socketio

    import gossip.contrib.limits
    from gossip.contrib.channels import GossipChannelLayer
    from gossip.contrib.socketio import AsyncGossipManager

    async def consume(channel: str) -> None:
        await layer.group_add("room", channel)
        ready.append(channel)
        await layer.receive(channel)

    node = gossip.ProcessNode(bind=f"{HOST}:0", topics=True)
    layer, ready, consumers = GossipChannelLayer(node=node), list[str](), []
    for _ in range(stage.size):
        consumers.append(asyncio.create_task(consume(await layer.new_channel())))
    await stage.until(lambda: len(ready) == stage.size)
    await stage.sleep(0.2)
    async with stage.step("Channels: a message for a group"):
        await layer.group_send("room", {"type": "chat.message"})
        await stage.until(lambda: all(each.done() for each in consumers))
    manager = AsyncGossipManager(node=node)
    server = socketio.AsyncServer(async_mode="asgi", client_manager=manager)
    await manager.start()
    async with stage.step("Socket.IO: emit"):
        await stage.each_key(lambda room: server.emit("news", room=room), 200, callers=1)
    storage = limits.storage.storage_from_string("async+gossip://", node=node)
    limiter, rate = limits.aio.strategies.MovingWindowRateLimiter(storage), limits.parse("5/hour")
    await limiter.hit(rate, "first")  # starts the storage's app
    async with stage.step("limits: hit"):
        await stage.each_key(lambda key: limiter.hit(rate, key), 200, callers=1)


async def _http_get(port: int, path: str) -> list[bytes]:
    reader, writer = await asyncio.open_connection("127.0.0.1", port)
    writer.write(f"GET {path} HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n".encode())
    if b" 200 " not in (head := await reader.readuntil(b"\r\n\r\n")):
        raise RuntimeError(f"{path}: {head + await reader.read()!r}")
    parts = []
    while part := await reader.read(1 << 16):
        parts.append(part)
    writer.close()
    return parts


@scene(1000, ("uvloop",))
async def agent(stage: Stage) -> None:
    """An agent with this many members, half as many instances and ten times as many keys."""
    from gossip.agent.config.merge_sources import load_settings
    from gossip.agent.lifecycle import Agent

    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    given = QUIET | {"bind": "127.0.0.1:0", "http": f"127.0.0.1:{port}", "rpc_addr": "127.0.0.1:0"}
    given |= {"log_file": "/dev/null"}
    process = Agent(lambda: load_settings(given, [], environment={}), reloads=False)
    since = ""

    async def poll() -> None:
        """As the page does."""
        nonlocal since
        reads = [("read", f"{name}::") for name in ("verdict", "apps", "keys")]
        parts = await _http_get(port, f"/v1/gossip/page?{urlencode([('since', since), *reads])}")
        with stage.meter.apart():
            since = json.loads(b"".join(parts))["version"]

    async def keep_open() -> None:
        while True:
            await asyncio.sleep(0.5)
            await poll()

    serving = asyncio.create_task(process.run(lambda *_: None))
    with redirect_stderr(io.StringIO()):  # it prints the address of its page
        await process._started.wait()
    stage.node, services = process.node, process.context.services
    numbers = range(1, stage.size + 1)
    async with stage.step("all members join", rest=0.5):
        await tell(stage, map(alive, numbers))
    for number in range(stage.size // 2):
        await services.register("web", id=f"web-{number}", port=1000 + number)
    await stage.each_key(lambda key: stage.node.state.shared.update({key: b""}), 10 * stage.size)
    await stage.sleep(1)
    async with stage.step("the page opens", rest=1):
        await poll()
    page = asyncio.create_task(keep_open())
    async with stage.step("the page is open", rest=2):
        pass
    async with stage.step("an instance changes under the page", rest=1):
        await services.register("web", id="web-1", port=999)
    async with stage.step("a tenth of the members fail under the page", rest=1.5):
        await tell(stage, map(dead, numbers[::10]))
    page.cancel()
    async with stage.step("all instances by HTTP"):
        await _http_get(port, "/v1/health/service/web")
    process.stop()
    await serving
