"""Roots and certificates of services, and who takes calls, by Consul's HTTP."""

from __future__ import annotations

import asyncio
import json

import pytest
from cryptography.x509 import load_pem_x509_certificate

import gossip
from gossip._admin.connect import certificates, manager
from gossip._admin.connect.security_warnings import security_warnings
from gossip._tls import ca_rotation
from gossip._tls.ca import CertificateAuthority, to_pem
from gossip.agent import lifecycle
from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, apply, build, running
from gossip.agent.config.merge_sources import load_settings
from gossip.catalog import of_takers
from gossip.catalog.records import GATEWAY
from gossip.catalog.records import SERVICE as RECORD
from gossip.servers.http.wan import roots
from tests.support.catalog_nodes import SECONDS_MAX, node
from tests.support.signing_agents import (
    LEAF,
    NEXT,
    POOL,
    REGISTER,
    ROOTS,
    SERVICE,
    agent,
    secret,
    until,
)
from tests.support.wan_agents import LOOPBACK, Agent, patience  # noqa: F401

UPSTREAM = {"DestinationName": "cache", "LocalBindPort": 9191}
DB = {"Name": "db", "Port": 5432}
WITH_SIDECAR = DB | {"Connect": {"SidecarService": {"Proxy": {"Upstreams": [UPSTREAM]}}}}


@pytest.fixture(autouse=True)
def quick(monkeypatch):
    monkeypatch.setattr(manager, "POLL_SECONDS", 0.02)
    monkeypatch.setattr(roots, "POLL_INTERVAL", 0.05)
    monkeypatch.setattr(roots, "FETCH_TIMEOUT", SECONDS_MAX)
    monkeypatch.setattr(certificates, "FETCH_SECONDS", SECONDS_MAX)


def root_of(key, datacenter="dc1"):
    return to_pem(CertificateAuthority(key, datacenter).root)


def pems(reply):
    return [each["RootCert"] for each in reply.json["Roots"]]


def check_signed(reply, root):
    leaf = load_pem_x509_certificate(reply.json["CertPEM"].encode())
    leaf.verify_directly_issued_by(load_pem_x509_certificate(root.encode()))


async def test_any_agent_signs_and_keeps_only_the_certificates_of_its_services(caplog):
    async with agent("a") as a, agent("b", a) as b:
        assert pems(await a.ask(ROOTS)) == pems(await b.ask(ROOTS)) == [root_of(POOL)]
        await a.ask(REGISTER, DB)
        first, again = await a.ask(LEAF + "db"), await a.ask(LEAF + "DB")
        check_signed(first, root_of(POOL))
        assert first.json == again.json
        assert first.json["ServiceURI"] == "spiffe://dc1.consul/ns/default/dc/dc1/svc/db"
        assert first.headers["cache-control"] == "no-store"
        one, other = await a.ask(LEAF + "web"), await a.ask(LEAF + "web")
        assert (one.json != other.json, one.index) == (True, other.index)
        assert (await a.ask(LEAF + "web.london")).status == 400
    assert "'web.london' gets no certificate" in caplog.text
    assert caplog.text.count("whoever has the pool's key can be any service") == 1


async def test_who_waits_gets_the_new_root_then_a_new_certificate(monkeypatch):
    monkeypatch.setattr(ca_rotation, "ROOT_PROPAGATION_SECONDS", 3600)
    monkeypatch.setattr(ca_rotation, "REMOVED_KEY_GRACE_SECONDS", 3600)
    async with agent("a") as a:
        await a.ask(REGISTER, DB)
        before = await a.ask(LEAF + "db")
        renewed = asyncio.create_task(a.ask(f"{LEAF}db?index={before.index}"))
        for step, key in ("add", NEXT), ("use", NEXT), ("remove", POOL):
            getattr(a.node.keyring, step)(key)
        await until(a, ROOTS, lambda reply: pems(reply) == [root_of(POOL), root_of(NEXT)])
        assert not renewed.done()
        monkeypatch.setattr(ca_rotation, "ROOT_PROPAGATION_SECONDS", 0)
        check_signed(await renewed, root_of(NEXT))
        monkeypatch.setattr(ca_rotation, "REMOVED_KEY_GRACE_SECONDS", 0)
        await until(a, ROOTS, lambda reply: pems(reply) == [root_of(NEXT)])


async def test_with_a_service_key_only_its_roots_count_and_a_reload_reads_them(tmp_path):
    file = secret(tmp_path, "key", SERVICE)
    settings = load_settings(
        {"http": LOOPBACK, "serve": "off", "service_key_file": file}, environment={}
    )
    async with node("a", key=POOL) as member:
        context = Context(member, settings.agent)
        a, parts = Agent(context), build(INNER_COMPONENTS, context)
        async with running(parts):
            assert pems(await a.ask(ROOTS)) == [root_of(SERVICE)]
            assert "pool's key" not in str([*security_warnings(context.calls)])
            secret(tmp_path, "key", SERVICE, NEXT)
            await apply(parts, context)
            assert pems(await a.ask(ROOTS)) == [root_of(SERVICE), root_of(NEXT)]
            check_signed(await a.ask(LEAF + "db"), root_of(SERVICE))
            assert "each of 2 keys can sign" in str([*security_warnings(context.calls)])
        for key, said in (POOL, "a key of the pool"), (b"x" * 32, "looks like words"):
            secret(tmp_path, "key", key)
            with pytest.raises(gossip.ConfigError, match=said):
                build(INNER_COMPONENTS, context)


def test_an_agent_without_a_file_of_settings_can_read_those_of_services_again(tmp_path):
    def reload(**flags):
        flags |= {"bind": LOOPBACK, "http": LOOPBACK, "serve": "off"}
        return lifecycle.Agent(
            lambda: load_settings(flags, environment={}), reloads=False
        ).context.reload

    (tmp_path / "roots").write_text(root_of(SERVICE))
    assert reload(service_key_file=secret(tmp_path, "key", SERVICE))
    assert reload(service_roots_file=tmp_path / "roots")
    assert reload(http_service_token_file=[f"db={secret(tmp_path, 'token', 'db')}"])
    assert not reload()


async def test_a_sidecar_comes_and_goes_with_its_service_and_survives_a_restart(tmp_path):
    async with agent("a", data_dir=tmp_path) as a:
        assert (await a.ask(REGISTER, WITH_SIDECAR)).status == 200
        await a.ask(REGISTER, {"Name": "nat", "Port": 7000, "Connect": {"Native": True}})
        before = (await a.ask("agent/service/db-sidecar-proxy")).json
    assert (before["Kind"], before["Port"]) == ("connect-proxy", 21000)
    assert before["Proxy"] == {
        "DestinationServiceName": "db",
        "DestinationServiceID": "db",
        "LocalServiceAddress": "127.0.0.1",
        "LocalServicePort": 5432,
        "Upstreams": [UPSTREAM | {"DestinationType": "service"}],
        "MeshGateway": {},
        "Expose": {},
    }
    async with agent("a", data_dir=tmp_path) as a:
        assert (await a.ask("agent/service/db-sidecar-proxy")).json == before
        [entry] = (await a.ask("health/connect/DB?near=_agent")).json
        assert [each["Type"] for each in entry["Checks"]] == ["", "tcp", "alias"]
        assert "Distance" in entry
        [row] = (await a.ask("catalog/connect/db")).json
        assert row["ServiceProxy"] == before["Proxy"]
        [native] = (await a.ask("health/connect/nat?passing")).json
        assert native["Service"]["Connect"] == {"Native": True}
        assert isinstance(native["Service"]["Proxy"], dict)
        await a.ask(REGISTER, WITH_SIDECAR | {"ID": "db2"})
        await a.ask("agent/service/deregister/db", b"")
        [entry] = (await a.ask("health/connect/db")).json
        assert (entry["Service"]["ID"], entry["Service"]["Port"]) == ("db2-sidecar-proxy", 21001)


async def test_a_file_defines_a_sidecar(tmp_path):
    proxy = "proxy { local_service_port = 5432 }"
    file = tmp_path / "db.hcl"
    file.write_text(f'service {{ name = "db" connect {{ sidecar_service {{ {proxy} }} }} }}')
    settings = load_settings({"serve": "off"}, [str(file)], environment={})
    async with node("a") as member:
        context = Context(member, settings.agent, settings.definitions)
        async with running(build(INNER_COMPONENTS, context)):
            [found] = context.catalog.look().takers("db")
            assert found.port == 21000
            assert found.service.proxy["LocalServicePort"] == 5432


async def test_only_a_change_of_its_takers_wakes_the_readers_of_a_service():
    proxy = {"Name": "p", "Kind": "connect-proxy", "Proxy": {"DestinationServiceName": "db"}}
    async with agent("a") as a:
        await a.ask(REGISTER, proxy | {"Check": {"TTL": "1h"}})
        before = await a.ask("health/connect/db?passing")
        await a.ask(REGISTER, DB)
        await a.ask(REGISTER, {"Name": "web", "Connect": {"Native": True}})
        assert (await a.ask("health/connect/db")).index == before.index
        woken = asyncio.create_task(a.ask(f"health/connect/db?passing&index={before.index}"))
        await a.ask("agent/check/pass/service:p", b"")
        assert (before.json, len((await woken).json)) == ([], 1)
        await a.ask(REGISTER, proxy | {"Proxy": {"DestinationServiceName": "web"}})
        assert (await a.ask("health/connect/db")).json == []
        wrong = proxy | {"Proxy": {"DestinationServiceName": "db", "LocalServicePort": "x"}}
        a.node.state[RECORD + "odd"] = json.dumps(wrong).encode()
        assert a.context.catalog.look().takers("db") == []
        assert a.context.catalog.look().index_of(of_takers("web")) > before.index


@pytest.mark.parametrize(
    ("proxy", "said"),
    [
        ({"Upstreams": [UPSTREAM, UPSTREAM | {"LocalBindPort": 1}]}, "same DestinationName"),
        ({"Upstreams": [UPSTREAM, UPSTREAM | {"DestinationName": "x"}]}, "same LocalBind"),
        ({"Upstreams": [{"DestinationName": "x"}]}, "LocalBindPort"),
        ({"Upstreams": [UPSTREAM | {"DestinationType": "prepared_query"}]}, "no prepared"),
        ({"Config": 5}, "must be an object"),
    ],
)
async def test_a_proxy_that_cannot_work_is_refused_with_its_service(proxy, said):
    async with agent("a") as a:
        reply = await a.ask(REGISTER, DB | {"Connect": {"SidecarService": {"Proxy": proxy}}})
        assert (reply.status, said in reply.text) == (400, True), reply.text
        assert (await a.ask("agent/services")).json == {}


def gateways(folder):
    return {"wan": LOOPBACK, "wan_key_file": secret(folder, "wan", NEXT)}


def seeds_of(gateway):
    return {"wan_join": [str(gateway.context.forwarder.node.address)]}


@pytest.mark.slow
async def test_the_roots_of_other_datacentres_stand_in_a_field_of_their_own(tmp_path, caplog):
    wan, keyed = gateways(tmp_path), {"service_key_file": secret(tmp_path, "key", SERVICE)}
    other = {"service_key_file": secret(tmp_path, "other", NEXT)}
    async with (
        agent("a", **wan, **keyed) as a,
        agent("b", a, **keyed) as b,
        agent("c", a, **other) as c,
        agent("l", datacenter="London", **wan, **seeds_of(a)),
    ):
        told = await until(b, ROOTS, lambda reply: reply.json["RootsElsewhere"])
        assert told.json["RootsElsewhere"] == [root_of(POOL, "london")]
        assert pems(told) == [root_of(SERVICE)]
        async with agent("d", a, **keyed) as d:  # a proxy must not lose them when it restarts
            await d.node.state.changed(GATEWAY, since=0)
            assert (await d.ask(ROOTS)).json["RootsElsewhere"] == told.json["RootsElsewhere"]
        while "a gateway lacks the service key" not in caplog.text:
            await c.ask(ROOTS + "?wait=20ms&index=" + str((await c.ask(ROOTS)).index))
        assert (await c.ask(ROOTS)).json["RootsElsewhere"] == []
        async with agent("m", key=NEXT, datacenter="LONDON", **wan, **seeds_of(a)):
            while "datacenter LONDON are refused" not in caplog.text:
                await b.ask(f"{ROOTS}?wait=20ms&index={told.index}")
            assert (await a.ask(ROOTS)).json["RootsElsewhere"] == told.json["RootsElsewhere"]


async def test_a_root_that_could_sign_for_a_third_datacentre_is_not_taken(tmp_path, monkeypatch):
    wan = gateways(tmp_path)
    async with agent("a", **wan) as a, agent("l", datacenter="london", **wan, **seeds_of(a)) as b:
        given = [CertificateAuthority(NEXT, each).root for each in ("dc1", "london")]
        monkeypatch.setattr(b.context.calls.certificates.issuer, "roots", lambda: given)
        told = await until(a, ROOTS, lambda reply: reply.json["RootsElsewhere"])
        assert told.json["RootsElsewhere"] == [root_of(NEXT, "london")]
