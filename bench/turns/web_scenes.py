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

WORKERS = 12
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

    async def plain() -> None: ...

    _declare_functions(stage, stage.app)
    await stage.start(lambda: _more_workers(stage))
    web = FastAPI()
    web.state.gossip = stage.node
    web.add_api_route("/metrics", metrics)
    web.add_api_route("/", plain)
    web.include_router(router)
    await _asgi_get(web, "/")  # FastAPI prepares itself in its first request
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
        await stage.command("app", stage.name)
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
