"""Tasks with redis-py and a Redis server, as the recipe shows them, and with websockets."""

import asyncio
import math
import os
import shutil
import signal
import sys
import time
from collections import Counter
from contextlib import AsyncExitStack, aclosing
from importlib.util import find_spec
from itertools import pairwise

import pytest
from redis.asyncio import Redis
from websockets.asyncio.server import broadcast, serve

import gossip
from gossip._app import limits
from gossip._app.ownership.view import Servers
from tests.interop.lab.child import Child
from tests.interop.lab.process import Process
from tests.support.manual import block
from tests.support.nodes import own_loopback
from tests.support.waiting import repeat, until

PROGRAM = find_spec("tests.app.recipe_worker").origin
SECONDS = 60
SHARDS = """
import os

from websockets.asyncio.client import connect

import gossip

bot = gossip.App("bot")


@bot.task(keys=range(8), restart="always")
async def listen(shard: int) -> None:
    async with connect(f"{os.environ['GATEWAY_URL']}/{shard}") as socket:
        async for message in socket:
            print(shard, message)
"""
REQUIRED = os.environ.get("GOSSIP_REQUIRE_EXAMPLES", "0") not in ("", "0")

pytestmark = pytest.mark.sockets(runs=1)
needs_redis = pytest.mark.skipif(
    shutil.which("redis-server") is None and not REQUIRED, reason="needs redis-server"
)


class RedisServer:
    keys = range(12)

    def __init__(self, folder):
        self._folder, self._socket = folder, folder / "socket"
        self.url = f"unix://{self._socket}"

    async def start(self):
        self._process = Process("redis")
        listen = "--port", "0", "--unixsocket", self._socket
        await self._process.spawn(["redis-server", *listen, "--dir", self._folder])
        await until(lambda: "ready to accept" in self._process.report().lower(), every=0.02)

    async def aclose(self):
        self._process.signal(signal.SIGTERM)  # it saves its data
        await self._process.ended(SECONDS)
        await self._process.close()

    async def send(self, text):
        async with Redis.from_url(self.url) as redis:
            for key in self.keys:
                await redis.xadd(f"orders:{key}", {"order": text})


class Gateway:
    keys, _port = range(8), 0

    async def start(self):
        self._server = await serve(lambda socket: socket.wait_closed(), own_loopback(), self._port)
        self._port = self._server.sockets[0].getsockname()[1]
        self.url = f"ws://{own_loopback()}:{self._port}"

    async def aclose(self):
        self._server.close()
        await self._server.wait_closed()

    async def send(self, text):
        broadcast(self._server.connections, text)


class Replicas:
    """Processes that run a recipe, while its server sends numbered messages for each key."""

    def __init__(self, stack, server, source):
        self._stack, self._server, self._source = stack, server, source
        self.all, self._live, self.sent = [], [], 0

    async def play(self):
        for step in self._add, self._add, self._deploy, self._add, self._kill:
            await self._under_load(step())
            await self._under_load(self._until_each_owner_receives())
        await self._server.aclose()
        await self._server.start()
        await self._under_load(self._until_each_owner_receives())
        for key in self._server.keys:
            for (_, end), (start, _) in pairwise(sorted(self._runs(key))):
                assert end <= start, f"two copies of {key}"

    async def _under_load(self, work):
        await repeat(self._send, until=asyncio.create_task(work), every=0.1)

    async def _send(self):
        self.sent += 1
        await self._server.send(str(self.sent))

    async def _add(self):
        worker = Child(f"w{len(self.all)}")
        seeds = [each.address for each in self._live]
        arguments = self._source, worker.name, own_loopback(), *seeds
        await worker.spawn([sys.executable, "-P", PROGRAM, *arguments])
        self._stack.push_async_callback(worker.close)
        worker.address = (await worker.saw("started", SECONDS))["address"]
        worker.killed_at = math.inf
        self.all.append(worker)
        self._live.append(worker)

    async def _deploy(self):
        for old in [*self._live]:
            await self._add()
            self._live.remove(old)
            old.signal(signal.SIGTERM)
            assert await old.ended(SECONDS) == 0
            assert "did not drain" not in old.report()

    async def _kill(self):
        worker = self._owner(0)
        self._live.remove(worker)
        worker.killed_at = time.monotonic()
        await worker.close()

    def _owner(self, key):
        by_name = {each.name: each for each in self._live}
        return by_name[Servers(by_name).owner(str(key).encode())]

    async def _until_each_owner_receives(self):
        before = {each: len(each.events) for each in self._live}
        for key in self._server.keys:
            owner = self._owner(key)
            await owner.saw("message", SECONDS, since=before[owner], key=key)

    def _runs(self, key):
        for worker in self.all:
            starts = [it["time"] for it in worker.events if it.matches("start", {"key": key})]
            ends = [it["time"] for it in worker.events if it.matches("end", {"key": key})]
            yield from zip(starts, [*ends, worker.killed_at], strict=False)

    def messages(self):
        events = (event for worker in self.all for event in worker.events)
        return Counter((each["key"], each["text"]) for each in events if each.kind == "message")


@pytest.mark.slow
@needs_redis
async def test_stream_consumers_pass_a_deploy_a_kill_and_a_restart(tmp_path_factory, monkeypatch):
    server = RedisServer(tmp_path_factory.mktemp("redis"))
    await server.start()
    monkeypatch.setenv("REDIS_URL", server.url)
    async with aclosing(server), AsyncExitStack() as stack:
        replicas = Replicas(stack, server, block("docs/tasks.md", "orders.task"))
        await replicas.play()
        expected = replicas.sent * len(server.keys)
        await until(lambda: len(replicas.messages()) == expected, every=0.2)
    repeated = replicas.messages().total() - expected
    assert repeated <= sum(each.count("start") for each in replicas.all)


@pytest.mark.slow
async def test_websocket_shards_pass_a_deploy_a_kill_and_a_restart(monkeypatch):
    server = Gateway()
    await server.start()
    monkeypatch.setenv("GATEWAY_URL", server.url)
    monkeypatch.setenv("no_proxy", "*")
    async with aclosing(server), AsyncExitStack() as stack:
        await Replicas(stack, server, SHARDS).play()


@needs_redis
async def test_busy_clients_of_redis_stop(tmp_path_factory, monkeypatch, gossip_isolated):
    """On Python 3.11, redis-py swallows a cancellation that comes while it sends a command."""
    monkeypatch.setattr(limits, "LONG_WAIT_SECONDS", 0.05)
    server = RedisServer(tmp_path_factory.mktemp("redis"))
    app, running = gossip.App("site"), set()

    @app.task(keys=range(40))
    async def count(key):
        try:
            async with Redis.from_url(server.url, socket_timeout=SECONDS) as redis:
                for _ in range(key):
                    await asyncio.sleep(0)  # so that the clients are in different phases
                while await redis.incr("count"):
                    running.add(key)
        finally:
            running.discard(key)

    await server.start()
    async with aclosing(server), gossip.Node("a") as node:
        async with app.run(node):
            await until(lambda: len(running) == 40)
        assert not running
