"""Seeds of the form `dnssrv+NAME`, against a name server on loopback."""

import asyncio
import socket
import sys
from contextlib import asynccontextmanager, closing

import dns.message
import dns.name
import dns.rcode
import dns.resolver
import pytest
from dns.resolver import Resolver

import gossip
from gossip._io import seed_resolver
from gossip.catalog.readiness import _is_first
from gossip.members import with_port
from tests.interop.lab.name_server import respond
from tests.support.nodes import node, serf_node

pytestmark = pytest.mark.sockets
SEED = "dnssrv+web.test"


class NameServer(asyncio.DatagramProtocol):
    def __init__(self, records):
        self._records = {"web.test": records, "web.wildcard": [("A", "127.0.0.1")]}

    def connection_made(self, transport):
        self.transport = transport

    def datagram_received(self, query, client):
        response = respond(dns.message.from_wire(query), self._records)
        if str(response.question[0].name).endswith(".broken."):
            response.set_rcode(dns.rcode.SERVFAIL)
        self.transport.sendto(response.to_wire(), client)


@pytest.fixture
def serving(monkeypatch):
    """Only the target `here.test` has an address. No query leaves the loopback interface."""

    async def lookup(host):
        if host.rstrip(".") != "here.test":
            raise socket.gaierror(socket.EAI_NONAME, "no such name")
        return ["127.0.0.1"]

    @asynccontextmanager
    async def serve(*records, search=()):
        loop, server = asyncio.get_running_loop(), NameServer(records)
        await loop.create_datagram_endpoint(lambda: server, ("127.0.0.1", 0))
        resolver = Resolver(configure=False)
        resolver.nameservers = ["127.0.0.1"]
        resolver.port = server.transport.get_extra_info("sockname")[1]
        resolver.domain = dns.name.root
        resolver.search = [dns.name.from_text(each) for each in search]
        with closing(server.transport), monkeypatch.context() as patch:
            patch.setattr(dns.resolver, "Resolver", lambda: resolver)
            yield

    monkeypatch.setattr(seed_resolver, "lookup", lookup)
    return serve


def srv(port, target="here.test."):
    return "SRV", f"1 1 {port} {target}"


async def test_each_record_gives_a_port_and_a_stale_one_is_skipped(serving):
    async with node("a") as a, node("b") as b, node("c") as c:
        async with serving(srv(1, "gone.test."), srv(a.address.port), srv(b.address.port)):
            report = await c.join(SEED)
        assert {each.address for each in report.seeds[0].contacts} == {a.address, b.address}
        assert len(await c.wait_for(3)) == 3


async def test_a_port_in_the_seed_replaces_those_of_the_records(serving):
    async with node("a") as a, node("b") as b, serving(srv(1)):
        assert (await b.join(f"{SEED}:{a.address.port}")).reached
        assert (await b.join(f"dns+here.test:{a.address.port}")).reached


@pytest.mark.parametrize(
    ("records", "text"),
    [
        ([], "web.test has no SRV records"),
        ([("A", "127.0.0.1")], "web.test has no SRV records"),
        ([srv(0, ".")], "web.test has no SRV records"),
        ([srv(1, "gone.test.")], "all SRV records of web.test are stale: gone.test. cannot be"),
    ],
)
async def test_an_answer_without_a_usable_record_is_explained(serving, records, text):
    async with node("a") as a, serving(*records):
        with pytest.raises(gossip.JoinError, match=text):
            await a.join(SEED)


async def test_a_prefix_without_a_name_is_explained(serving):
    async with node("a") as a, serving():
        with pytest.raises(gossip.JoinError, match=r"is missing; write dnssrv\+NAME"):
            await a.join("dnssrv+")


async def test_a_missing_dnspython_is_named(monkeypatch):
    monkeypatch.setitem(sys.modules, "dns.resolver", None)
    async with node("a") as a:
        with pytest.raises(gossip.JoinError, match=r"SRV records need dnspython: .*\[srv\]"):
            await a.join(SEED)


async def test_a_node_is_the_first_only_if_the_records_list_no_other(serving):
    async with serving(), serf_node("a", seeds=[SEED], retry_join=60) as a:
        assert await _is_first(a)
        for port, is_first in (a.address.port, True), (1, False):
            async with serving(srv(port)):
                assert await _is_first(a) is is_first


def test_the_join_command_adds_no_default_port():
    assert with_port(SEED, 7946) == SEED


@pytest.mark.parametrize("domain", ["unknown", "wildcard", "broken"])
async def test_the_search_continues_after_a_domain_without_records(serving, domain):
    async with (
        node("a") as a,
        node("b") as b,
        serving(srv(a.address.port), search=[domain, "test"]),
    ):
        assert (await b.join("dnssrv+web")).reached


async def test_a_server_failure_is_reported_if_no_domain_has_records(serving):
    async with node("a") as a, serving(search=["broken", "test"]):
        with pytest.raises(gossip.JoinError, match=r"cannot be read: .*SERVFAIL"):
            await a.join("dnssrv+web")


async def test_a_lack_of_threads_is_an_ordinary_failure_of_the_seed(serving, monkeypatch):
    def start(_):
        raise RuntimeError("can't start new thread")

    async with node("a") as a, node("b") as b, serving(srv(a.address.port)):
        with monkeypatch.context() as patch:
            patch.setattr("threading.Thread.start", start)
            with pytest.raises(gossip.JoinError, match="new thread"):
                await b.join(SEED)
        await b.join(SEED)
        assert len(await b.wait_for(2)) == 2


@pytest.mark.parametrize(("domain", "is_outage"), [("broken", True), ("unknown", False)])
async def test_only_a_server_failure_counts_as_an_outage(serving, domain, is_outage):
    async with serving():
        with pytest.raises(seed_resolver.SeedError) as raised:
            await seed_resolver.resolve(seed_resolver.parse_seed(f"dnssrv+web.{domain}", 0))
    assert isinstance(raised.value, seed_resolver.NameServerError) == is_outage
