"""Intentions at every member while a restore replaces them, on a network that loses packets."""

import asyncio
from types import SimpleNamespace

import gossip
import gossip.sim
from gossip.catalog import Intentions
from gossip.catalog.rulebooks import Records
from gossip.servers.http.restore import Restore
from tests.http.snapshots import rule, snapshot

SOURCES = [f"service-{number}" for number in range(150)]


async def member(name, allowed):
    async with gossip.Node(name, seeds=["node-0"], state=True) as node:
        intentions = Intentions(node)
        async for _ in node.state.shared.watch("intention/"):
            if allowed.is_recording and not all(
                intentions.decisive(s, "db") for s in SOURCES[::10]
            ):
                allowed.at.add(name)


@gossip.sim.test(seeds=5)
async def test_lost_packets_make_no_member_allow_what_both_sets_of_rules_deny(world):
    allowed = SimpleNamespace(is_recording=False, at=set())
    hosts = [world.start(member, f"node-{number}", allowed) for number in range(3)]
    await asyncio.sleep(3)
    node = hosts[0].node
    Intentions(node).set("*", "db", allowed=False)
    await asyncio.sleep(3)
    allowed.is_recording = True
    world.network(loss=0.3)
    pool = SimpleNamespace(
        here=node.name,
        group=None,
        shared=node.state.shared,
        services=SimpleNamespace(node=node),
        calls=SimpleNamespace(book=Records(node)),
    )
    restore = Restore(pool, snapshot(*(rule(source, "db", "deny") for source in SOURCES)))
    await restore.check()
    await restore.write()
    await world.until(lambda: not any(Intentions(h.node).get("*", "db") for h in hosts), within=60)
    await asyncio.sleep(1)
    assert not allowed.at
