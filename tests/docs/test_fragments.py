"""Python of the manual that is not a whole program: each test supplies the names that it uses."""

from __future__ import annotations

import ast
import asyncio
import inspect
import subprocess
import sys
from contextlib import asynccontextmanager, suppress
from textwrap import indent
from types import SimpleNamespace

import aiohttp.web
import pytest

import gossip
import gossip.catalog
from gossip._topics import limits
from gossip.catalog import Services
from gossip.mesh import Mesh, caller
from tests.support.manual import block
from tests.support.mesh_pool import allow_all
from tests.support.nodes import own_loopback, serf_node

pytestmark = pytest.mark.sockets(runs=1)


async def run(text, **names):
    """As `python -m asyncio` would. Returns the names afterwards."""
    names["gossip"] = gossip
    done = eval(compile(text, "manual", "exec", flags=ast.PyCF_ALLOW_TOP_LEVEL_AWAIT), names)
    if inspect.isawaitable(done):
        await done
    return names


@asynccontextmanager
async def running(text, **names):
    """For a fragment that waits, or never ends."""
    task = asyncio.create_task(run(text, **names))
    await asyncio.sleep(0)
    try:
        yield task
    finally:
        task.cancel()
        with suppress(asyncio.CancelledError):
            await task


async def test_a_watch_of_a_service_fills_a_pool():
    seen = asyncio.Queue()
    async with serf_node("web-1", state=True) as node, Services(node) as services:
        text, pool = block("docs/services.md", "services.watch"), SimpleNamespace()
        pool.replace = seen.put_nowait
        async with running(text, services=services, pool=pool):
            assert await seen.get() == []
            await services.register("db", port=5432)
            assert await seen.get() == [(node.address.host, 5432)]


async def test_keys_and_shared_records_are_written():
    async with serf_node("web-1", state=True) as node:
        await run(block("docs/services.md", "KV(node)"), node=node)
        assert gossip.catalog.KV(node)["flag/new"] == b"on"
        index = node.state.index
        await run(block("docs/state.md", "del node.state.shared"), node=node)
        assert node.state.index > index
        assert "config/limit" not in node.state.shared


async def test_each_kind_of_change_of_the_state_meets_its_case():
    seen = asyncio.Queue()
    text = block("docs/state.md", "state.watch").replace("...", "seen(type(change))")
    async with (
        serf_node("web-1", state=True) as node,
        running(text, node=node, seen=seen.put_nowait),
    ):
        assert await seen.get() is gossip.RecordsSnapshot
        node.state["service/web"] = b""
        assert await seen.get() is gossip.RecordChanged
        del node.state["service/web"]
        assert await seen.get() is gossip.RecordDeleted


async def test_a_gap_clears_the_cache(monkeypatch):
    monkeypatch.setattr(limits, "READER_BYTES", 0)
    cleared = asyncio.Event()
    body = "changes.publish(b'1'); changes.publish(b'2'); await cleared.wait()"
    async with serf_node("web-1", topics=True) as node:
        text = block("docs/topics.md", "on_gap=").replace("...", body)
        await run(text, node=node, cache=SimpleNamespace(clear=cleared.set), cleared=cleared)


async def test_aiohttp_serves_and_calls_with_the_contexts_of_a_mesh():
    serve, register, in_handler, _, *call = block("docs/mesh.md", "TCPSite").splitlines()

    async def handle(request):
        return aiohttp.web.Response(text=eval(in_handler, {"caller": caller, "request": request}))

    app, host = aiohttp.web.Application(), own_loopback()
    app.router.add_get("/", handle)
    runner = aiohttp.web.AppRunner(app)
    await runner.setup()
    async with (
        gossip.Node("one", bind=f"{host}:0", key=gossip.generate_key(), state=True) as node,
        Services(allow_all(node)) as services,
        Mesh(services, "db") as db,
        Mesh(services, "web") as web,
        aiohttp.ClientSession() as session,
    ):
        names = {"aiohttp": aiohttp, "runner": runner, "host": host, "services": services}
        try:
            await run(f"{serve}\n{register}", mesh=db, **names)
            text = "\n".join(call).replace("await", "reply = await")
            names = await run(text, mesh=web, session=session, **names)
            assert await names["reply"].text() == "web"
        finally:
            await runner.cleanup()


CHANNELS = """
from channels.layers import get_channel_layer
from django.conf import settings
settings.configure(CHANNEL_LAYERS=CHANNEL_LAYERS)
layer = get_channel_layer()
channel = await layer.new_channel()
await layer.send(channel, {"type": "hello"})
print((await layer.receive(channel))["type"])
await layer.close()
"""
SOCKET_IO = """
topic = await sio.manager.start()
await sio.emit("hello")
print((await anext(topic)).data)
await sio.manager.close()
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("package", "text"),
    [
        ("channels", block("docs/topics.md", "CHANNEL_LAYERS") + CHANNELS),
        ("socketio", block("docs/topics.md", "AsyncServer") + SOCKET_IO),
    ],
    ids=["channels", "socketio"],
)
def test_a_framework_sends_a_message_with_the_settings_of_the_page(package, text, monkeypatch):
    monkeypatch.setenv("GOSSIP_BIND", own_loopback())
    main = f"async def main():\n{indent(text, '    ')}"
    program = f"import asyncio, {package}\n{main}asyncio.run(main())"
    assert "hello" in subprocess.check_output(
        [sys.executable, "-c", program], text=True, timeout=60
    )


async def test_a_call_with_a_timeout_gives_up_while_the_function_is_busy():
    chat, may_end = gossip.App("chat"), asyncio.Event()

    @chat.function(concurrency=1)
    async def say(room: str, text: str) -> None:
        await may_end.wait()

    async with serf_node("web-1") as node, chat.run(node):
        first = asyncio.create_task(say.at_owner("r7", "ho"))
        await asyncio.sleep(0)  # lets it send its call
        with suppress(gossip.TimeoutExpired):  # a busy machine can delay the refusal
            names = await run(block("docs/functions.md", "with_timeout"), say=say)
            assert names["count"] is None
        may_end.set()
        await first
        assert node.stats().apps["chat"]["function"]["say"]["runs_total"] == 1


async def test_a_worker_whose_dependency_fails_never_joins(gossip_isolated):
    from fastapi import FastAPI

    from gossip.contrib.fastapi import lifespan

    errors = [ConnectionError("a wrong address")]

    async def check_database():
        if errors:
            raise errors.pop()

    given = {"FastAPI": FastAPI, "lifespan": lifespan, "site": gossip.App("site")}
    text = block("docs/production.md", "check_database")
    app = (await run(text, check_database=check_database, **given))["app"]
    async with gossip.Node("healthy") as healthy:
        with pytest.raises(ConnectionError):
            await app.router.lifespan_context(app).__aenter__()
        assert [each.name for each in healthy.members()] == ["healthy"]
        async with app.router.lifespan_context(app):
            assert app.state.gossip.member("healthy")
            assert "site" in app.state.gossip.stats().apps


async def test_the_total_counts_each_room_and_raises_the_error_of_a_worker():
    chat = gossip.App("chat")
    rooms = gossip.Entries[str, list[str]]()

    @chat.function(handover=rooms)
    async def say(room: str, text: str) -> None:
        rooms[room] = [text]

    many = await run(block("docs/functions.md", "sizes_of"), chat=chat, rooms=rooms)
    page = block("docs/functions.md", "count_rooms")
    names = await run(page, chat=chat, rooms=rooms, gossip=gossip)
    async with serf_node("web-1") as node, chat.run(node):
        for room in "abc":
            await say.at_owner(room, "hi")
        assert await many["sizes_of"].at_all(["a", "z"]) == {"web-1": {"a": 1}}
        assert await names["total"]() == 3
        names["rooms"] = None  # makes the function raise
        with pytest.raises(gossip.RemoteError):
            await names["total"]()
