"""A part of a request that the agent accepts, but cannot carry out, is logged."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

import gossip
from gossip.servers.http import Server
from gossip.servers.http.params import warn_once
from tests.support.catalog_nodes import services
from tests.support.http_client import ask, server
from tests.support.waiting import until


@pytest.fixture(autouse=True)
def forget_warnings():
    warn_once.cache_clear()


async def test_force_leave_with_wan_removes_no_member_of_the_local_pool(caplog):
    async with server("a") as a, services("b", a.services.node) as b:
        node = a.services.node
        await until(lambda: node.member("b"))
        await b.node.close()
        await until(lambda: node.member("b").status is gossip.Status.FAILED)
        assert (await ask(a.address, "agent/force-leave/b?wan=1", b"")).status == 200
        assert node.member("b").status is gossip.Status.FAILED
        assert "`wan` does nothing" in caplog.text
        await ask(a.address, "agent/force-leave/b?wan=false", b"")
        assert node.member("b").status is gossip.Status.LEFT


async def test_a_filter_on_consuls_own_tags_hides_no_member_and_warns(caplog):
    async with server("a") as a:
        for query, warnings in ("", 0), ("Tags.dc==dc1", 1):
            [member] = (await ask(a.address, f"agent/members?filter={query}")).json
            assert member["Name"] == "a"
            assert caplog.text.count("agent/members does nothing") == warnings


@pytest.mark.parametrize("header", ["X_Consul_Namespace", "X_Consul_Partition"])
async def test_a_namespace_in_a_header_is_refused(header):
    async with server("a") as a:
        assert (await ask(a.address, "kv/a", b"1", **{header: "default"})).json is True
        assert (await ask(a.address, "kv/a", b"2", **{header: "team"})).status == 400
        assert (await ask(a.address, "kv/a?raw")).body == b"1"  # which is now in the cache
        assert (await ask(a.address, "kv/a?raw", **{header: "team"})).status == 400


async def test_an_external_check_that_names_another_node_warns(caplog):
    async with server("a") as a:
        for name in "", "DB", "other":
            body = {"Node": "db", "Address": "10.0.0.9", "Check": {"Name": "up", "Node": name}}
            assert (await ask(a.address, "catalog/register", body)).json is True
            assert ("Node does nothing" in caplog.text) == (name == "other")


async def test_a_session_warns_of_checks_that_its_node_checks_override(caplog):
    keys = SimpleNamespace(open=AsyncMock(return_value="1"))
    group = SimpleNamespace(status=SimpleNamespace(leader="a"), kv=keys)
    async with services("a") as own, Server(own, "127.0.0.1:0", group=group) as served:
        for name in "serfHealth", "disk":
            body = {"NodeChecks": ["serfHealth"], "Checks": [name]}
            assert (await ask(served.address, "session/create", body)).status == 200
            assert ("Checks does nothing" in caplog.text) == (name == "disk")
