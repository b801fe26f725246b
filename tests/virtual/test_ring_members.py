"""Which members a ring has: by tags, and with a warning if agents are among programs."""

import asyncio

import pytest

import gossip
import gossip.sim

AGENT = {"delegate_protocol_version": 5}


async def member(name, settings):
    async with gossip.Node(name, **settings):
        await asyncio.Event().wait()


def names(ring):
    return [each.name for each in ring.members()]


@gossip.sim.test(seeds=1)
async def test_keywords_choose_members_as_alive_does_and_add_to_where(world):
    for name, role, zone in ("a", "cache", "x"), ("b", "cache", "y"), ("c", "web", "x"):
        node = (await world.run(member, name, {"tags": {"role": role, "zone": zone}})).node
    await node.wait_for(3)
    assert list(gossip.Ring(node, role="cache").members()) == node.alive(role="cache")
    assert names(gossip.Ring(node, role="cache", zone="y")) == ["b"]
    assert names(gossip.Ring(node, where={"zone": "x"}, role="cache")) == ["a"]
    with pytest.raises(gossip.ArgumentError, match="write shard='1'"):
        gossip.Ring(node, shard=1)
    with pytest.raises(gossip.ArgumentError, match="have no tags"):
        gossip.Ring(gossip.Memberlist("bare"), role="cache")


@gossip.sim.test(seeds=1)
async def test_a_ring_of_all_members_keeps_agents_and_warns_once(world, caplog):
    node = (await world.run(member, "web", {"tags": {"role": "web"}})).node
    ring = gossip.Ring(node)
    assert names(ring) == ["web"]
    for count, name in enumerate(["agent-1", "agent-2"], 2):
        await world.run(member, name, AGENT)
        await node.wait_for(count)
        assert name in {ring.owner(str(key)).name for key in range(50)}
    assert names(gossip.Ring(node, role="web")) == ["web"]
    assert len(names(gossip.Ring(node, where={}))) == 3
    assert len(names(gossip.Ring(node))) == 3  # a second ring does not repeat the warning
    (warning,) = caplog.messages
    assert "agent-1" in warning
    assert "where=" in warning


@pytest.mark.parametrize("settings", [{}, AGENT], ids=["programs", "agents"])
@gossip.sim.test(seeds=1)
async def test_a_ring_of_one_kind_does_not_warn(world, caplog, settings):
    _, host = [await world.run(member, name, settings) for name in "ab"]
    await host.node.wait_for(2)
    assert names(gossip.Ring(host.node)) == ["a", "b"]
    assert not caplog.messages
