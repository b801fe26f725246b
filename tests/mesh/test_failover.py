"""Failover between datacenters, for HTTP, DNS, proxies and `Mesh`."""

from __future__ import annotations

import asyncio
import os
import socket
from unittest.mock import AsyncMock
from urllib.parse import quote

import pytest

import gossip
from gossip.agent.config.merge_sources import load_settings
from gossip.catalog.records import GATEWAY
from gossip.mesh import Mesh, UnreachableError, handshake
from gossip.servers.dns import Server
from gossip.servers.dns.wire import Code
from gossip.servers.http.wan import failover, forwarder, nearest
from gossip.servers.http.wan.gateway import GatewayServer
from tests.support import wan_agents
from tests.support.dns_queries import question
from tests.support.mesh_pool import (
    allow_all,
    datacentres,
    gateway,
    named,
    program,
    proxy,
    said,
    url_of,
)
from tests.support.waiting import SECONDS_MAX, until

LOOPS = ["uvloop"]
HEALTH = "health/service/db?passing"
LIST = "catalog/datacenters"
NO_PATH = "No path to datacenter dc2 for failover"


@pytest.fixture(autouse=True)
def _own_keys_and_quick_polls(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(wan_agents, "KEYS", [os.urandom(32) for _ in range(3)])
    monkeypatch.setattr(failover, "POLL_SECONDS", 0.05)
    monkeypatch.setattr(nearest, "PROBE_SECONDS", 0.01)
    monkeypatch.setattr(nearest, "LOOKUP_TIMEOUT", SECONDS_MAX)
    for name in "QUERY_TIMEOUT", "DNS_TIMEOUT", "CONNECT_TIMEOUT":
        monkeypatch.setattr(forwarder, name, SECONDS_MAX)
    for name in "gossip_interval", "leave_propagate_delay":
        monkeypatch.setitem(gossip.node_config.WAN, name, wan_agents.SERF[name])


class Pauses:
    """Makes gateways accept requests and not answer them."""

    def __init__(self, monkeypatch):
        self._paused, self.held = {}, 0
        handle = GatewayServer._handle

        async def pausable(server, request):
            if resumed := self._paused.get(server._api):
                self.held += 1
                await resumed.wait()
            return await handle(server, request)

        monkeypatch.setattr(GatewayServer, "_handle", pausable)

    def pause(self, at):
        self._paused[at.context.servers["http"].api] = asyncio.Event()

    def resume(self):
        while self._paused:
            self._paused.popitem()[1].set()


@pytest.fixture
def pauses(monkeypatch):
    return Pauses(monkeypatch)


def mock_forwarder(*datacenters):
    """Each of the datacenters has a healthy instance."""
    remote = AsyncMock(datacenter="dc1")
    remote.known.return_value = ["dc1", *(datacenters or ["dc2"])]
    remote.get.return_value = [{"Checks": []}]
    remote.nearest = nearest.NearestDatacenter(remote)
    return remote


def another_gateway(name, beside, folder):
    """A second gateway in the datacenter of `beside`."""
    context = beside.context
    return wan_agents.agent(
        name,
        beside.node,
        key=beside.node.keyring.primary,
        datacenter=context.config.datacenter,
        wan=wan_agents.LOOPBACK,
        wan_key_file=folder / "wan.key",
        wan_join=[str(context.forwarder.node.address)],
    )


async def addresses(at, path=HEALTH):
    """Returns the addresses in a response, or else its status."""
    reply = await at.ask(path)
    return [x["Service"]["Address"] for x in reply.json] if reply.status == 200 else reply.status


async def becomes(expected, look, *arguments):
    async def is_expected():
        return await look(*arguments) == expected

    await until(is_expected)


async def resolved(at, name: str = "db.service.consul") -> str | Code:
    """Returns the last address in the response to a query over UDP, or else its code."""
    with socket.socket(type=socket.SOCK_DGRAM) as sock:
        sock.setblocking(False)
        sock.connect(at.context.servers["dns"].address)
        sock.send(question(name))
        reply = await asyncio.get_running_loop().sock_recv(sock, 512)
    return Code(reply[3] & 0xF) or socket.inet_ntoa(reply[-4:])


async def register(at, address: str, port: int) -> None:
    await at.ask("agent/service/register", {"Name": "db", "Address": address, "Port": port})


async def maintain(at, enable: bool) -> None:
    await at.ask(f"agent/service/maintenance/db?enable={enable}", b"")


@pytest.mark.slow
async def test_calls_and_lookups_move_to_the_other_datacenter_and_back(tmp_path) -> None:
    async with (
        datacentres(tmp_path, failover=True) as (plain, here, there),
        gateway(plain),
        gateway(there),
        program(named(b"dc1")) as near,
        program(named(b"dc2")) as far,
        proxy(here, "db", local=near),
        proxy(there, "db", local=far),
        proxy(here, "web", "db") as web,
    ):
        await register(here, "127.0.1.1", near.port)
        await register(there, "127.0.2.2", far.port)
        index = 0

        async def everything_answers_from(datacenter: str, address: str) -> None:
            nonlocal index
            found = None
            while found != [(datacenter, address)]:
                reply = await here.ask(f"{HEALTH}&index={index}")
                assert int(reply.headers["x-consul-index"]) > index
                index = int(reply.headers["x-consul-index"])
                found = [(x["Node"]["Datacenter"], x["Service"]["Address"]) for x in reply.json]
            for _ in range(2):  # the second time from the caches, if there is a fault
                assert (await here.ask(HEALTH)).json[0]["Service"]["Address"] == address
                assert await resolved(here) == address
            while await said(web.upstreams["db"], b"") != datacenter.encode():
                pass

        await everything_answers_from("dc1", "127.0.1.1")
        await maintain(here, True)
        await everything_answers_from("dc2", "127.0.2.2")

        assert (await here.ask(f"{HEALTH}&dc=dc1")).json == []
        assert (await here.ask("health/service/mesh-gateway?tag=none")).json == []
        assert await resolved(here, "db.service.dc1.consul") == Code.NO_SUCH_NAME
        assert await resolved(here, "other.service.consul") == Code.NO_SUCH_NAME
        await plain.until(HEALTH, b"[]")  # it is off by default
        assert await resolved(plain) == Code.NO_SUCH_NAME

        await register(there, "127.0.2.3", far.port)
        await everything_answers_from("dc2", "127.0.2.3")
        await maintain(here, False)
        await everything_answers_from("dc1", "127.0.1.1")


@pytest.mark.slow
async def test_only_clients_cause_requests_and_each_sees_remote_changes(tmp_path, monkeypatch):
    async with datacentres(tmp_path, failover=True) as (_, here, there):
        asked, get = [], here.context.forwarder.get
        monkeypatch.setattr(
            here.context.forwarder, "get", lambda *args: asked.append(args) or get(*args)
        )
        async with program() as local, proxy(here, "db", local=local):
            assert asked == []  # although the proxy watches the checks of `db`, which has none
        monkeypatch.setattr(failover, "POLL_SECONDS", 0.0)
        for address in "127.0.2.2", "127.0.2.3":
            await register(there, address, 1)
            for _ in range(2):  # a client whose index is always out of date never waits
                found = (await here.ask(f"{HEALTH}&index=1")).json
                assert [each["Service"]["Address"] for each in found] == [address]


async def test_changes_are_counted_exactly_for_many_services(monkeypatch) -> None:
    monkeypatch.setattr(failover, "POLL_SECONDS", 0.0)
    remote = mock_forwarder()
    cache = failover.Failover(remote)
    for number in [*range(300)] * 2:
        await cache.instances(str(number))
    assert cache.changes == 300

    monkeypatch.setattr(failover, "CACHE_MAX", 300)
    remote.get.return_value = []
    for path in "evicts the first", "0":
        await cache.instances(path)
    assert cache.changes > 300


async def test_clients_that_wake_together_share_one_request(monkeypatch) -> None:
    monkeypatch.setattr(failover, "POLL_SECONDS", SECONDS_MAX)
    remote = mock_forwarder()
    cache = failover.Failover(remote)
    assert all(await asyncio.gather(*(cache.instances(HEALTH) for _ in range(50))))
    assert remote.get.await_count == 1


async def test_a_local_instance_that_the_filter_excludes_does_not_prevent_failover(tmp_path):
    async with datacentres(tmp_path, failover=True) as (_, here, there):
        await register(here, "127.0.1.1", 1)
        await register(there, "127.0.2.2", 2)
        for wanted, found in ("== 1", ["127.0.1.1"]), ("== 2", ["127.0.2.2"]), ("== 3", []):
            assert await addresses(here, f"{HEALTH}&filter=Service.Port{quote(wanted)}") == found
        assert await addresses(here, f"{HEALTH}&filter=Service.Nothing{quote('== 1')}") == 400


async def test_only_the_named_services_fail_over(tmp_path):
    names = load_settings({"failover_services": "DB,cache"}, (), ()).agent.failover_services
    async with datacentres(tmp_path, failover_services=names) as (_, here, there):
        await register(there, "127.0.2.2", 1)
        await there.ask("agent/service/register", {"Name": "web", "Port": 1})
        assert (await addresses(here), await resolved(here)) == (["127.0.2.2"], "127.0.2.2")
        assert await addresses(here, "health/service/web") == []
        assert await resolved(here, "web.service.consul") == Code.NO_SUCH_NAME


@pytest.mark.parametrize("side", ["dc1", "dc2"])
async def test_a_silent_gateway_gives_the_last_instances_or_an_error(
    tmp_path, monkeypatch, pauses, side
):
    async with datacentres(tmp_path, failover=True) as (local, here, there):
        await register(there, "127.0.2.2", 1)
        assert await addresses(here) == ["127.0.2.2"]
        monkeypatch.setattr(failover, "POLL_SECONDS", 0.0)
        monkeypatch.setattr(nearest, "SLOW_SECONDS", 0.0)
        pauses.pause(local if side == "dc1" else there)
        with monkeypatch.context() as impatient:
            impatient.setattr(nearest, "LOOKUP_TIMEOUT", 0.1)
            while side not in here.context.forwarder.nearest._probes:
                assert await resolved(here) == Code.FAILED

        # Nothing waits for the timeout again.
        reason = f"No path to datacenter {side} for failover"
        await until(lambda: has_header(here, reason))
        assert await addresses(here) == ["127.0.2.2"]
        assert await addresses(here, "health/service/other") == 500
        assert await resolved(here, "other.service.consul") == Code.FAILED
        assert await resolved(here, "other.node.consul") == Code.NO_SUCH_NAME
        monkeypatch.setattr(failover, "STALE_SECONDS", 0.0)
        assert (await here.ask(HEALTH)).text == f"{reason}\n"

        await register(here, "127.0.1.1", 1)
        await maintain(here, True)
        assert await addresses(here, "health/service/db") == ["127.0.1.1"]
        pauses.resume()
        await becomes("127.0.2.2", resolved, here)
        await becomes([], addresses, here, "health/service/other")


async def has_header(at, reason):
    return (await at.ask(HEALTH)).headers.get("x-gossip-failover") == reason


@pytest.mark.parametrize("blocking", [False, True])
async def test_a_local_instance_ends_the_wait_for_a_silent_gateway(tmp_path, pauses, blocking):
    async with datacentres(tmp_path, failover=True) as (_, here, there):
        index = (await here.ask("health/service/db")).headers["x-consul-index"]
        pauses.pause(there)
        waiting = asyncio.create_task(addresses(here, HEALTH + f"&index={index}" * blocking))
        await until(lambda: pauses.held)
        await register(here, "127.0.1.1", 1)
        assert await waiting == ["127.0.1.1"]
        pauses.resume()


@pytest.mark.slow
@pytest.mark.parametrize("side", ["dc1", "dc2"])
@pytest.mark.parametrize(("look", "found"), [(resolved, "127.0.2.2"), (addresses, ["127.0.2.2"])])
async def test_the_second_gateway_is_asked_before_the_first_has_timed_out(
    tmp_path, monkeypatch, pauses, side, look, found
):
    monkeypatch.setattr(forwarder, "HEDGE_SECONDS", 0.05)
    async with datacentres(tmp_path, failover=True) as (local, here, there):
        first = local if side == "dc1" else there
        await register(there, "127.0.2.2", 1)
        assert await resolved(here) == "127.0.2.2"  # so the first gateway is preferred
        async with another_gateway("second", first, tmp_path) as second:
            await second.until("catalog/datacenters?failed", (await first.ask(LIST)).body)
            caller = (here if side == "dc1" else local).context.forwarder
            await until(lambda: len([*caller._gateways("dc2")]) == 2)
            await becomes(["127.0.2.2"], addresses, second, f"{HEALTH}&dc=dc2")
            pauses.pause(first)
            assert await look(here) == found
            assert pauses.held
            pauses.resume()


@pytest.mark.slow
@pytest.mark.parametrize("end", ["close", "leave"])
async def test_a_datacenter_without_gateways_is_an_error(tmp_path, monkeypatch, end):
    async with datacentres(tmp_path, failover=True) as (local, here, there):
        await getattr(there.context.forwarder.node, end)()
        await local.until(LIST, b'["dc1"]')
        assert (await here.ask(HEALTH)).text == f"{NO_PATH}\n"
        assert await resolved(here) == Code.FAILED
        monkeypatch.setattr(nearest, "MISSING_SECONDS", 0.0)
        assert await resolved(here) == (Code.NO_SUCH_NAME if end == "leave" else Code.FAILED)


async def test_a_datacenter_that_its_gateway_has_forgotten_is_an_error_for_a_while(monkeypatch):
    remote = mock_forwarder()
    remote.get.return_value = []
    monkeypatch.setattr(failover, "POLL_SECONDS", 0.0)
    cache = failover.Failover(remote)
    assert await cache.instances(HEALTH) == ([], "")
    remote.known.return_value = ["dc1"]  # the local gateway has restarted
    assert await cache.instances(HEALTH) == ([], NO_PATH)
    monkeypatch.setattr(nearest, "MISSING_SECONDS", 0.0)
    assert await cache.instances(HEALTH) == ([], "")


async def test_a_gateway_that_is_starting_is_an_error(tmp_path):
    async with datacentres(tmp_path, failover=True) as (local, here, there):
        await there.context.forwarder.node.set_tags({})  # it has joined, but has no port yet
        await local.until(LIST, b'["dc1"]')
        assert (await addresses(here), await resolved(here)) == (500, Code.FAILED)


async def test_the_last_instances_are_dropped_when_their_own_datacenter_answers(monkeypatch):
    monkeypatch.setattr(failover, "POLL_SECONDS", 0.0)
    remote, entries = mock_forwarder("dc2", "dc3"), [{"Checks": []}]
    answers = {"dc2": entries, "dc3": None}
    remote.get.side_effect = lambda datacenter, _: answers[datacenter]
    cache = failover.Failover(remote)
    for answers["dc2"], expected in (entries, entries), (None, entries), ([], []), (None, []):
        assert (await cache.instances(HEALTH)).entries == expected


async def test_a_pool_has_no_other_datacenters_only_if_it_has_never_had_a_gateway(
    tmp_path, monkeypatch
):
    monkeypatch.setattr(nearest, "MISSING_SECONDS", 0.0)
    async with wan_agents.agent("alone", key=None, failover=True) as alone:
        assert (await addresses(alone), await resolved(alone)) == ([], Code.NO_SUCH_NAME)
    async with datacentres(tmp_path, failover=True) as (local, here, _):
        del local.node.state[GATEWAY]
        await until(lambda: not here.node.state.find(GATEWAY))
        assert (await addresses(here), await resolved(here)) == (500, Code.FAILED)


async def test_an_agent_remembers_a_gateway_that_it_has_never_used(tmp_path):
    async with (
        datacentres(tmp_path) as (local, *_),
        wan_agents.agent("new", local.node, key=wan_agents.KEYS[0], failover=True) as new,
    ):
        await until(lambda: new.context.forwarder._had_gateway and new.context.ready())
        del local.node.state[GATEWAY]
        await until(lambda: not new.node.state.find(GATEWAY))
        assert (await addresses(new), await resolved(new)) == (500, Code.FAILED)


async def test_a_gateway_that_has_not_reached_its_seeds_gives_an_error():
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        wan = {"wan": wan_agents.LOOPBACK, "wan_join": [f"127.0.0.1:{closed.getsockname()[1]}"]}
        async with wan_agents.agent("a", key=None, failover=True, **wan) as here:
            assert (await addresses(here), await resolved(here)) == (500, Code.FAILED)


async def test_a_silent_datacenter_is_skipped_until_it_answers_a_probe(monkeypatch):
    remote, resumed, asked = mock_forwarder("dc2", "dc3"), asyncio.Event(), []

    async def ask(datacenter, *_):
        asked.append(datacenter)
        if datacenter == "dc2":
            await resumed.wait()
        return datacenter

    remote.get.side_effect = ask
    monkeypatch.setattr(nearest, "SLOW_SECONDS", 0.0)
    with monkeypatch.context() as impatient:
        impatient.setattr(nearest, "LOOKUP_TIMEOUT", 0.01)
        assert await remote.nearest.find(ask) == "dc3"
    assert [await remote.nearest.find(ask) for _ in range(5)] == ["dc3"] * 5
    assert asked.count("dc2") == 2
    resumed.set()
    await becomes("dc2", remote.nearest.find, ask)


@pytest.mark.slow
async def test_equally_near_datacenters_keep_their_order(tmp_path, monkeypatch):
    async with datacentres(tmp_path, failover=True) as (local, here, there):
        wan, distances = local.context.forwarder, {"a.dc1": 0.0, "b.dc2": 0.030, "d.dc3": 0.031}
        monkeypatch.setattr(wan, "_distance", distances.get)
        settings = {"wan": wan_agents.LOOPBACK, "wan_key_file": tmp_path / "wan.key"}
        settings |= {"datacenter": "dc3", "wan_join": [str(wan.node.address)]}
        async with wan_agents.agent("d", key=os.urandom(32), **settings) as third:
            await register(there, "127.0.2.2", 1)
            await register(third, "127.0.3.3", 1)
            await local.until(LIST, b'["dc1","dc2","dc3"]')
            monkeypatch.setattr(failover, "POLL_SECONDS", 0.0)
            steps = (0.028, 2), (0.033, 2), (0.010, 3), (0.028, 3), (0.033, 3), (0.060, 2)
            for distances["d.dc3"], chosen in steps:
                address = f"127.0.{chosen}.{chosen}"
                assert (await addresses(here), await resolved(here)) == ([address], address)


async def test_dns_queries_beyond_the_limit_fail_instead_of_denying_the_name(monkeypatch):
    monkeypatch.setattr("gossip.servers.dns.server.FORWARDED_MAX", 0)
    async with wan_agents.agent("a", key=None) as at:
        catalog = at.context.catalog
        async with Server(catalog, "127.0.0.1:0", elsewhere=AsyncMock(), failover=["db"]) as dns:
            at.context.servers["dns"] = dns
            assert await resolved(at) == Code.FAILED
            assert await resolved(at, "web.service.consul") == Code.NO_SUCH_NAME


@pytest.mark.slow
async def test_a_mesh_fails_over_only_if_it_is_asked_to(tmp_path, monkeypatch):
    async with (
        datacentres(tmp_path, failover=True) as (plain, here, there),
        gateway(plain),
        gateway(there),
        program(named(b"dc1")) as near,
        program(named(b"dc2")) as far,
        proxy(there, "db", local=far),
        Mesh(here.context.catalog, "web", http=url_of(here), failover=True) as mesh,
        Mesh(here.context.catalog, "web", http=url_of(here)) as default,
        Mesh(plain.context.catalog, "web", http=url_of(plain), failover=True) as uncovered,
    ):
        await here.ask("agent/connect/ca/roots")
        await until(lambda: all(x.context.calls.certificates.remote_roots for x in (here, there)))
        assert await said(mesh.connect("db"), b"") == b"dc2"
        monkeypatch.setattr(handshake, "RETRY_SECONDS", 0.0)
        with pytest.raises(UnreachableError):
            await default.connect("db")
        await until(lambda: fails_with(uncovered, "the agent has no failover for this service"))
        async with proxy(here, "db", local=near):
            assert await said(mesh.connect("db"), b"") == b"dc1"


@pytest.mark.slow
@pytest.mark.parametrize("caller", ["proxy", "mesh"])
async def test_a_call_that_names_its_own_datacenter_stays_there(tmp_path, monkeypatch, caller):
    async with (
        datacentres(tmp_path, failover=True) as (plain, here, there),
        gateway(plain),
        gateway(there),
        program(named(b"dc1")) as near,
        program(named(b"dc2")) as far,
        proxy(there, "db", local=far),
        proxy(here, "web", "db", "db.dc1") as web,
        Mesh(here.context.catalog, "web", http=url_of(here), failover=True) as mesh,
    ):
        reach = mesh.connect if caller == "mesh" else web.upstreams.get
        assert await said(reach("db"), b"") == b"dc2"
        with monkeypatch.context() as impatient:
            impatient.setattr(handshake, "RETRY_SECONDS", 0.0)
            with pytest.raises(ConnectionError):
                await said(reach("db.dc1"), b"")
            with pytest.raises(UnreachableError):
                await web.wait_for_upstreams(0)
        async with proxy(here, "db", local=near):
            assert await said(reach("db.dc1"), b"") == b"dc1"


async def test_a_lookup_that_names_one_of_three_datacenters_never_fails_over():
    def member(name, datacenter, *seeds):
        wan_join = [str(each.context.forwarder.node.address) for each in seeds]
        settings = {"datacenter": datacenter, "wan": wan_agents.LOOPBACK, "wan_join": wan_join}
        return wan_agents.agent(name, key=None, failover=True, **settings)

    async with member("a", "dc1") as one, member("c", "dc3", one) as three:
        await register(three, "127.0.3.3", 80)
        for name in "b", "b", "new":  # the first start, a reboot and a replacement
            async with member(name, "dc2", one, three) as two:
                for at in one, two:
                    await becomes(["127.0.3.3"], addresses, at)
                    await becomes("127.0.3.3", resolved, at)
                    for dc in "dc1", "dc2":
                        await becomes([], addresses, at, f"{HEALTH}&dc={dc}")
                        assert await resolved(at, f"db.service.{dc}.consul") == Code.NO_SUCH_NAME


async def fails_with(mesh, reason):
    with pytest.raises(UnreachableError) as raised:
        await mesh.connect("db")
    return str(raised.value).endswith(reason)


@pytest.mark.slow
async def test_a_proxy_starts_and_calls_locally_while_a_datacenter_is_down(tmp_path, monkeypatch):
    async with (
        datacentres(tmp_path, failover=True) as (local, here, there),
        program(named(b"dc1")) as near,
    ):
        await there.context.forwarder.node.close()
        await local.until(LIST, b'["dc1"]')
        allow_all(here.node)
        async with proxy(here, "web", "db") as web:
            with monkeypatch.context() as impatient:
                impatient.setattr(handshake, "RETRY_SECONDS", 0.0)
                with pytest.raises(UnreachableError, match=NO_PATH):
                    await web.wait_for_upstreams(0)
            async with proxy(here, "db", local=near):
                assert await said(web.upstreams["db"], b"") == b"dc1"
