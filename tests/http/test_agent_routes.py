"""What clients ask of the agent itself: maintenance, events, members, keys."""

from __future__ import annotations

import asyncio
from datetime import datetime
from uuid import UUID

import consul
import pytest

import gossip
from gossip.agent.component import Context
from gossip.agent.components.metrics import metrics_renderer
from gossip.agent.settings import AgentConfig
from gossip.servers.http import Server
from tests.support.catalog_nodes import SECONDS_MAX, services
from tests.support.http_client import ask, server
from tests.support.waiting import nothing_happens

WEB = {"Name": "web", "Tags": ["v1"], "Check": {"TTL": "1h", "Status": "passing"}}
KEY, OTHER = (gossip.encode_key(gossip.generate_key()) for _ in range(2))


async def test_who_names_a_service_for_its_check_is_told_the_id_of_the_check() -> None:
    async with server("a") as a:
        await ask(a.address, "agent/service/register", WEB)
        refused = await ask(a.address, "agent/check/pass/web", b"")
        assert (refused.status, 'did you mean "service:web"?' in refused.text) == (404, True)


async def test_a_service_in_maintenance_is_critical_until_it_ends() -> None:
    async with server("a") as a:
        await ask(a.address, "agent/service/register", WEB)
        for path, check in (
            ("agent/service/maintenance/web", "_service_maintenance:web"),
            ("agent/maintenance", "_node_maintenance"),
        ):
            assert (await ask(a.address, f"{path}?enable=true&reason=disk", b"")).status == 200
            assert (await ask(a.address, "health/service/web?passing")).json == []
            assert (await ask(a.address, "agent/checks")).json[check]["Notes"] == "disk"
            # To register again, as programs do at each start, does not end it.
            again = "agent/service/register?replace-existing-checks=true"
            await ask(a.address, again, WEB)
            found = await ask(a.address, "agent/health/service/name/web")
            assert (found.status, found.json[0]["AggregatedStatus"]) == (503, "maintenance")
            beat = await ask(a.address, f"agent/check/pass/{check}", b"")
            assert (beat.status, "does not have associated TTL" in beat.text) == (500, True)
            assert (await ask(a.address, f"{path}?enable=", b"")).status == 400
            assert (await ask(a.address, "health/service/web?passing")).json == []
            for _ in range(2):
                assert (await ask(a.address, f"{path}?enable=false", b"")).status == 200
            assert len((await ask(a.address, "health/service/web?passing")).json) == 1
        assert (await ask(a.address, "agent/maintenance", b"")).status == 400
        unknown = await ask(a.address, "agent/service/maintenance/x?enable=true", b"")
        assert unknown.status == 404


async def test_a_client_waits_for_another_registration_by_its_hash() -> None:
    async with server("a") as a:
        await ask(a.address, "agent/service/register", WEB)
        first = await ask(a.address, "agent/service/web")
        mark = first.headers["x-consul-contenthash"]
        assert first.json["ContentHash"] == mark
        same = await ask(a.address, f"agent/service/web?hash={mark}&wait=1ms")
        assert same.json == first.json
        waiting = asyncio.create_task(ask(a.address, f"agent/service/web?hash={mark}"))
        await ask(a.address, "agent/check/warn/service:web", b"")  # its registration is the same
        assert not waiting.done()
        await ask(a.address, "agent/service/register", WEB | {"Port": 81})
        async with asyncio.timeout(SECONDS_MAX):
            assert (await waiting).json["Port"] == 81


async def test_load_balancers_read_the_health_of_a_service_from_the_status() -> None:
    async with server("a") as a:
        await ask(a.address, "agent/service/register", WEB)
        for told, status in (("pass", 200), ("warn", 429), ("fail", 503)):
            await ask(a.address, f"agent/check/{told}/service:web", b"")
            for way in ("id", "name"):
                found = await ask(a.address, f"agent/health/service/{way}/web")
                assert (found.status, found.headers["content-type"]) == (status, "application/json")
        missing = await ask(a.address, "agent/health/service/id/x")
        assert (missing.status, missing.json["AggregatedStatus"]) == (404, "critical")
        missing = await ask(a.address, "agent/health/service/name/x")
        assert (missing.status, missing.json) == (404, [])


async def test_an_event_that_is_fired_at_one_agent_is_listed_at_those_it_is_for() -> None:
    async with server("a") as a, server("b", a.services.node) as b:
        await ask(b.address, "agent/service/register", WEB)
        none = await ask(b.address, "event/list")
        assert (none.json, none.index) == ([], 1)
        waiting = asyncio.create_task(ask(b.address, "event/list?index=1"))
        fired = await ask(a.address, "event/fire/deploy?service=^web$&tag=v", b"7")
        async with asyncio.timeout(SECONDS_MAX):
            [event] = (await waiting).json
        assert event["LTime"] > 0
        assert event | {"LTime": 0} == fired.json
        assert (event["Name"], event["Payload"], event["ServiceFilter"]) == (
            "deploy",
            "Nw==",
            "^web$",
        )
        number = UUID(event["ID"]).int
        index = (number >> 64) ^ (number & (1 << 64) - 1)
        assert (await waiting).index == index
        for others in ("node=^a$", "service=db", "service=web&tag=v2"):
            await ask(a.address, f"event/fire/other?{others}", b"")
        await ask(a.address, "event/fire/last?node=b", b"")
        async with asyncio.timeout(SECONDS_MAX):
            found = await ask(b.address, f"event/list?index={index}")
        assert [each["Name"] for each in found.json] == ["deploy", "last"]
        assert found.json[1]["Payload"] is None
        assert len((await ask(b.address, "event/list?name=last")).json) == 1
        for bad in ("?node=(", "?tag=v1", ""):
            path = f"event/fire/{'x' if bad else ''}{bad}"
            assert (await ask(a.address, path, b"")).status == 400


async def test_a_watch_of_one_name_gets_the_index_of_that_names_last_event(monkeypatch) -> None:
    monkeypatch.setattr("gossip.servers.http.event_log.EVENTS_MAX", 3)

    async def fire(name):
        before = (await ask(a.address, "event/list")).index
        await ask(a.address, f"event/fire/{name}", b"")
        return (await ask(a.address, f"event/list?index={before}")).index

    async with asyncio.timeout(SECONDS_MAX), server("a") as a:
        path = "event/list?name=deploy"
        first = await fire("deploy")
        waiting = asyncio.create_task(ask(a.address, f"{path}&index={first}"))
        assert await fire("flush") != first
        await nothing_happens(waiting, seconds=0.02)
        second = await fire("deploy")
        assert (await waiting).index == second
        assert len((await ask(a.address, path)).json) == 2
        await fire("flush")  # drops the first deploy
        found = await ask(a.address, path)
        assert (len(found.json), found.index) == (1, second)


async def test_an_event_may_have_a_name_that_is_no_utf_8() -> None:
    async with server("a") as a:
        waiting = asyncio.create_task(ask(a.address, "event/list?index=1"))
        assert (await ask(a.address, "event/fire/%ff", b"")).json["Name"] == r"\xff"
        async with asyncio.timeout(SECONDS_MAX):
            assert [each["Name"] for each in (await waiting).json] == [r"\xff"]


async def test_a_member_joins_and_a_failed_one_is_made_to_leave() -> None:
    async with server("a") as a, server("b") as b:
        assert (await ask(a.address, f"agent/join/{b.services.node.address}", b"")).status == 200
        assert len((await ask(a.address, "agent/members")).json) == 2
        assert (await ask(a.address, "agent/join/x?wan=1", b"")).status == 501
        await b.services.node.close()
        assert (await ask(a.address, "agent/force-leave/b?prune", b"")).status == 200


async def test_nodes_have_coordinates() -> None:
    async with server("a") as a:
        [found] = (await ask(a.address, "coordinate/nodes")).json
        assert (found["Node"], len(found["Coord"]["Vec"])) == ("a", 8)
        assert (await ask(a.address, "coordinate/node/a")).json == [found]
        assert (await ask(a.address, "coordinate/node/x")).status == 404
        [here] = (await ask(a.address, "coordinate/datacenters")).json
        assert (here["Datacenter"], here["Coordinates"]) == ("dc1", [found])


async def test_clients_with_a_token_change_the_keys_of_the_pool() -> None:
    path = "operator/keyring"
    async with services("a", key=KEY) as a, Server(a, "127.0.0.1:0", token="t") as served:

        async def change(method: str, key: str) -> int:
            told = {"Key": key}
            return (await ask(served.address, f"{path}?token=t", told, method=method)).status

        for method, key in (("POST", OTHER), ("PUT", OTHER), ("DELETE", KEY)):
            assert await change(method, key) == 200
        [found] = (await ask(served.address, f"{path}?relay-factor=1&token=t")).json
        assert (found["Keys"], found["PrimaryKeys"]) == ({OTHER: 1}, {OTHER: 1})
        for wrong in ("6", "12"):
            refused = await ask(served.address, f"{path}?relay-factor={wrong}&token=t")
            assert refused.status == 400
        assert await change("PUT", "x") == 400
        async with Server(a, "127.0.0.1:0") as open_to_all:
            assert (await ask(open_to_all.address, path)).status == 403
            assert (await ask(open_to_all.address, path, {"Key": KEY})).status == 403


async def test_a_client_makes_the_agent_leave_or_read_its_files_again() -> None:
    async with services("a") as a:
        left, read = asyncio.Event(), asyncio.Event()
        async with Server(a, "127.0.0.1:0", on_leave=left.set, on_reload=read.set) as served:
            assert (await ask(served.address, "agent/reload", b"")).status == 200
            assert read.is_set()
            assert (await ask(served.address, "agent/leave", b"")).status == 200
            await left.wait()
        async with Server(a, "127.0.0.1:0") as served:
            assert (await ask(served.address, "agent/reload", b"")).status == 501
            assert (await ask(served.address, "agent/leave", b"")).status == 501


async def test_prometheus_reads_the_metrics_of_the_agent() -> None:
    async with services("a") as a:
        async with Server(
            a, "127.0.0.1:0", metrics=metrics_renderer(Context(a.node, AgentConfig()))
        ) as served:
            found = await ask(served.address, "agent/metrics?format=prometheus")
            assert 'gossip_members{status="alive"} 1.0' in found.text
            offered = "application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5"
            by_header = await ask(served.address, "agent/metrics", Accept=offered)
            assert "gossip_members" in by_header.text
        async with Server(a, "127.0.0.1:0") as served:
            missing = await ask(served.address, "agent/metrics?format=prometheus")
            assert (missing.status, "the extra [prometheus]" in missing.text) == (501, True)


async def test_telegraf_reads_the_metrics_as_json() -> None:
    text = b"""# TYPE members gauge
members{status="alive"} 2.0
members{status="unknown"} NaN
# TYPE probes_total counter
probes_total 7.0
"""
    async with services("a") as a, Server(a, "127.0.0.1:0", metrics=lambda: text) as served:
        found = (await ask(served.address, "agent/metrics", Accept="application/json")).json
    assert datetime.strptime(found["Timestamp"], "%Y-%m-%d %H:%M:%S %z UTC")
    assert found["Gauges"] == [{"Name": "members", "Value": 2, "Labels": {"status": "alive"}}]
    [counter] = found["Counters"]
    assert (counter["Name"], counter["Sum"], counter["Labels"]) == ("probes_total", 7, {})
    assert repr(counter["Count"]) == "7", "Go refuses 7.0 for an integer"


async def test_fabio_reads_services_and_health_with_consistent() -> None:
    async with services("a") as a, Server(a, "127.0.0.1:0") as served:
        await a.register("web", port=80)
        for path in "health/state/any", "health/service/web", "catalog/service/web":
            plain = await ask(served.address, path)
            found = await ask(served.address, f"{path}?consistent=")
            assert (found.status, found.json, found.index) == (200, plain.json, plain.index)
        for path in "kv/fabio/config", "snapshot", "connect/intentions":
            assert (await ask(served.address, f"{path}?consistent=")).status == 501


async def test_py_consul_reads_and_changes_the_agent() -> None:
    def program(host: str, port: int) -> None:
        client = consul.Consul(host, port)
        assert client.agent.service.register("web", check=consul.Check.ttl("10m"))
        assert client.agent.service.maintenance("web", True, "disk")
        assert client.agent.service.maintenance("web", False)
        assert client.agent.maintenance(True)
        assert client.agent.maintenance(False)
        assert client.event.fire("deploy", "7")["Name"] == "deploy"
        index, _ = client.event.list()
        assert int(index) > 0
        assert client.coordinate.nodes()[1][0]["Node"] == "a"
        assert client.coordinate.datacenters()
        client.http.session.close()

    async with server("a") as a:
        await asyncio.to_thread(program, *a.address)


@pytest.mark.parametrize("path", ["acl/tokens", "query", "peerings", "agent/host"])
async def test_what_is_not_there_says_what_to_do(path) -> None:
    async with server("a") as a:
        assert (await ask(a.address, path)).status == 501
