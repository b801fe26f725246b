"""The examples of topics run with three uvicorn workers and real clients, while one is killed."""

from __future__ import annotations

import asyncio
import os
import signal

import aiohttp
import pytest

import gossip
from tests.support.nodes import own_loopback
from tests.support.uvicorn_workers import served
from tests.support.waiting import repeat

pytestmark = pytest.mark.sockets


PATIENCE = 120.0


class WebSocketClient:
    async def enter(self, session, url):
        self._socket = await session.ws_connect(f"{url}/rooms/7")
        return await self.hear()

    async def say(self, text):
        await self._socket.send_str(text)

    async def hear(self):
        return await self._socket.receive_str()

    async def close(self):
        await self._socket.close()


class SocketIoClient:
    async def enter(self, session, url):
        import socketio

        self._heard = asyncio.Queue()
        self._client = socketio.AsyncClient(
            http_session=session, reconnection=False, handle_sigint=False, request_timeout=PATIENCE
        )
        self._client.on("said", self._heard.put_nowait)
        await self._client.connect(url, transports=["websocket"], wait_timeout=PATIENCE)
        return await self._client.call("enter", "7")

    async def say(self, text):
        await self._client.emit("say", ("7", text))

    async def hear(self):
        return await self._heard.get()

    async def close(self):
        await self._client.disconnect()


async def fill(clients, kind, session, url):
    """Connects until each of three workers has a client."""
    while len(clients) < 3:
        client = kind()
        worker = int((await client.enter(session, url)).removeprefix("worker "))
        if clients.setdefault(worker, client) is not client:
            await client.close()


async def until_heard(speaker, listener, word):
    """Workers that start at the same time may need a moment to find each other."""

    async def listen():
        while await listener.hear() != word:
            pass

    await repeat(lambda: speaker.say(word), until=asyncio.create_task(listen()), every=0.2)


async def talk(clients, round_):
    """Every client gets the words of every other one, once and in order."""
    for one, speaker in clients.items():
        for other, listener in clients.items():
            await until_heard(speaker, listener, f"hello {round_} {one} {other}")
    for worker, speaker in clients.items():
        words = [f"{round_} {worker} {number}" for number in range(20)]
        for word in words:
            await speaker.say(word)
        for listener in clients.values():
            heard = []
            while len(heard) < len(words):
                if not (word := await listener.hear()).startswith("hello"):
                    heard.append(word)
            assert heard == words


@pytest.mark.slow
@pytest.mark.parametrize(
    ("module", "kind"),
    [
        ("examples.topic_chat", WebSocketClient),
        ("examples.channels_chat", WebSocketClient),
        ("examples.socketio_chat", SocketIoClient),
    ],
)
def test_clients_of_three_workers_hear_each_other_while_one_is_replaced(module, kind, tmp_path):
    async def chat(url):
        async with asyncio.timeout(PATIENCE), aiohttp.ClientSession() as session:
            clients = {}
            await fill(clients, kind, session, url)
            await talk(clients, "first")
            victim = min(clients)
            os.kill(victim, signal.SIGKILL)
            await clients.pop(victim).close()
            await talk(clients, "without one")
            await fill(clients, kind, session, url)
            await talk(clients, "with its successor")
            for client in clients.values():
                await client.close()

    with served(module, tmp_path) as url:
        asyncio.run(chat(url))


def test_a_change_drops_the_entry_in_the_cache_of_each_worker(tmp_path):
    async def read(session, url):
        async with session.get(f"{url}/users/7") as reply:
            return await reply.json()

    async def use(url):
        connector = aiohttp.TCPConnector(force_close=True)
        async with asyncio.timeout(PATIENCE), aiohttp.ClientSession(connector=connector) as session:
            for name in ("Ada", "Grace"):
                (await session.put(f"{url}/users/7", params={"name": name})).close()
                workers = set()
                while len(workers) < 3:
                    answer = await read(session, url)
                    if answer["name"] == name and answer["cached"]:
                        workers.add(answer["worker"])

    with served("examples.topic_cache", tmp_path) as url:
        asyncio.run(use(url))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("module", "kind"),
    [("examples.channels_chat", WebSocketClient), ("examples.socketio_chat", SocketIoClient)],
)
def test_a_worker_that_uvicorn_stops_leaves_the_pool(module, kind, tmp_path):
    async def stop(url):
        async with (
            asyncio.timeout(PATIENCE),
            gossip.Node(bind=f"{own_loopback()} or free") as node,
            aiohttp.ClientSession() as session,
        ):
            ends = node.events(gossip.MemberLeft, gossip.MemberFailed, snapshot=False)
            client = kind()
            worker = int((await client.enter(session, url)).removeprefix("worker "))
            await client.close()
            os.kill(worker, signal.SIGTERM)
            assert isinstance(await ends.get(), gossip.MemberLeft)

    with served(module, tmp_path, workers=2) as url:
        asyncio.run(stop(url))
