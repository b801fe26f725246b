"""In a large pool, a node that stops notifies a sample of the members, which gossip the leave."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._io import limits
from gossip._runtime.join.direct_leave import Leave
from tests.virtual.programs import member, pool

SIZE = 20


@pytest.fixture
def low_limit(monkeypatch):
    """Makes a pool of `SIZE` a large one."""
    monkeypatch.setattr(limits, "DIRECT_LEAVE_MAX", 10)


async def seconds_to_stop(world, host):
    began = world.now
    await world.stop(host)
    return world.now - began


async def calm_pool(world, size=SIZE, program=member):
    """A pool that has no more joins to gossip."""
    hosts = await pool(world, size, program)
    await asyncio.sleep(10)
    return hosts


async def assert_all_saw_leaves(hosts, count):
    await asyncio.sleep(20)
    for host in hosts:
        events = host.node.stats().events
        assert (events.get("member_left"), events.get("member_failed")) == (count, None)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_stop_among_80_takes_under_half_a_second_although_packets_are_lost(world):
    hosts = await calm_pool(world, 80)
    world.network(loss=0.05)
    for _ in range(5):
        assert await seconds_to_stop(world, hosts.pop()) < 0.5
        await asyncio.sleep(2)
    await assert_all_saw_leaves(hosts, 5)


@gossip.sim.test(seeds=1)
async def test_all_members_know_of_the_leave_although_only_a_sample_is_dialed(
    world, low_limit, monkeypatch
):
    *others, leaver = await calm_pool(world)
    leaves, quickly = [], Leave.quickly
    monkeypatch.setattr(Leave, "quickly", lambda leave: leaves.append(leave) or quickly(leave))
    assert await seconds_to_stop(world, leaver) < 0.5
    assert len(leaves[0]._dials) == limits.DIRECT_LEAVE_SAMPLE
    assert {host.node.member(f"web-{SIZE - 1}").status for host in others} == {"left"}


@pytest.mark.parametrize("survivors", [2, 12])
@gossip.sim.test(seeds=1)
async def test_nobody_sees_a_failure_when_many_stop_at_once(world, low_limit, survivors):
    hosts = await calm_pool(world)
    await asyncio.gather(*map(world.stop, hosts[survivors:]))
    await assert_all_saw_leaves(hosts[:survivors], SIZE - survivors)


@gossip.sim.test(seeds=1)
async def test_members_that_hang_do_not_delay_the_stop(world, low_limit):
    *others, leaver = await calm_pool(world)
    for host in others[: limits.DIRECT_LEAVE_SAMPLE - limits.DIRECT_LEAVE_CONFIRMATIONS]:
        world.stall(host, 3)
    assert await seconds_to_stop(world, leaver) < 0.5


@gossip.sim.test(seeds=1)
async def test_a_leave_that_too_few_confirm_takes_its_time_to_spread(world, low_limit):
    *others, leaver = await calm_pool(world)
    world.block([leaver], others[limits.DIRECT_LEAVE_CONFIRMATIONS - 1 :])
    assert await seconds_to_stop(world, leaver) > 1


@gossip.sim.test(seeds=1)
async def test_a_pool_without_early_gossip_keeps_the_leave_of_serf(world, low_limit):
    *_, leaver = await calm_pool(world, program=lambda name: member(name, early_gossip=False))
    assert await seconds_to_stop(world, leaver) > 1


@gossip.sim.test(seeds=1)
async def test_one_member_without_the_direct_leave_is_enough_to_keep_that_of_serf(
    world, low_limit, monkeypatch
):
    *_, leaver = await calm_pool(world)
    monkeypatch.setattr(Leave, "_supports_direct_leave", lambda _, other: other.name != "web-3")
    assert await seconds_to_stop(world, leaver) > 1


@gossip.sim.test(seeds=1)
async def test_a_node_with_user_events_still_to_send_keeps_the_leave_of_serf(world, low_limit):
    hosts = await calm_pool(world)
    async with gossip.Node("script", seeds=["web-0"]) as node:
        await asyncio.sleep(5)
        for number in range(50):
            node.send_event(f"e{number}", bytes(400))
        began = world.now
    assert world.now - began > 1
    assert {host.node.stats().events["user_event"] for host in hosts} == {50}


@gossip.sim.test(seeds=1)
async def test_a_new_shared_record_outlives_the_quick_leave_of_its_writer(world, low_limit):
    *others, writer = await calm_pool(world, program=lambda name: member(name, state=True))
    writer.node.state.shared["new"] = b"1"
    assert await seconds_to_stop(world, writer) < 0.5
    await world.until(lambda: all("new" in each.node.state.shared for each in others), within=5)
