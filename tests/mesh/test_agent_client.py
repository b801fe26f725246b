"""The mesh waits for an agent that has not joined yet, and for no other error."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from itertools import count

import pytest

from gossip.mesh import AgentError
from gossip.mesh.agent_client import AgentClient as Client
from gossip.servers.http import Server
from tests.support.catalog_nodes import SECONDS_MAX, services
from tests.support.waiting import until

ROOTS = "agent/connect/ca/roots"


@pytest.mark.parametrize("refusals", [1, 2, 3])
async def test_it_waits_until_the_agent_has_joined(refusals: int) -> None:
    """After an odd number, the agent joins between a request and the probe that follows it."""
    async with services("a", key=os.urandom(32)) as a:
        has_started, requests = False, count()

        def ready() -> bool:
            return has_started and next(requests) >= refusals

        async with Server(a, "127.0.0.1:0", ready=ready) as server:
            has_started = True
            response = await Client(str(server.address)).request_with_retry(ROOTS, SECONDS_MAX)
            assert response.body["Roots"]


async def test_it_gives_up_on_an_agent_that_never_joins() -> None:
    async with services("a") as a, Server(a, "127.0.0.1:0", ready=lambda: False) as server:
        with pytest.raises(AgentError, match="not joined yet"):
            await Client(str(server.address)).request_with_retry(ROOTS, 0)


async def test_it_does_not_wait_for_a_pool_without_a_key(caplog) -> None:
    async with services("a") as a, Server(a, "127.0.0.1:0") as server:
        with pytest.raises(AgentError, match="has no key") as raised:
            await Client(str(server.address)).request_with_retry(ROOTS, SECONDS_MAX)
    assert raised.value.status == 500
    assert "waiting for it" not in caplog.text


async def test_at_a_full_agent_a_watch_polls_and_warns_once(monkeypatch, caplog) -> None:
    monkeypatch.setattr("gossip._io.server_socket.ServerSocket.is_full", lambda _: True)
    monkeypatch.setattr("gossip.mesh.agent_client.RETRY_SECONDS", 0.001)
    async with services("a") as a, Server(a, "127.0.0.1:0") as server:
        client, seen = Client(str(server.address)), []
        await client.watch({"health/service/web": seen.append}, SECONDS_MAX)
        await until(lambda: server.answers["5xx"] > 3)
        await a.register("web", port=80)
        await until(lambda: seen[-1].body)
        await client.close()
    assert caplog.text.count("too many blocking queries") == 1


OK = b"HTTP/1.1 200 OK\r\n"


@pytest.mark.parametrize(
    ("answer", "outcome"),
    [
        (OK + b"Content-Length: 3\r\n\r\n[1]", [1]),
        (OK + b"Transfer-Encoding: chunked\r\n\r\n2\r\n[1\r\n1\r\n]\r\n0\r\n\r\n", [1]),
        (b"HTTP/1.0 200 OK\r\n\r\n[1]", [1]),
        (b"HTTP/1.1 100 Continue\r\n\r\n" + OK + b"Content-Length: 3\r\n\r\n[1]", [1]),
        (b"", 0),
        (OK + b"Content-Length: 3\r\n\r\n1", 0),
        (OK + b"Transfer-Encoding: chunked\r\n\r\n1\r\n1\r\n", 0),
        (b"SSH-2.0-OpenSSH\r\n\r\n", 502),
        (OK + b"Content-Length: 6\r\n\r\n<html>", 502),
        (OK + b"X: " + b"x" * 200_000, 502),
    ],
    ids=lambda each: repr(each)[:70],
)
async def test_only_a_whole_response_is_a_result(answer, outcome) -> None:
    async def serve(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(answer)
        writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        client = Client(f"127.0.0.1:{server.sockets[0].getsockname()[1]}")
        try:
            found = (await client.request("agent/self")).body
        except AgentError as error:
            found = error.status
    assert found == outcome


async def test_a_path_cannot_add_a_header() -> None:
    async with services("a") as a, Server(a, "127.0.0.1:0") as server:
        with pytest.raises(AgentError, match="cannot be the path"):
            await Client(str(server.address)).request("agent/self HTTP/1.1\r\nX: ")


def test_only_the_mesh_loads_h11_and_it_needs_no_aiohttp() -> None:
    program = """
import sys
sys.modules["aiohttp"] = None
import gossip
assert "h11" not in sys.modules
import gossip.mesh, gossip.cli.snapshot, gossip.cli.watch, gossip.cli.intention
"""
    subprocess.run([sys.executable, "-c", program], check=True)
