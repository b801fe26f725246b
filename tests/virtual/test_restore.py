"""A restore in a pool that loses packets, or whose clocks differ."""

import asyncio
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._serf import checksum_query
from gossip._serf.query_arguments import QueryParams
from gossip.catalog import Intention, Intentions
from gossip.catalog.intention_store import RecordStore
from gossip.servers.http.endpoints import config_entries
from gossip.servers.http.params import HTTPError
from gossip.servers.http.restore import Restore
from tests.support.snapshots import rule, snapshot

SOURCES = [f"service-{number}" for number in range(150)]


async def member(name, allowed):
    async with gossip.Node(name, seeds=["node-0"], state=True) as node:
        intentions = Intentions(node)
        async for _ in node.state.shared.watch("intention/"):
            if allowed.is_recording and not all(
                intentions.decisive(s, "db") for s in SOURCES[::10]
            ):
                allowed.at.add(name)


def pool_of(node):
    return SimpleNamespace(
        node_name=node.name,
        group=None,
        shared=node.state.shared,
        services=SimpleNamespace(node=node),
        calls=SimpleNamespace(store=RecordStore(node)),
    )


async def by_restore(node):
    restore = Restore(pool_of(node), snapshot(*(rule(source, "db", "deny") for source in SOURCES)))
    await restore.check()
    await restore.write()


async def put_entry(node, intentions):
    pool = pool_of(node)
    pool.admin = SimpleNamespace(require_joined=lambda: None)
    pool.calls.intentions = Intentions(node)
    await config_entries._replace(pool, SimpleNamespace(query={}), "db", intentions)


async def by_repeated_config_entry(node):
    denied = [Intention(source, "db", allowed=False) for source in SOURCES]
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(put_entry(node, denied), 1e-6)
    await put_entry(node, denied)


@pytest.mark.slow
@pytest.mark.parametrize("replace", [by_restore, by_repeated_config_entry])
@gossip.sim.test(seeds=5)
async def test_lost_packets_make_no_member_allow_what_both_sets_of_rules_deny(world, replace):
    allowed = SimpleNamespace(is_recording=False, at=set())
    hosts = [world.start(member, f"node-{number}", allowed) for number in range(3)]
    await asyncio.sleep(3)
    node = hosts[0].node
    Intentions(node).set("*", "db", allowed=False)
    await asyncio.sleep(3)
    allowed.is_recording = True
    world.network(loss=0.3)
    await replace(node)
    await world.until(lambda: not any(Intentions(h.node).get("*", "db") for h in hosts), within=60)
    await asyncio.sleep(1)
    assert not allowed.at


@gossip.sim.test(seeds=1)
async def test_a_config_entry_that_waits_does_not_undo_a_later_one(world):
    idle = SimpleNamespace(is_recording=False)
    hosts = [world.start(member, f"node-{number}", idle) for number in range(2)]
    await asyncio.sleep(3)
    node, others = hosts[0].node, Intention("*", "db", allowed=False)
    first = asyncio.create_task(put_entry(node, [others, Intention("web", "db", allowed=True)]))
    await asyncio.sleep(0)
    await put_entry(node, [others, Intention("web", "db", allowed=False)])
    with pytest.raises(HTTPError, match="another write"):
        await first
    assert not Intentions(node).get("web", "db").allowed


@gossip.sim.test(seeds=1)
async def test_a_wrong_clock_is_refused_before_the_first_write(world):
    idle = SimpleNamespace(is_recording=False)
    hosts = [world.start(member, f"node-{number}", idle) for number in range(3)]
    hosts[2].clock = 3 * 86400
    await asyncio.sleep(3)
    with pytest.raises(gossip.ClockError):
        await Restore(pool_of(hosts[2].node), snapshot()).check()


@gossip.sim.test(seeds=1)
async def test_a_member_computes_the_checksum_of_intentions_and_of_nothing_else(world):
    idle = SimpleNamespace(is_recording=False)
    hosts = [world.start(member, f"node-{number}", idle) for number in range(2)]
    await asyncio.sleep(3)
    for prefix in b"intention/", b"", b"kv/":  # the keys could hold its loop for a second
        query = hosts[0].node._serf.send_query(
            QueryParams(checksum_query.QUERY, prefix, nodes=["node-1"])
        )
        assert bool(await query.responses()) == (prefix == b"intention/")
