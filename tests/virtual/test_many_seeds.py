"""A node whose seeds list the whole pool dials only a few of them by itself."""

import asyncio
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._runtime.join.joiner import Joiner
from gossip.agent.rejoin import rejoin_when_alone
from tests.virtual.programs import pool

SIZE = 16
SEEDS = [f"web-{number}" for number in range(SIZE)]


@pytest.fixture
def dialed(monkeypatch):
    """The addresses with which the node `new` has exchanged its member list."""
    addresses = []
    dial = gossip.Node._dial_seed

    async def record(node, address, name):
        is_itself = await dial(node, address, name)
        if node.name == "new":
            addresses.append(address)
        return is_itself

    monkeypatch.setattr(gossip.Node, "_dial_seed", record)
    return addresses


@gossip.sim.test(seeds=1)
async def test_a_start_skips_members_and_an_explicit_join_does_not(world, dialed):
    await pool(world, SIZE)
    dialed.clear()
    async with gossip.Node("new", seeds=SEEDS) as node:
        await asyncio.sleep(3)
        assert len(node.alive()) == SIZE + 1
        assert len(dialed) <= 10
        dialed.clear()
        await node.join(*SEEDS)
        assert len(dialed) == SIZE


@gossip.sim.test(seeds=1)
async def test_a_retry_skips_members(world, dialed):
    await pool(world, SIZE)
    dialed.clear()
    listed = []

    async def seeds():
        return listed

    async with gossip.Node("new", seeds=[seeds]) as node:
        listed += SEEDS
        await asyncio.sleep(8)
        assert len(node.alive()) == SIZE + 1
        assert len(dialed) <= 10


@gossip.sim.test(seeds=1)
async def test_the_rejoin_of_an_agent_skips_members(world, dialed, monkeypatch):
    await pool(world, SIZE)
    async with gossip.Node("new", seeds=SEEDS) as node:
        await asyncio.sleep(1)
        dialed.clear()
        monkeypatch.setattr(node, "alive", lambda: [node.local_member])
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(rejoin_when_alone(node), 8)
        assert 0 < len(dialed) <= 10


@pytest.mark.parametrize("port", [7946, 7950], ids=["first port", "taken over"])
@gossip.sim.test(seeds=1)
async def test_a_separate_pool_at_the_end_of_400_seeds_is_dialed(world, port):
    hosts = [f"10.0.{number // 200}.{number % 200 + 1}" for number in range(400)]
    members = {gossip.Address(host, port) for host in hosts[:-1]}
    dialed = []

    async def dial(address, _):
        dialed.append(address.host)
        await asyncio.sleep(0.01)
        return False

    joiner = Joiner("me", 7946, frozenset(), False, dial, range(7946, 7978))
    report = await joiner.attempt(hosts, None, pool=SimpleNamespace(up_at=members.__contains__))
    assert hosts[-1] in dialed
    assert len(dialed) <= 10
    assert not report.failed


async def hosts_dialed(monkeypatch, names, members, reached=bool):
    """Joins through `names`, of which each takes longer to resolve than the one before."""
    dialed = []

    async def resolve(seed):
        await asyncio.sleep([*names].index(seed.host))
        return [gossip.Address(host, 7946) for host in names[seed.host]]

    async def dial(address, _):
        dialed.append(address.host)
        await asyncio.sleep(0.01)
        return False

    monkeypatch.setattr("gossip._runtime.join.joiner.resolve", resolve)
    joiner = Joiner("me", 7946, frozenset(), False, dial)
    await joiner.attempt(
        [*names], None, reached, SimpleNamespace(up_at=lambda it: it.host in members)
    )
    return dialed


IPV4 = [f"10.0.0.{number}" for number in range(1, 41)]
IPV6 = [f"fd00::{number}" for number in range(1, 41)]


@pytest.mark.parametrize("used", [IPV4, IPV6], ids=["ipv4", "ipv6"])
@gossip.sim.test(seeds=1)
async def test_the_unused_family_of_a_dual_stack_name_is_skipped(world, monkeypatch, used):
    dialed = await hosts_dialed(monkeypatch, {"web": IPV6 + IPV4}, used[:-1])
    assert dialed[8:] == used[-1:]


@gossip.sim.test(seeds=1)
async def test_both_ip_families_are_dialed_if_their_address_counts_differ(world, monkeypatch):
    dialed = await hosts_dialed(monkeypatch, {"web": IPV4 + IPV6[:2]}, IPV4)
    assert dialed[8:] == IPV6[:2]


@gossip.sim.test(seeds=1)
async def test_a_few_seeds_are_all_dialed_although_one_resolves_late(world, monkeypatch):
    names = {"here": IPV4[:1], "there": IPV4[1:2]}
    assert await hosts_dialed(monkeypatch, names, IPV4) == IPV4[:2]
