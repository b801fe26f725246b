"""Where servers take clients: one rule for how many, and for what is logged."""

from __future__ import annotations

import asyncio
import gc
import socket
import ssl
import weakref
from contextlib import suppress
from unittest.mock import Mock

import pytest

import gossip
from gossip._io import server_socket as door_module
from gossip._io.server_socket import ServerSocket, streams
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


HERE = gossip.Address("127.0.0.1", 0)


async def test_clients_beyond_the_limit_are_closed_and_told_once(
    caplog: pytest.LogCaptureFixture,
) -> None:
    taken: list[asyncio.StreamWriter] = []
    door = ServerSocket("the server", 2)
    place = door.open(HERE, streams(lambda _, writer: taken.append(writer)))
    clients = [await asyncio.open_connection(*place) for _ in range(4)]
    async with asyncio.timeout(20):
        for reader, _ in clients[2:]:
            assert await reader.read() == b""
    assert len(taken) == 2
    (line,) = caplog.messages
    assert line == "the server: 2 clients are connected: further ones are closed"
    taken[0].close()
    await taken[0].wait_closed()
    reader, last = await asyncio.open_connection(*place)  # there is a place again
    async with asyncio.timeout(20):
        while len(taken) < 3:
            await asyncio.sleep(0)
    await door.close()
    for writer in (last, *taken, *(writer for _, writer in clients)):
        writer.close()


async def test_a_limit_on_open_files_is_told_with_its_remedy(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(door_module, "files_max", lambda: 2)
    taken: list[asyncio.StreamWriter] = []
    door = ServerSocket("HTTP", 100)
    place = door.open(HERE, streams(lambda _, writer: taken.append(writer)))
    door.warn("something else")  # which hides nothing
    clients = [await asyncio.open_connection(*place) for _ in range(2)]
    async with asyncio.timeout(20):
        assert await clients[1][0].read() == b""
    assert caplog.messages[1:] == [
        "HTTP: 1 connections take half of the 2 files that this process may open: further ones "
        "are closed; raise `ulimit -n` and its hard limit, or LimitNOFILE in the unit of systemd"
    ]
    await door.close()
    for writer in (*taken, *(writer for _, writer in clients)):
        writer.close()


async def test_a_client_that_has_gone_is_forgotten_when_the_next_one_comes() -> None:
    taken: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
    door = ServerSocket("the server", 100)
    place = door.open(HERE, streams(lambda _, writer: taken.put_nowait(writer)))
    transports = []
    for _ in range(3):
        reader, writer = await asyncio.open_connection(*place)
        served = await taken.get()
        transports.append(weakref.ref(served.transport))
        served.close()
        assert await reader.read() == b""
        writer.close()
        del served
    await door.close()
    gc.collect()
    assert [each() is None for each in transports[:2]] == [True, True]


async def test_a_client_that_speaks_no_tls_leaves_no_line_in_the_log(
    caplog: pytest.LogCaptureFixture,
) -> None:
    door = ServerSocket("the server", 2)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    place = door.open(HERE, streams(lambda *_: None), tls)
    reader, writer = await asyncio.open_connection(*place)
    writer.write(b"GET / HTTP/1.1\r\n\r\n")
    async with asyncio.timeout(20):
        await reader.read()
    writer.close()
    await door.close()
    assert caplog.messages == []


async def test_a_client_that_never_begins_tls_has_a_place_only_for_a_while(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(door_module, "HANDSHAKE_SECONDS", 0.05)
    door = ServerSocket("the server", 1)
    tls = ssl.create_default_context(ssl.Purpose.CLIENT_AUTH)
    place = door.open(HERE, streams(lambda *_: None), tls)
    with socket.create_connection(place) as first, socket.create_connection(place):
        first.setblocking(False)
        async with asyncio.timeout(20):
            assert await asyncio.get_running_loop().sock_recv(first, 1) == b""
    await door.close()
    assert "1 clients are connected: further ones are closed" in caplog.text


async def test_a_write_to_a_client_that_has_gone_fails_alike_on_every_loop() -> None:
    taken: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
    door = ServerSocket("the server", 1)
    place = door.open(HERE, streams(lambda _, writer: taken.put_nowait(writer)))
    with socket.create_connection(place):
        writer = await taken.get()
        writer.transport.abort()
        await writer.wait_closed()
    writer.write(b"late")
    with pytest.raises(ConnectionError):
        await writer.drain()
    await door.close()


async def test_below_the_limit_a_new_client_costs_no_look_at_the_others(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    taken: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
    door = ServerSocket("the server", 3)
    place = door.open(HERE, streams(lambda _, writer: taken.put_nowait(writer)))
    watcher = Mock(**{"is_closing.return_value": False})
    monkeypatch.setitem(door._clients.transports, Mock(), watcher)
    for _ in range(5):  # more than the limit, which those that have gone must not seem to reach
        with socket.create_connection(place):
            served = await taken.get()
            await until(lambda: not door._clients.handshakes)
            served.close()
            await served.wait_closed()
    await door.close()
    assert watcher.is_closing.call_count == 0


async def test_a_connection_that_ends_at_once_is_not_kept() -> None:
    door = ServerSocket("the server", 3)
    place = door.open(HERE, streams(lambda _, writer: writer.transport.abort()))
    reader, writer = await asyncio.open_connection(*place)
    with suppress(ConnectionError):
        await reader.read()
    writer.close()
    await door.close()
    assert door._clients.count() == 0


async def test_a_connection_that_is_still_closing_leaves_its_place_to_the_next() -> None:
    taken: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()
    door = ServerSocket("the server", 1)
    place = door.open(HERE, streams(lambda _, writer: taken.put_nowait(writer)))
    with socket.create_connection(place):
        served = await taken.get()
        await until(lambda: not door._clients.handshakes)
        assert door.is_full()
        served.close()
        assert not door.is_full()
    await door.close()
