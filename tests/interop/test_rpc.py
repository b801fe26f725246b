"""Operators' tools change sides: the real `serf` command at our agent, ours at a real agent."""

from __future__ import annotations

import asyncio
import json
import os
import sys
import tempfile
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, closing
from pathlib import Path
from typing import Any

import pytest

import gossip
from gossip._serf.key_queries import format_keyring
from gossip.rpc import Client, Server
from tests.interop.lab.addresses import Network
from tests.interop.lab.serf import SERF, SerfAgent
from tests.interop.lab.serf_pool import HANDLER

PATIENCE = 60.0
AUTH_KEY = "a key of the RPC"
OLD, NEW = (gossip.encode_key(bytes([number]) * 32) for number in (1, 2))

Run = Callable[..., Awaitable[str]]


async def run(*command: str, code: int = 0, **environment: str) -> str:
    """What a command prints; it must end with this code."""
    process = await asyncio.create_subprocess_exec(
        *command,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
        env=os.environ | environment,
    )
    try:
        async with asyncio.timeout(PATIENCE):
            output, _ = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    assert process.returncode == code, f"{command}: {output.decode()}"
    return output.decode()


@asynccontextmanager
async def both(**more: Any) -> AsyncIterator[tuple[gossip.Node, SerfAgent]]:
    """py-1 and go-1 in one pool; both answer the query `who`."""
    with tempfile.TemporaryDirectory() as folder, closing(Network()) as network:
        keyring = Path(folder, "keyring")
        keyring.write_text(format_keyring([gossip.parse_key(OLD)]))
        go = SerfAgent("go-1", network.host(1), f"-keyring-file={keyring}", "-tag=role=db", HANDLER)
        bind = f"{network.host(2)}:7946"
        settings: dict[str, Any] = {"delegate_protocol_version": 5, "tags": {"role": "web"}, **more}
        async with go, gossip.Node("py-1", bind=bind, key=OLD, **settings) as ours:
            await ours.join(go.address)
            await ours.wait_for(2)
            answering = asyncio.create_task(answer(ours))
            try:
                yield ours, go
            finally:
                answering.cancel()


async def answer(node: gossip.Node) -> None:
    async for event in node.events(gossip.QueryReceived):
        if isinstance(event, gossip.QueryReceived) and event.name == "who":
            event.respond(b"py-1\n")


@pytest.mark.cell(2, seconds=40)
@pytest.mark.parametrize("auth_key", ["", AUTH_KEY])
async def test_the_serf_command_operates_our_agent(auth_key: str) -> None:
    left = asyncio.Event()
    async with both() as (node, _):
        server = Server(node, f"{node.address.host}:0", auth_key=auth_key, on_leave=left.set)
        async with server:

            async def serf(*arguments: str, code: int = 0) -> str:
                address = {"SERF_RPC_ADDR": str(server.address), "SERF_RPC_AUTH": auth_key}
                return await run(SERF, *arguments, code=code, **address)

            await operated(serf)
            assert "Graceful leave complete" in await serf("leave")
            await left.wait()


async def operated(serf: Run) -> None:
    """Every subcommand but `leave`."""
    members = json.loads(await serf("members", "-format=json", "-tag=role=w.*"))["members"]
    assert [(each["name"], each["status"]) for each in members] == [("py-1", "alive")]
    assert "role=db" in await serf("members", "-detailed", "-name=go-1")
    assert "Event 'deploy' dispatched!" in await serf("event", "deploy", "v7")
    answers = await serf("query", "-timeout=5s", "who")
    for said in ("'py-1': py-1", "'go-1': go-1", "Total Acks: 2", "Total Responses: 2"):
        assert said in answers
    assert "Successfully contacted all live nodes" in await serf("reachability")
    assert "name = py-1" in await serf("info")
    assert "Successfully updated" in await serf("tags", "-set=zone=b", "-delete=role")
    assert "zone=b" in await serf("members", "-name=py-1")
    for step in ("install", "use"):
        assert "==> Successfully" in await serf("keys", f"-{step}={NEW}")
    assert "not allowed" in await serf("keys", f"-remove={NEW}", code=1)
    assert "==> Successfully" in await serf("keys", f"-remove={OLD}")
    assert f"{NEW}  [2/2]" in await serf("keys", "-list")
    assert "rtt: " in await serf("rtt", "py-1", "py-1")
    assert "connection refused" in await serf("join", "127.0.0.1:1", code=1)
    assert await serf("force-leave", "nobody") == ""


@pytest.mark.cell(2, seconds=40)
async def test_our_commands_operate_a_real_agent() -> None:
    async with both() as (node, agent):

        async def ours(*arguments: str, code: int = 0) -> str:
            command = (sys.executable, "-m", "gossip", *arguments)
            return await run(*command, code=code, GOSSIP_RPC_ADDR=agent.rpc)

        lines = (await ours("members")).splitlines()
        assert [line.split() for line in lines] == [
            ["NAME", "ADDRESS", "STATUS", "TAGS"],
            ["go-1", agent.address, "alive", "role=db"],
            ["py-1", str(node.address), "alive", "role=web"],
        ]
        assert await ours("event", "deploy", "v7") == "deploy sent, 2 bytes\n"
        assert sorted((await ours("query", "who")).splitlines()) == ["go-1  go-1", "py-1  py-1"]
        assert "2 of 2 alive members answered" in await ours("reachability")
        assert await ours("tags", "zone=b", "role-") == "zone=b\n"
        assert "go-1, a serf agent, health 0 (good), encrypted" in await ours("info")
        heading, row = (await ours("keys")).splitlines()
        assert (heading, row.split()[-1]) == ("FINGERPRINT  HELD BY", "2/2")
        assert (await ours("join", str(node.address), "127.0.0.1:1")).count("joined") == 1
        assert "go-1 <-> go-1" in await ours("rtt", "go-1")
        assert "py-1" in await ours("why", "py-1")
        assert "is a `serf agent`: it does not support that command" in await ours("doctor", code=1)
        async with Client(agent.rpc) as client:
            assert await client.version() is None
            events = await client.events("user:mine")
            await client.stats()  # Serf subscribes after its response, before the next request
            node.send_event("mine", b"", coalesce=False)
            assert (await anext(events)).name == "mine"
        assert await ours("leave") == "go-1 has left; its agent ends\n"


@pytest.mark.cell(1, seconds=40)
async def test_a_go_member_is_named_as_the_accuser_and_has_its_reasons_in_its_log() -> None:
    never = {"probe_interval": 600.0, "probe_timeout": 300.0, "crash_evidence": False}
    async with both(**never) as (node, agent), Server(node, f"{node.address.host}:0") as server:
        victim = gossip.Node("py-2", bind=f"{node.address.host}:0", key=OLD, **never)
        await victim.start()
        await victim.join(agent.address)
        await node.wait_for(3)
        await victim.close()
        events = node.events(gossip.MemberFailed)
        async for event in events:
            if isinstance(event, gossip.MemberFailed):
                break
        async with Client(str(server.address)) as client:
            why = await client.why("py-2")
        assert {fact.by for fact in why.facts} >= {"go-1"}
        assert (why.silent, why.called) == (("go-1",), "refused")
        command = (sys.executable, "-m", "gossip", "why", "py-2")
        told = await run(*command, code=1, GOSSIP_RPC_ADDR=agent.rpc)
        assert "memberlist: Suspect py-2 has failed" in told
