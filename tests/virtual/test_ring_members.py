"""Which members a ring has: those with its tags, or else all except agents."""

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
async def test_agents_own_no_keys_unless_the_ring_selects_them(world):
    node = (await world.run(member, "web", {})).node
    ring = gossip.Ring(node)
    assert names(ring) == ["web"]
    for name in "agent-1", "agent-2":
        await world.run(member, name, AGENT | {"tags": {"role": name}})
    await node.wait_for(3)
    assert {ring.owner(str(key)).name for key in range(50)} == {"web"}
    assert names(gossip.Ring(node)) == ["web"]
    assert names(gossip.Ring(node, role="agent-1")) == ["agent-1"]
    assert names(gossip.Ring(node, where=lambda member: True)) == ["agent-1", "agent-2", "web"]


@pytest.mark.parametrize("settings", [{}, AGENT], ids=["programs", "agents"])
@gossip.sim.test(seeds=1)
async def test_a_ring_of_one_kind_has_all_members(world, settings):
    _, host = [await world.run(member, name, settings) for name in "ab"]
    await host.node.wait_for(2)
    assert names(gossip.Ring(host.node)) == ["a", "b"]
