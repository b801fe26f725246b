"""Gateways pass calls on by the name in their first message, and are of no use to strangers."""

from __future__ import annotations

import asyncio
import os
import socket
from contextlib import AsyncExitStack, suppress
from pathlib import Path
from time import monotonic
from types import SimpleNamespace

import pytest

import gossip
from gossip._tls.spiffe import ServiceName
from gossip.mesh import gateway as module
from gossip.mesh import handshake, lookup_cache, upstreams
from gossip.mesh.sockets import dial_tcp
from tests.support import wan_agents
from tests.support.client_hello import first_message
from tests.support.mesh_pool import (
    ANYWHERE,
    agent,
    call,
    datacentres,
    exchanged,
    gateway,
    program,
    proxy,
    rule,
    said,
)
from tests.support.nodes import own_loopback
from tests.support.signing_agents import NEXT, secret
from tests.support.waiting import fault_lasts, until

from .helpers import as_instance, logged


async def answer_to(at: gossip.Address, data: bytes) -> bytes:
    """The first bytes of the answer; none if the connection ends."""
    with suppress(ConnectionResetError):
        async with call(at) as (reader, writer):
            writer.write(data)
            return await reader.read(2)
    return b""


@pytest.mark.slow
async def test_a_call_crosses_datacentres_whose_rules_count(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(wan_agents, "KEYS", [os.urandom(32) for _ in range(3)])
    async with (
        datacentres(tmp_path) as (one, beside, two),
        gateway(one) as near,
        gateway(two) as far,
        program() as local,
        proxy(two, "db", local=local),
        proxy(beside, "web", "db.dc2") as web,
        call(web.upstreams["db.dc2"]) as streams,
    ):
        assert await exchanged(streams) == b"x"
        assert near.listeners.tasks
        assert far.listeners.tasks
        assert await said(web.upstreams["db.dc2"], bytes(4 << 20)) == bytes(4 << 20)
        await rule(two, "deny")
        with pytest.raises(ConnectionResetError):
            await streams[0].read()
        await until(lambda: not near.listeners.tasks and not far.listeners.tasks)
        elsewhere = ServiceName("db", "dc2").host
        assert await answer_to(near.address, first_message(elsewhere)) == b"\x16\x03"
        assert await answer_to(near.wan, first_message(elsewhere)) == b""


async def test_a_datacentre_is_found_however_its_name_is_spelt(tmp_path: Path) -> None:
    wan = {"wan": str(ANYWHERE), "wan_key_file": secret(tmp_path, "wan", NEXT)}
    async with agent("l", datacenter="London", **wan) as london:
        wan["wan_join"] = [str(london.context.forwarder.node.address)]
        async with agent("b", datacenter="Beijing", **wan) as beijing:
            await rule(london, "allow", "web.beijing")
            await beijing.until("catalog/datacenters", b'["Beijing","London"]')
            await london.until("catalog/datacenters", b'["London","Beijing"]')
            async with (
                gateway(beijing) as near,
                gateway(london),
                program() as local,
                proxy(london, "db", local=local),
                proxy(beijing, "web", "db.London") as web,
            ):
                hello = first_message(ServiceName("db", "london").host)
                assert await answer_to(near.address, hello) == b"\x16\x03"
                assert await said(web.upstreams["db.London"]) == b"hi"


async def test_a_caller_that_cannot_reach_an_instance_goes_by_a_gateway(monkeypatch) -> None:
    ways = upstreams.dial_order
    dialed = []
    monkeypatch.setattr(handshake, "dial_tcp", lambda at: dialed.append(at) or dial_tcp(at))
    async with program(lambda reader, _: reader.read()) as silent:
        monkeypatch.setattr(
            upstreams, "dial_order", lambda to, _, gateways: ways(to, [silent] * 100, gateways)
        )
        async with (
            agent() as a,
            gateway(a),
            program() as local,
            proxy(a, "db", local=local),
            proxy(a, "web", "db") as web,
        ):
            for begins_at_instance in True, True, False:
                dialed.clear()
                assert await said(web.upstreams["db"]) == b"hi"
                assert (dialed[0] == silent) == begins_at_instance


async def test_a_gateway_reaches_an_instance_whose_agent_has_stopped() -> None:
    async with AsyncExitStack() as stack, agent() as a, gateway(a) as gate, program() as local:
        async with agent("b", a) as b:
            await stack.enter_async_context(proxy(b, "db", local=local))
            await until(lambda: a.context.catalog.look().takers("db", passing=True))
            assert await answer_to(gate.wan, first_message()) == b"\x16\x03"
        await until(lambda: not gate._watched["db"].healthy)
        assert await answer_to(gate.wan, first_message()) == b"\x16\x03"


async def test_only_live_members_and_given_networks_are_called(caplog) -> None:
    pod = gossip.Address(own_loopback(2), 0)
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local, listen=pod),
        gateway(a) as strict,
        gateway(a, f"{pod.host}/32") as for_pods,
    ):
        assert await answer_to(strict.wan, first_message()) == b""
        assert logged(caplog, "no instance is at a live member; see --allow-network") == 1
        assert await answer_to(for_pods.wan, first_message()) == b"\x16\x03"


async def test_a_node_without_an_agent_cannot_pose_as_a_member() -> None:
    heard = []

    async def note(reader, writer) -> None:
        heard.append(await reader.read(1))

    outside = gossip.Address(own_loopback(2), 0)
    async with agent() as a, program(note, outside) as at, gateway(a) as strict:
        shared = a.node.state.shared  # as any member can write them
        shared["external/x/node/"] = b'{"Address":"%s"}' % at.host.encode()
        shared["external/x/check/serfHealth"] = b'{"Name":"x","Status":"passing"}'
        shared["external/x/service/db"] = b'{"Name":"db","Port":%d,"Native":true}' % at.port
        await until(lambda: a.context.catalog.find("db", passing=True))
        assert await answer_to(strict.wan, first_message()) == b""
        assert heard == []


async def test_nothing_more_passes_until_the_answer_begins_as_tls() -> None:
    heard, first, hello = asyncio.Queue(), asyncio.Event(), first_message()

    async def cache(reader, writer) -> None:
        data = await reader.readexactly(len(hello))
        first.set()
        await more_is_sent.wait()
        writer.write(b"-ERR unknown command\r\n")
        with suppress(ConnectionResetError):
            data += await reader.read()
        heard.put_nowait(data)

    more_is_sent = asyncio.Event()
    async with agent() as a, program(cache) as plain, gateway(a) as gate:
        await as_instance(a, plain)
        async with call(gate.wan) as (reader, writer):
            writer.write(hello)
            await first.wait()
            writer.write(b"a command\r\n")
            more_is_sent.set()
            with suppress(ConnectionResetError):
                assert await reader.read() == b""
        assert await heard.get() == hello


async def test_a_first_message_that_names_no_service_goes_nowhere(caplog) -> None:
    hosts = "example.org", "a/b?c.default.dc1.internal.dc1.consul", ServiceName("db", "mars").host
    async with agent() as a, gateway(a) as gate:
        for data in (*map(first_message, hosts), b"GET / HTTP/1.0\r\n\r\n"):
            assert await answer_to(gate.address, data) == b""
        assert list(gate._cache._responses) == ["catalog/datacenters"]
    assert logged(caplog, "it names no service") == 1
    assert logged(caplog, "it does not speak TLS") == 1


async def test_a_call_does_not_go_in_circles(caplog) -> None:
    async with agent() as a, gateway(a) as gate:
        await as_instance(a, gate.address)
        assert await answer_to(gate.wan, first_message()) == b""
    assert logged(caplog, "it has come back to this gateway") == 1


async def test_silent_connections_make_room_for_calls(monkeypatch) -> None:
    monkeypatch.setattr(module, "HELLOS_MAX", 3)
    monkeypatch.setattr(module, "HELLO_SECONDS", 3600)
    async with (
        agent() as a,
        program() as local,
        proxy(a, "db", local=local),
        gateway(a) as gate,
        AsyncExitStack() as stack,
    ):
        silent = [await stack.enter_async_context(call(gate.wan)) for _ in range(3)]
        assert await answer_to(gate.wan, first_message()) == b"\x16\x03"
        assert await silent[0][0].read() == b""
        assert len(gate._awaiting_hello) == 2
        monkeypatch.setattr(module, "HELLO_SECONDS", 0.05)
        assert await answer_to(gate.wan, first_message()[:20]) == b""


async def test_connections_ask_after_a_minute_whether_their_peer_is_there() -> None:
    async with program() as at:
        with await dial_tcp(at) as sock:
            assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
            assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) == 60


@pytest.mark.parametrize("cached", ["none", "silent"])
async def test_a_call_uses_a_slow_lookup_if_no_cached_gateway_answers(monkeypatch, cached) -> None:
    async def greet(reader, writer):
        writer.write(b"\x16\x03\x03\x00\x01\x02")
        await reader.read()

    async with (
        agent() as a,
        gateway(a) as near,
        program(lambda reader, _: reader.read()) as silent,
        program(greet) as successor,
    ):
        [entry] = (await a.ask(f"health/service/{module.GATEWAY}")).json

        def listing(address):
            return [entry | {"Service": entry["Service"] | {"Meta": {"wan": str(address)}}}]

        async def slow_request(path):
            await fault_lasts(0.1)
            return SimpleNamespace(body=listing(successor) if "dc2" in path else ["dc2"])

        monkeypatch.setattr(lookup_cache, "LOOKUP_SECONDS", 0.01)
        near._cache._agent = SimpleNamespace(request=slow_request)
        stale = monotonic() - 2, listing(silent) if cached == "silent" else []
        near._cache._responses[f"health/service/{module.GATEWAY}?dc=dc2"] = stale
        hello = first_message(ServiceName("db", "dc2").host)
        assert await answer_to(near.address, hello) == b"\x16\x03"
