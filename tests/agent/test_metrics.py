"""What an agent tells Prometheus of its services, answers, files and keys."""

from __future__ import annotations

import asyncio

import pytest
from prometheus_client import CollectorRegistry

import gossip
from gossip._io import files
from gossip.agent.component import Context
from gossip.agent.component_list import INNER_COMPONENTS, build, running
from gossip.agent.components import metrics_collector
from gossip.agent.components.metrics_collector import AgentCollector
from gossip.agent.settings import AgentConfig
from gossip.catalog import TTL
from tests.support.catalog_nodes import no_room, node
from tests.support.http_client import ask
from tests.support.metrics import read
from tests.support.nodes import next_of

from .full_agent import whole_agent

pytestmark = pytest.mark.sockets


async def test_services_checks_keys_and_files_have_metrics(tmp_path, monkeypatch) -> None:
    async with whole_agent(tmp_path, monkeypatch) as context:
        registry = CollectorRegistry()
        registry.register(AgentCollector(context))
        services = context.catalog
        await services.register("web", id="1", check=TTL(3600, status="passing"))
        await services.register("web", id="2", check=TTL(3600))
        await services.register("db", check=TTL(3600))
        found = read(registry)
        assert found['gossip_service_instances{service="web",status="passing"}'] == 1
        assert found['gossip_service_instances{service="web",status="critical"}'] == 1
        assert found['gossip_service_instances{service="db",status="passing"}'] == 0
        assert found['gossip_services{status="passing"}'] == 1
        assert found['gossip_services{status="critical"}'] == 1
        assert found['gossip_checks{status="critical"}'] == 2
        assert 0.9 < found["gossip_http_certificate_days"] <= 1
        assert (found["gossip_raft_majority"], found["gossip_raft_leader"]) == (0, 0)
        assert found["gossip_agent_write_successful"] == 1

        state = {"group": "g", "term": 1, "voters": ["a"], "missing": "", "process": 1}
        assert context.group is not None
        for leader, leads in (("b", 0), ("a", 1)):
            await context.group._engine.call("elect", {**state, "leader": leader})
            await context.group.wait_for_leader()
            found = read(registry)
            assert (found["gossip_raft_majority"], found["gossip_raft_leader"]) == (1, leads)
        assert found["gossip_raft_conflict"] == 0
        kinds = [(True, True)] * 4 + [(True, False), (False, True)]
        server = {"id": "1", "name": "b", "leader": False}
        state["servers"] = [{**server, "voter": votes, "healthy": up} for votes, up in kinds]
        await context.group._engine.call("elect", {**state, "leader": "a", "conflicts": ["c"]})
        found = read(registry)
        names = "voters", "failure_tolerance", "conflict"
        assert [found[f"gossip_raft_{name}"] for name in names] == [5, 1, 1]

        with monkeypatch.context() as patched:
            patched.setattr(files, "write_all", no_room)
            await services.register("new")
            with pytest.raises(gossip.StateError, match="cannot be written"):
                await context.registrations.flush()
            assert read(registry)["gossip_agent_write_successful"] == 0
        await services.deregister("new")
        await context.registrations.flush()  # as it does every second
        await context.registrations.touch()
        assert read(registry)["gossip_agent_write_successful"] == 1

        monkeypatch.setattr(metrics_collector, "SERVICES_MAX", 1)
        found = read(registry)
        assert not any(name.startswith("gossip_service_instances") for name in found)
        assert found['gossip_services{status="critical"}'] == 1


async def test_answers_are_counted_by_their_codes() -> None:
    async with node("a") as a:
        context = Context(a, AgentConfig(http="127.0.0.1:0", dns="127.0.0.1:0"))
        async with running(build(INNER_COMPONENTS, context)):
            registry = CollectorRegistry()
            registry.register(AgentCollector(context))
            for path in ("status/leader", "status/leader", "agent/nothing"):
                await ask(context.servers["http"].address, path)
            question = b"\0\7\1\0\0\1\0\0\0\0\0\0\3web\7service\6consul\0\0\1\0\1"
            reader, writer = await asyncio.open_connection(*context.servers["dns"].address)
            writer.write(len(question).to_bytes(2, "big") + question)
            await reader.readexactly(2)
            writer.close()
            found = read(registry)
            assert found['gossip_http_answers_total{code="2xx"}'] == 2
            assert found['gossip_http_answers_total{code="4xx"}'] == 1
            assert found['gossip_dns_answers_total{code="no_such_name"}'] == 1
            assert found['gossip_dns_answers_total{code="done"}'] == 0


@pytest.mark.slow
async def test_a_member_that_fails_and_comes_back_is_named() -> None:
    async with node("a") as a:
        registry = CollectorRegistry()
        registry.register(AgentCollector(Context(a, AgentConfig())))
        events = a.events(gossip.MemberJoined, gossip.MemberFailed)
        for flaps in range(3):
            async with node("b", a) as b:
                await next_of(events, gossip.MemberJoined, member="b")
                assert read(registry).get('gossip_member_flaps{member="b"}', 0) == flaps
                await b.close()
            await next_of(events, gossip.MemberFailed, member="b")


async def test_control_characters_in_a_name_are_escaped(tmp_path, monkeypatch) -> None:
    async with whole_agent(tmp_path, monkeypatch) as context:
        await context.catalog.register("a\x1b[1m\rb")
        samples = (each for family in AgentCollector(context).collect() for each in family.samples)
        assert {each.labels.get("service") for each in samples} == {None, r"a\x1b[1m\rb"}
