"""Questions to another datacentre, between real agents on loopback."""

from __future__ import annotations

import asyncio
import hashlib
import select
import socket
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager

import pytest
from yarl import URL

import gossip
from gossip._io.tcp_state import reset_on_close
from gossip._tls.pool_tls import derive_identity, pool_server_context
from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, build
from gossip.agent.settings import AgentConfig
from gossip.catalog.records import GATEWAY
from gossip.servers.http.params import HTTPError
from gossip.servers.http.wan.forwarder import RemoteRequest
from gossip.servers.http.wan.hops import LanForwarder
from tests.support import waiting
from tests.support.catalog_nodes import SECONDS_MAX, node
from tests.support.http_client import ask
from tests.support.nodes import SLOW_ENOUGH
from tests.support.wan_agents import (
    KEYS,
    LOOPBACK,
    agent,
    datacentres,
    patience,  # noqa: F401
)

WEB = {"Name": "web", "Port": 80}


@pytest.mark.slow
async def test_every_agent_asks_another_datacentre(tmp_path) -> None:
    async with datacentres(tmp_path) as (a, c, b):
        assert (await b.ask("agent/service/register", WEB)).status == 200
        for each in a, c:
            reply = await each.ask("health/service/web?dc=dc2")
            [found] = reply.json
            assert (found["Node"]["Node"], found["Node"]["Datacenter"]) == ("b", "dc2")
            assert (await each.ask("health/service/web")).json == []
        later = asyncio.create_task(c.ask(f"health/service/web?dc=dc2&index={reply.index}"))
        await b.ask("agent/service/register", WEB | {"Port": 81})
        assert (await later).json[0]["Service"]["Port"] == 81
        assert (await c.ask("kv/limit?dc=dc2", b"5")).json is True
        assert (await b.ask("kv/limit?raw")).text == "5"
        assert (await c.ask("kv/limit")).status == 404
        external = {"Datacenter": "dc2", "Node": "db", "Address": "10.0.0.9"}
        assert (await c.ask("catalog/register", external)).json is True
        assert (await b.ask("catalog/node/db")).json["Node"]["Address"] == "10.0.0.9"
        assert (await c.ask("catalog/node/db")).json is None
        unknown = await c.ask("catalog/deregister", external | {"Datacenter": "dc3"})
        assert (unknown.status, unknown.text) == (500, "No path to datacenter\n")
        for path in "catalog/nodes?dc=dc3", "agent/self?dc=dc2", "agent/leave?dc=dc2":
            refused = await c.ask(path)
            assert (refused.status, refused.text) == (500, "No path to datacenter\n")


async def test_names_of_another_datacentre_are_found_by_dns(tmp_path) -> None:
    pytest.importorskip("dns")
    import dns.asyncquery
    import dns.message
    import dns.rcode

    async with datacentres(tmp_path) as (a, c, b), agent("d", a.node, key=KEYS[0], http=None) as d:
        await b.ask("agent/service/register", WEB)
        await waiting.until(lambda: d.node.state.find(GATEWAY))
        for each in a, c, d:
            where = {"where": "127.0.0.1", "port": each.context.servers["dns"].address.port}
            for query in dns.asyncquery.udp, dns.asyncquery.tcp:
                codes = []
                for name in "web.service.dc2", "x.service.dc2", "web.service.dc3", "web.service":
                    question = dns.message.make_query(f"{name}.consul", "SRV")
                    reply = await query(question, timeout=SECONDS_MAX, **where)
                    codes.append(reply.rcode())
                    if name == "web.service.dc2":
                        assert str(reply.answer[0][0]) == "1 1 80 b.node.dc2.consul."
                unknown = dns.rcode.NXDOMAIN
                assert codes == [dns.rcode.NOERROR, unknown, dns.rcode.SERVFAIL, unknown]


async def test_keys_of_gateways_are_replaced_one_by_one(tmp_path) -> None:
    """Who shows a key that was removed is refused, also on a connection that is open."""
    async with datacentres(tmp_path) as (a, _, b):
        ours, theirs = (each.context.forwarder.node.keyring for each in (a, b))
        for ring in ours, theirs:
            ring.add(KEYS[0])
            assert (await a.ask("catalog/nodes?dc=dc2")).status == 200
        theirs.use(KEYS[0])
        assert (await a.ask("catalog/nodes?dc=dc2")).status == 200
        theirs.remove(KEYS[2])
        assert (await a.ask("catalog/nodes?dc=dc2")).text == "No path to datacenter\n"
        ours.use(KEYS[0])
        assert (await a.ask("catalog/nodes?dc=dc2")).status == 200


def test_a_key_gives_the_same_identity_everywhere() -> None:
    shown = derive_identity(KEYS[0], "wan").der
    assert (
        hashlib.sha256(shown).hexdigest()
        == "978f29bc8c4538a642b50753cf744afea366d583f757d745d1d0318a550136d6"
    )
    assert shown not in (derive_identity(KEYS[0], "lan").der, derive_identity(KEYS[1], "wan").der)


class Mock:
    """A gateway that keeps what it is asked, and answers with this text, or never."""

    def __init__(self, answer: str | None) -> None:
        self._answer = answer
        self.asked: asyncio.Queue[bytes] = asyncio.Queue()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.asked.put_nowait(await reader.readuntil(b"\r\n\r\n"))
        if self._answer is not None:
            head = "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length"
            writer.write(f"{head}: {len(self._answer)}\r\n\r\n{self._answer}".encode())
        else:
            await reader.read()
        writer.close()

    @asynccontextmanager
    async def of(self, member: gossip.Node) -> AsyncIterator[None]:
        """Serves, and says so in the pool."""
        trust = pool_server_context(member.keyring, "lan")
        async with await asyncio.start_server(self._serve, "127.0.0.1", 0, ssl=trust) as server:
            member.state[GATEWAY] = str(server.sockets[0].getsockname()[1]).encode()
            yield


async def test_tokens_stay_here(tmp_path) -> None:
    token = tmp_path / "token"
    token.write_text("secret")
    token.chmod(0o600)
    mock = Mock("5")
    async with agent("c", key=KEYS[0], http_read_token_file=token) as c, mock.of(c.node):
        for path, headers in (
            ("kv/x?dc=dc2&to%6ben=secret&raw", {}),
            ("kv/x?dc=dc2&raw", {"X_Consul_Token": "secret"}),
            ("kv/x?dc=dc2&raw", {"Authorization": "Bearer secret"}),
        ):
            assert (await c.ask(path, **headers)).text == "5"
            head = mock.asked.get_nowait()
            assert head.startswith(b"GET /v1/kv/x?dc=dc2&raw")
            assert b"secret" not in head
        assert (await c.ask("kv/x?dc=dc2", b"5", X_Consul_Token="secret")).status == 403
        assert mock.asked.empty()


@pytest.mark.parametrize("method", ["GET", "PUT"])
async def test_if_a_gateway_is_silent_the_next_one_is_asked(method) -> None:
    """But a write is not repeated, as the first one may have carried it out."""
    silent, sound = Mock(None), Mock("5")
    async with (
        node("a", **SLOW_ENOUGH) as a,
        node("s", a, **SLOW_ENOUGH) as s,
        node("g", a, **SLOW_ENOUGH) as g,
        silent.of(s),
        sound.of(g),
        AsyncExitStack() as until,
    ):
        way = LanForwarder(a, "dc1")
        until.push_async_callback(way.close)
        await waiting.until(lambda: len(a.state.find(GATEWAY)) >= 2)
        way._last["dc2"] = "s"
        question = RemoteRequest(URL("/v1/kv/x?dc=dc2"), method, seconds=SECONDS_MAX)
        asked = asyncio.create_task(way.forward("dc2", question))
        await silent.asked.get()
        await s.close()  # without leaving
        if method == "GET":
            assert (await asked).body == b"5"
            assert (await way.forward("dc2", question)).body == b"5"
            assert silent.asked.empty()
        else:
            with pytest.raises(HTTPError, match=r"gateway s .* may or may not have carried out"):
                await asked
            assert sound.asked.empty()


@pytest.mark.parametrize("method", ["GET", "PUT", "DELETE"])
@pytest.mark.parametrize("resets", [False, True])
async def test_only_a_read_is_repeated_if_its_connection_breaks(method, resets) -> None:
    class BreaksOnce(Mock):
        async def _serve(self, reader, writer) -> None:
            if not self.asked.empty():
                return await super()._serve(reader, writer)
            self.asked.put_nowait(await reader.readuntil(b"\r\n\r\n"))
            reset_on_close(writer.get_extra_info("socket"), resets)
            writer.transport.abort()

    mock = BreaksOnce("5")
    async with node("a") as a, mock.of(a), AsyncExitStack() as stack:
        way = stack.push_async_exit(LanForwarder(a, "dc1"))
        asked = way.forward("dc2", RemoteRequest(URL("/v1/event/fire/x?dc=dc2"), method))
        if method == "GET":
            assert (await asked).body == b"5"
        else:
            with pytest.raises(HTTPError, match="may or may not have carried out"):
                await asked
            assert mock.asked.qsize() == 1


async def test_a_write_goes_to_the_next_gateway_if_its_connection_is_refused() -> None:
    mock = Mock("5")
    async with node("a") as a, node("g", a) as g, mock.of(g), AsyncExitStack() as stack:
        way = stack.push_async_exit(LanForwarder(a, "dc1"))
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))
            a.state[GATEWAY] = str(closed.getsockname()[1]).encode()
            await waiting.until(lambda: len(a.state.find(GATEWAY)) == 2)
            way._last["dc2"] = "a"
            response = await way.forward("dc2", RemoteRequest(URL("/v1/kv/x?dc=dc2"), "PUT"))
        assert (response.body, mock.asked.qsize()) == (b"5", 1)


async def test_a_write_goes_to_the_next_gateway_if_its_own_stops_before_reading_it() -> None:
    mock = Mock("5")
    async with node("a") as a, node("g", a) as g, mock.of(g), AsyncExitStack() as stack:
        way = stack.push_async_exit(LanForwarder(a, "dc1"))
        with socket.create_server(("127.0.0.1", 0)) as stopping:
            stopping.setblocking(False)
            a.state[GATEWAY] = str(stopping.getsockname()[1]).encode()
            await waiting.until(lambda: len(a.state.find(GATEWAY)) == 2)
            way._last["dc2"] = "a"
            request = RemoteRequest(URL("/v1/kv/x?dc=dc2"), "PUT")
            asked = asyncio.create_task(way.forward("dc2", request))
            accepted, _ = await asyncio.get_running_loop().sock_accept(stopping)
        with accepted:
            await waiting.until(lambda: select.select([accepted], [], [], 0)[0])
        assert ((await asked).body, mock.asked.qsize()) == (b"5", 1)


async def test_without_a_key_a_gateway_has_the_guard_of_http() -> None:
    async with agent("a", key=None, wan=LOOPBACK) as a:
        port = int(a.node.state[GATEWAY])
        address = gossip.Address("127.0.0.1", port)
        assert (await ask(address, "catalog/nodes?dc=dc1")).status == 200
        for path in "catalog/nodes?dc=dc1", "/dns?dc=dc1":
            assert (await ask(address, path, Origin="http://evil.example")).status == 403


def test_what_a_gateway_needs(tmp_path) -> None:
    member = node("a")
    for own, text in (
        (AgentConfig(wan="10.0.0.7", http=LOOPBACK), "wan: .* give wan_key_file"),
        (AgentConfig(wan=LOOPBACK), "wan: .* give http"),
        (
            AgentConfig(wan=LOOPBACK, http=LOOPBACK, wan_key_file=tmp_path / "x"),
            "wan_key_file: .* No such",
        ),
    ):
        with pytest.raises(gossip.ConfigError, match=text):
            build(INNER_COMPONENTS, Context(member, own))
