"""A denial that is set again wins over an earlier `allow`. No other equal value is written."""

import asyncio
from itertools import cycle
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip.catalog import Intention, Intentions
from gossip.catalog.intention_store import INTENTION, OVERRIDE, RecordStore, SignedList
from gossip.catalog.intentions import records_of, replacement_steps
from gossip.servers.http.endpoints import config_entries


def signed_list(node):
    return SignedList(node, lambda: [bytes(32)], "dc1")


async def by_set(node, store, allowed):
    Intentions(node, book=store).set("web", "db", allowed=allowed)


async def by_config_entry(node, store, allowed):
    context = SimpleNamespace(
        admin=SimpleNamespace(require_joined=lambda: None),
        services=SimpleNamespace(node=node),
        calls=SimpleNamespace(store=store, intentions=Intentions(node, book=store)),
    )
    entry = [Intention("web", "db", allowed)]
    await config_entries._replace(context, SimpleNamespace(query={}), "db", entry)


writers = pytest.mark.parametrize(
    ("write", "store_of"),
    [(by_set, RecordStore), (by_config_entry, RecordStore), (by_config_entry, signed_list)],
)


async def member(name):
    async with gossip.Node(name, seeds=["a"], state=True):
        await asyncio.Event().wait()


async def pool_with_rule(world, store_of=RecordStore, allowed=False):
    hosts = [await world.run(member, name) for name in "ab"]
    await by_set(hosts[0].node, store_of(hosts[0].node), allowed)
    await asyncio.sleep(4)
    return hosts


@writers
@pytest.mark.parametrize("repeats_allow", [False, True])
@gossip.sim.test(seeds=1)
async def test_only_a_repeated_denial_undoes_a_change(world, write, store_of, repeats_allow):
    a, b = await pool_with_rule(world, store_of, repeats_allow)
    world.partition([a], [b])
    await by_set(a.node, store_of(a.node), not repeats_allow)
    await asyncio.sleep(1)
    began = world.now
    await write(b.node, store_of(b.node), repeats_allow)
    assert world.now - began < 0.1  # although `a` is alive, and confirms nothing
    world.heal()
    await asyncio.sleep(60)
    for host in a, b:
        assert not Intentions(host.node, book=store_of(host.node)).allows("web", "db")


@writers
@pytest.mark.parametrize("clock_step", [0, 30])
@gossip.sim.test(seeds=1)
async def test_watchers_that_repeat_a_denial_come_to_rest(world, write, store_of, clock_step):
    writes = []
    begin = asyncio.Event()

    async def enforce(name):
        async with gossip.Node(name, seeds=["a"], state=True) as node:
            await begin.wait()
            prefix = INTENTION if store_of is RecordStore else "signed-"
            async for _ in node.state.shared.watch(prefix):
                writes.append(name)
                assert len(writes) < 10
                await asyncio.sleep(0.1)
                await write(node, store_of(node), False)

    await pool_with_rule(world, store_of)
    hosts = [await world.run(enforce, name) for name in "cd"]
    hosts[0].clock = clock_step
    begin.set()
    await asyncio.sleep(30)
    assert len(writes) > 2


@gossip.sim.test(seeds=1)
async def test_a_young_denial_is_not_written_again(world):
    node = (await world.run(member, "a")).node
    indexes = []
    for _ in range(4):
        await by_set(node, None, False)
        indexes.append(node.state.shared.index_of(INTENTION))
        await asyncio.sleep(2.5)
    assert indexes[0] == indexes[1] < indexes[2] == indexes[3]


@gossip.sim.test(seeds=1)
async def test_restores_and_files_find_nothing_to_change_in_a_renewed_denial(world):
    a, _ = await pool_with_rule(world)
    store = RecordStore(a.node)
    records = records_of([Intention("web", "db", False)])
    assert store.read() == records
    store.write(records)
    await asyncio.sleep(4)
    index = a.node.state.shared.index_of(INTENTION)
    for each in store, RecordStore(a.node):
        assert replacement_steps(each.read(), records) == ({}, {})
        each.bootstrap(records)
        each.repair()
    assert a.node.state.shared.index_of(INTENTION) == index


@gossip.sim.test(seeds=1)
async def test_an_unchanged_config_entry_succeeds_with_a_warning_if_there_is_no_room(world, caplog):
    class FullStore(RecordStore):
        def write(self, changes):
            raise gossip.NoRoomError("no room")

    a, _ = await pool_with_rule(world)
    await by_config_entry(a.node, FullStore(a.node), False)
    assert "not written again: no room" in caplog.text


@gossip.sim.test(seeds=1)
async def test_steady_renewals_do_not_delay_a_change_that_allows_more_calls(world):
    async def enforce(name):
        async with gossip.Node(name, seeds=["a"], state=True) as node:
            for number in cycle(range(200)):
                Intentions(node).set(f"web-{number}", "vault", allowed=False)
                await asyncio.sleep(0.02)

    world.network(delay=(0.03, 0.03))
    a, _ = await pool_with_rule(world)
    await world.run(enforce, "c")
    await asyncio.sleep(10)
    began = world.now
    await by_config_entry(a.node, RecordStore(a.node), True)
    assert world.now - began < 0.2


@gossip.sim.test(seeds=1)
async def test_a_renewal_keeps_the_bytes_that_other_agents_compare(world):
    a, b = await pool_with_rule(world)
    [before] = b.node.state.shared.find(INTENTION)
    await by_set(a.node, None, False)
    await asyncio.sleep(1)
    [after] = b.node.state.shared.find(INTENTION)
    assert after.index > before.index
    assert after.value == before.value


@gossip.sim.test(seeds=1)
async def test_a_renewal_also_wins_in_the_record_that_overrides_a_configuration_file(world):
    a, b = await pool_with_rule(world)
    RecordStore(a.node).bootstrap(records_of([Intention("web", "db", True)]))
    await asyncio.sleep(1)
    world.partition([a], [b])
    await by_set(a.node, None, True)
    await asyncio.sleep(1)
    await by_set(b.node, None, False)
    world.heal()
    await asyncio.sleep(60)
    assert b"deny" in a.node.state.shared[f"{OVERRIDE}{INTENTION}web/db"]


@pytest.mark.parametrize(
    ("prefix", "is_change"), [(INTENTION, True), (OVERRIDE + INTENTION, True), ("firewall/", False)]
)
@gossip.sim.test(seeds=1)
async def test_only_an_intention_changes_by_an_equal_write_of_a_member(world, prefix, is_change):
    records = [host.node.state.shared for host in await pool_with_rule(world)]
    for shared in records:
        shared[f"{prefix}a/b"] = b'{"Action": "deny"}'
    before = [shared.index_of(prefix) for shared in records]
    await asyncio.sleep(5)
    assert ([shared.index_of(prefix) for shared in records] != before) is is_change
