"""Nodes without an agent, which others register."""

from __future__ import annotations

import asyncio

import consul
import pytest

from gossip.catalog import Health
from tests.support.catalog_nodes import services, until
from tests.support.http_client import ask, server

DB = {
    "Node": "db 1/x",
    "Address": "10.0.0.9",
    "NodeMeta": {"external": "true"},
    "Service": {"Service": "db", "Port": 5432, "Tags": ["primary"], "Weights": {"Passing": 3}},
    "Check": {"Name": "up", "Status": "passing", "ServiceID": "db"},
}


async def test_a_node_without_an_agent_is_found_at_all_agents() -> None:
    async with server("a") as a, services("b", a.services.node) as b:
        assert (await ask(a.address, "catalog/register", DB)).json is True
        [found] = await until(b, "db", [DB["Node"]], passing=True)
        assert (found.address, found.port, found.service.weights) == ("10.0.0.9", 5432, (3, 1))
        assert [check.id for check in found.checks] == ["up"]
        assert (await ask(a.address, "catalog/nodes?node-meta=external:true")).json[0]["Address"]
        failing = {"Node": DB["Node"], "Check": DB["Check"] | {"Status": "critical"}}
        await ask(a.address, "catalog/register", failing)
        await until(b, "db", [], passing=True)
        assert b.find("db")[0].status is Health.CRITICAL
        async with services("c", a.services.node) as c:  # one that comes later
            await until(c, "db", [DB["Node"]])
        await ask(a.address, "catalog/deregister", {"Node": DB["Node"], "ServiceID": "db"})
        await until(b, "db", [])
        assert [host.name for host in b.look().hosts()] == ["a", "b", DB["Node"]]
        assert (await ask(a.address, "catalog/deregister", {"Node": DB["Node"]})).json is True
        assert a.services.node.state.shared.find() == []
        assert len((await ask(a.address, "catalog/nodes")).json) > 1


async def test_a_member_takes_the_name_of_such_a_node_for_as_long_as_it_is_there() -> None:
    told = {"Node": "b", "Address": "10.0.0.9", "Service": {"Service": "db", "Port": 5432}}
    async with server("a") as a, services("c", a.services.node) as c:
        await ask(a.address, "catalog/register", told)
        await until(c, "db", ["b"])
        async with services("b", a.services.node) as b:
            await b.register("web", id="db")
            for each in (a.services, b, c):
                await until(each, "web", ["b"])
                assert each.find("db") == []
        for each in (a.services, c):
            [found] = await until(each, "db", ["b"])
            assert found.address == "10.0.0.9"
            assert each.find("web") == []
        await ask(a.address, "catalog/deregister", {"Node": "b"})
        await until(c, "db", [])


async def test_a_check_or_a_node_is_taken_back() -> None:
    async with server("a") as a:
        await ask(a.address, "catalog/register", DB)
        await ask(a.address, "catalog/deregister", {"Node": DB["Node"], "CheckID": "up"})
        assert a.services.find("db")[0].checks == ()
        await ask(a.address, "catalog/deregister", {"Node": DB["Node"]})
        assert a.services.find("db") == []
        assert (await ask(a.address, "catalog/services")).json == {}


async def test_members_of_the_pool_are_not_registered_by_others() -> None:
    async with server("a") as a, services("b", a.services.node) as b:
        await b.register("web")
        await until(a.services, "web", ["b"])
        for path, more in ("catalog/register", DB), ("catalog/deregister", {"ServiceID": "web"}):
            refused = await ask(a.address, path, {**more, "Node": "b"})
            assert (refused.status, "member" in refused.text) == (409, True)
        # Nor by a record that was written in another way.
        shared = a.services.node.state.shared
        shared["external/b/service/web"] = b'{"Name":"db"}'
        shared["external/b"] = shared["external/x/other/y"] = shared["external//node/"] = b"{"
        assert [each.name for each in a.services.look().on(a.services.look().host("b"))] == ["web"]
        del shared["external/b/service/web"]
        assert len(a.services.find("web")) == 1


@pytest.mark.parametrize(
    ("change", "said"),
    [
        ({"Node": ""}, "Node"),
        ({"Address": ""}, "Address"),
        ({"Service": {"Port": 80}}, "no Name"),
        ({"Service": {"Service": "x", "Port": "80"}}, "Port"),
        ({"Check": {"Name": "x", "Status": "fine"}}, "Status"),
        ({"Service": ["x"]}, "object"),
    ],
)
async def test_what_cannot_be_registered_changes_nothing(change, said) -> None:
    async with server("a") as a:
        refused = await ask(a.address, "catalog/register", DB | change)
        assert (refused.status, said in refused.text) == (400, True), refused.text
        assert a.services.node.state.shared.find() == []


async def test_py_consul_registers_them() -> None:
    def program(host: str, port: int) -> None:
        client = consul.Consul(host, port)
        told = {"Service": "db", "Port": 5432}
        assert client.catalog.register("db-1", "10.0.0.9", service=told)
        assert client.catalog.service("db")[1][0]["Address"] == "10.0.0.9"
        assert client.catalog.deregister("db-1")
        assert client.catalog.service("db")[1] == []
        client.http.session.close()

    async with server("a") as a:
        await asyncio.to_thread(program, *a.address)


@pytest.mark.parametrize(("service_id", "instances"), [("db", 0), ("", 1)])
async def test_a_deregistration_with_both_ids_removes_the_service(service_id, instances) -> None:
    async with server("a") as a:
        await ask(a.address, "catalog/register", DB)
        body = {"Node": DB["Node"], "ServiceID": service_id, "CheckID": "up"}
        await ask(a.address, "catalog/deregister", body)
        catalog = a.services.look()
        assert len(catalog.find("db")) == instances
        assert catalog.checks_on(catalog.host(DB["Node"])) == []


async def test_a_check_with_an_id_needs_no_name() -> None:
    async with server("a") as a:
        await ask(a.address, "catalog/register", DB)
        check = {"CheckID": "up", "ServiceID": "db", "Status": "critical"}
        await ask(a.address, "catalog/register", DB | {"Check": check})
        assert a.services.find("db")[0].status is Health.CRITICAL


async def test_a_failed_service_never_passes_while_its_node_is_deregistered(monkeypatch) -> None:
    """Another agent may read its catalog between any two of the deletions."""
    async with server("a") as a:
        await ask(a.address, "catalog/register", DB | {"Check": {"Name": "up", "ServiceID": "db"}})
        shared_type = type(a.services.node.state.shared)
        pop = shared_type.pop
        passing = []

        def pop_and_look(*arguments):
            pop(*arguments)
            passing.append(len(a.services.find("db", passing=True)))

        monkeypatch.setattr(shared_type, "pop", pop_and_look)
        await ask(a.address, "catalog/deregister", {"Node": DB["Node"]})
        assert passing == [0, 0, 0]
