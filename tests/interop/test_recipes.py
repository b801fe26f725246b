"""The recipes, and the examples of presence, with three uvicorn workers and real clients."""

import asyncio
import os
import signal
import tempfile
from contextlib import ExitStack, asynccontextmanager, closing
from pathlib import Path

import aiohttp
import pytest
import socketio

from bench.reports import cache_and_presence_times
from tests.interop.lab.addresses import Network
from tests.support.manual import block
from tests.support.sensors import SENSORS
from tests.support.uvicorn_workers import served

pytestmark = pytest.mark.cell(processes=4, seconds=10)

PATIENCE = 120.0

PID_HEADER = """
import os

@app.middleware("http")
async def name_the_worker(request, call_next):
    response = await call_next(request)
    response.headers["worker"] = str(os.getpid())
    return response
"""
PING = """
@app.get("/ping")
async def ping(): ...
"""


@asynccontextmanager
async def workers_of(module, source=None):
    """Gives the URL and the folder. Waits in threads, since these tests share one event loop."""
    stack = ExitStack()
    folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
    try:
        if source is not None:
            (folder / f"{module}.py").write_text(source)
        host = stack.enter_context(closing(Network())).host(1)
        url = await asyncio.to_thread(stack.enter_context, served(module, folder, host=host))
        async with asyncio.timeout(PATIENCE):
            yield url, folder
    finally:
        await asyncio.to_thread(stack.close)


def client():
    """Each request has a connection of its own, so that requests reach all workers."""
    return aiohttp.ClientSession(connector=aiohttp.TCPConnector(force_close=True))


async def read_from_all(session, url, expected):
    """Checks the answers until each worker has given one, and returns the pids of the workers."""
    workers = set()
    while len(workers) < 3:
        async with session.get(url) as response:
            assert await response.json() == expected
            workers.add(int(response.headers["worker"]))
    return workers


async def test_each_worker_serves_a_new_price_at_once_also_after_a_kill():
    source = block("docs/recipes/cache.md", "FastAPI(") + PID_HEADER

    async with client() as session, workers_of("shop", source) as (root, folder):
        url = f"{root}/prices/tea"
        workers = await read_from_all(session, url, None)
        for cents in range(4):
            if cents == 2:
                await kill(min(workers))
            (await session.put(url, params={"cents": cents}, raise_for_status=True)).close()
            workers = await read_from_all(session, url, cents)
        (folder / "shop.db").unlink()  # the values do come from the caches
        await read_from_all(session, url, 3)


async def kill(pid, number=signal.SIGKILL):
    """Returns when the process can accept no more connections."""
    ended, loop, descriptor = asyncio.Event(), asyncio.get_running_loop(), os.pidfd_open(pid)
    loop.add_reader(descriptor, ended.set)
    os.kill(pid, number)
    await ended.wait()
    loop.remove_reader(descriptor)
    os.close(descriptor)


async def test_a_sensor_keeps_its_readings_when_its_owner_stops_but_not_when_it_is_killed():
    source = SENSORS + PID_HEADER + PING
    async with client() as session, workers_of("sensors", source) as (root, _):

        async def post(value):
            async with session.post(f"{root}/sensors/oven?value={value}") as response:
                assert response.status == 200
                return await response.json()

        answers = [await post(value) for value in range(9)]
        owner = answers[0]["owner"]
        assert answers[-1] == {"count": 9, "mean": 4, "owner": owner}
        await kill(owner, signal.SIGTERM)
        await read_from_all(session, f"{root}/ping", None)  # the replacement may get the key
        answer = await post(9)
        assert (answer["count"], answer["mean"]) == (10, 4.5)
        await kill(answer["owner"])
        await read_from_all(session, f"{root}/ping", None)
        assert (await post(7))["count"] == 1


async def test_a_room_reaches_all_workers_and_keeps_its_history_while_each_is_replaced():
    source = block("docs/recipes/websocket-rooms.md", "FastAPI(") + PID_HEADER + PING

    async def texts(socket, count):
        lines = {}
        while len(lines) < count:
            if isinstance(received := await socket.receive_json(), list):
                lines = {line["id"]: line["text"] for line in received}
            else:
                lines[received["id"]] = received["text"]
        return list(lines.values())

    async with client() as session, workers_of("rooms", source) as (root, _):
        said = []
        for worker in await read_from_all(session, f"{root}/ping", None):
            sockets = [await session.ws_connect(f"{root}/rooms/7") for _ in range(12)]
            said.append(f"before {worker} stops")
            await sockets[0].send_str(said[-1])
            for socket in sockets:
                assert await texts(socket, len(said)) == said
                await socket.close()
            await kill(worker, signal.SIGTERM)
            await read_from_all(session, f"{root}/ping", None)
        async with session.ws_connect(f"{root}/rooms/7") as socket:
            assert await texts(socket, 3) == said


async def test_a_flag_reaches_all_workers_and_stays_while_each_is_replaced():
    source = block("docs/recipes/feature-flags.md", "FastAPI(") + PID_HEADER
    async with client() as session, workers_of("flags", source) as (root, _):
        url = f"{root}/checkout/ada"
        workers = await read_from_all(session, url, "old")
        (await session.put(f"{root}/flags/new-checkout?percent=100", raise_for_status=True)).close()
        waiting = set(workers)
        while waiting:
            async with session.get(url) as response:
                if await response.json() == "new":
                    waiting.discard(int(response.headers["worker"]))
        for worker, number in zip(workers, [signal.SIGKILL, *[signal.SIGTERM] * 2], strict=True):
            await kill(worker, number)
            await read_from_all(session, url, "new")


class Visitor:
    """Follows the changes of a room. `online` maps each user to the pid of its worker."""

    def __init__(self):
        self.online = {}

    async def until(self, condition):
        while not condition(self.online):
            change = await self.receive()
            self.online |= {user: metas[0]["worker"] for user, metas in change["joined"].items()}
            for user in change["left"]:
                del self.online[user]


class WebSocketVisitor(Visitor):
    async def enter(self, session, url, user):
        changes = asyncio.Queue()
        socket = await session.ws_connect(f"{url}/rooms/7/{user}")

        async def read():
            # aiohttp answers pings only while it reads, and uvicorn closes a silent connection.
            async for message in socket:
                if message.type is aiohttp.WSMsgType.TEXT:
                    changes.put_nowait(message.json())

        self.reading = asyncio.create_task(read())
        self.receive, self.close = changes.get, socket.close


class SocketIoVisitor(Visitor):
    async def enter(self, session, url, user):
        changes = asyncio.Queue()
        client = socketio.AsyncClient(http_session=session, reconnection=False, handle_sigint=False)
        client.on("presence", changes.put_nowait)
        auth = {"room": "7", "user": user}
        await client.connect(url, auth=auth, transports=["websocket"], wait_timeout=PATIENCE)
        self.receive, self.close = changes.get, client.disconnect


@pytest.mark.parametrize(
    ("module", "kind"),
    [
        ("chat", WebSocketVisitor),
        ("examples.channels_presence", WebSocketVisitor),
        ("examples.socketio_presence", SocketIoVisitor),
    ],
)
async def test_clients_see_who_is_online_while_a_worker_is_replaced(module, kind):
    source = block("docs/recipes/who-is-online.md", "FastAPI(") if module == "chat" else None
    visitors = {}  # one in each worker, by its pid

    async def fill(session, url):
        while len(visitors) < 3:
            visitor, user = kind(), os.urandom(4).hex()
            await visitor.enter(session, url, user)
            await visitor.until(lambda online, user=user: user in online)
            if visitors.setdefault(visitor.online[user], visitor) is not visitor:
                await visitor.close()

    async def all_see_each_other():
        for visitor in visitors.values():
            await visitor.until(lambda online: sorted(online.values()) == sorted(visitors))

    async with workers_of(module, source) as (url, _), aiohttp.ClientSession() as session:
        await fill(session, url)
        await all_see_each_other()
        await kill(victim := min(visitors))
        await visitors.pop(victim).close()
        await all_see_each_other()
        await fill(session, url)
        await all_see_each_other()
        while visitors:
            await visitors.popitem()[1].close()
            await all_see_each_other()


async def test_the_short_form_of_the_report_counts_all_entries_in_and_out():
    with pytest.MonkeyPatch.context() as patch:
        for name, value in {"WORKERS": 4, "ROUNDS": 3, "ENTRIES": 2000}.items():
            patch.setattr(cache_and_presence_times, name, value)
        async with asyncio.timeout(PATIENCE):
            lines = await cache_and_presence_times.measure()
    assert lines[3].startswith("2,000 entries arrive")
