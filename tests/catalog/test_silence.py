"""Instances on silent nodes are out of use, but only while another one is left."""

from __future__ import annotations

from dataclasses import replace

import gossip
from gossip.catalog import Health, Services, of_service
from gossip.catalog.alias_check import _target_health
from gossip.catalog.records import CHECK, SERVICE
from gossip.servers.http import Server
from tests.support.catalog_nodes import node, services, until
from tests.support.http_client import ask

from .rows import catalog, check, member, nodes, service


def silent(name: str) -> gossip.MemberSilent:
    return gossip.MemberSilent(member(name, silent=True), "finder")


def test_a_silent_node_is_left_out_unless_no_other_instance_passes() -> None:
    found = catalog("a", "b")
    found.learn(SERVICE, service("a", "web", tags=("old",)))
    found.learn(SERVICE, service("b", "web"))
    index = found.index_of(of_service("web"))
    found.learn_members(silent("a"))
    assert found.index_of(of_service("web")) > index
    assert nodes(found, "web", passing=True) == ["b"]
    assert found.find("web")[0].checks[0].output == "Agent does not answer"
    assert nodes(found, "web", tag="old", passing=True) == ["a"]
    found.learn(CHECK, check("b", "disk", Health.CRITICAL))
    assert [each.status for each in found.find("web")] == [Health.PASSING, Health.CRITICAL]
    found.learn(CHECK, check("a", "disk", Health.CRITICAL))
    assert nodes(found, "web", passing=True) == []


def test_an_unstable_node_comes_before_a_silent_one_and_a_failed_one_never() -> None:
    found = catalog("a", "b", "c")
    for name in "abc":
        found.learn(SERVICE, service(name, "web"))
    found.learn_members(gossip.StabilityChanged(member("a", unstable=True)))
    assert nodes(found, "web", passing=True) == ["b", "c"]
    assert found.find("web")[0].checks[0].output == "Agent is unstable"
    assert _target_health(found, "a", "")[0] is Health.PASSING
    found.learn_members(silent("b"))
    found.learn_members(silent("c"))
    assert nodes(found, "web", passing=True) == ["a"]
    found.put_member(member("a", unstable=True, status=gossip.Status.FAILED))
    assert nodes(found, "web", passing=True) == ["b", "c"]


def test_silence_brings_no_node_back_and_fails_no_alias() -> None:
    found = catalog("a")
    found.learn_members(silent("gone"))
    found.learn_members(silent("a"))
    assert [host.name for host in found.hosts()] == ["a"]
    assert _target_health(found, "a", "")[0] is Health.PASSING


async def test_waiting_clients_and_http_follow_and_a_crashed_agent_keeps_its_grace() -> None:
    async with (
        services("b") as b,
        node("a", b.node) as own,
        Services(own, grace=3600) as a,
        Server(b, "127.0.0.1:0") as server,
    ):
        await a.register("web", tags=["old"])
        await b.register("web")
        await until(b, "web", ["a", "b"], passing=True)
        tell, it = b.node._event_bus.publish, b.node.member("a")
        tell(gossip.MemberSilent(replace(it, silent=True), "b"))
        await until(b, "web", ["b"], passing=True)
        for query, expected in (("passing", "b"), ("passing&tag=old", "a")):
            found = await ask(server.address, f"health/service/web?{query}")
            assert [each["Node"]["Node"] for each in found.json] == [expected]
        tell(gossip.MemberAnswers(it))
        await until(b, "web", ["a", "b"], passing=True)
        tell(gossip.StabilityChanged(replace(it, unstable=True)))
        await until(b, "web", ["b"], passing=True)
        tell(gossip.StabilityChanged(it))
        await until(b, "web", ["a", "b"], passing=True)
        tell(gossip.MemberSilent(replace(it, silent=True), "b"))
        await until(b, "web", ["b"], passing=True)
        tell(gossip.MemberFailed(replace(it, status=gossip.Status.FAILED), "b", 0, 1, "crashed"))
        await until(b, "web", ["a", "b"], passing=True)
