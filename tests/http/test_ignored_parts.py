"""A part of a request that the agent cannot carry out is refused."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

import gossip
from gossip.servers.http import Server
from tests.support.catalog_nodes import services
from tests.support.http_client import ask, server
from tests.support.waiting import until


async def test_force_leave_with_wan_removes_no_member_of_the_local_pool():
    async with server("a") as a, services("b", a.services.node) as b:
        node = a.services.node
        await until(lambda: node.member("b"))
        await b.node.close()
        await until(lambda: node.member("b").status is gossip.Status.FAILED)
        assert (await ask(a.address, "agent/force-leave/b?wan=1", b"")).status == 501
        assert node.member("b").status is gossip.Status.FAILED
        await ask(a.address, "agent/force-leave/b?wan=false", b"")
        assert node.member("b").status is gossip.Status.LEFT


async def test_a_filter_of_members_is_refused():
    async with server("a") as a:
        for query, status in ("", 200), ("Tags.dc==dc1", 501):
            assert (await ask(a.address, f"agent/members?filter={query}")).status == status


@pytest.mark.parametrize("header", ["X_Consul_Namespace", "X_Consul_Partition"])
async def test_a_namespace_in_a_header_is_refused(header):
    async with server("a") as a:
        assert (await ask(a.address, "kv/a", b"1", **{header: "default"})).json is True
        assert (await ask(a.address, "kv/a", b"2", **{header: "team"})).status == 400
        assert (await ask(a.address, "kv/a?raw")).body == b"1"  # which is now in the cache
        assert (await ask(a.address, "kv/a?raw", **{header: "team"})).status == 400


async def test_an_external_check_that_names_another_node_is_refused():
    async with server("a") as a:
        for name in "", "DB", "other":
            body = {"Node": "db", "Address": "10.0.0.9", "Check": {"Name": "up", "Node": name}}
            reply = await ask(a.address, "catalog/register", body)
            assert reply.status == (400 if name == "other" else 200)


async def test_the_roots_come_as_pem_on_request():
    async with server("a", key=bytes(range(32))) as a:
        roots = (await ask(a.address, "connect/ca/roots")).json["Roots"]
        pem = (await ask(a.address, "connect/ca/roots?pem=true")).text
        assert pem == "".join(each["RootCert"] for each in roots)
        assert pem.startswith("-----BEGIN CERTIFICATE-----")


async def test_a_session_is_refused_for_checks_that_its_node_checks_would_override():
    keys = SimpleNamespace(open=AsyncMock(return_value="1"))
    group = SimpleNamespace(status=SimpleNamespace(leader="a"), kv=keys)
    async with services("a") as own, Server(own, "127.0.0.1:0", group=group) as served:
        for name in "serfHealth", "disk":
            body = {"NodeChecks": ["serfHealth"], "Checks": [name]}
            reply = await ask(served.address, "session/create", body)
            assert reply.status == (501 if name == "disk" else 200)
