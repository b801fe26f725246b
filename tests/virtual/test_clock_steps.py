"""A step of a machine's clock by less than a day: which nodes follow it, and which report it."""

import asyncio
import os
import time
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._admin.pool_problems import pool_problems
from gossip._admin.workers import Worker, app_problems
from gossip._runtime.remote.report_request import decode_response, encode_request
from tests.app.pool import on

HOUR = 3600


async def member(name):
    async with gossip.Node(name, seeds=["n0"], state=True):
        await asyncio.Event().wait()


async def pool_with(world, clocks):
    hosts = []
    for clock in clocks:
        hosts.append(world.start(member, f"n{len(world.hosts)}"))
        hosts[-1].clock = clock
    await asyncio.sleep(10)
    return hosts


def errors(hosts):
    """By how many seconds each node dates its records ahead."""
    offsets = (each.node._serf._clock_step._followed_offset for each in hosts)
    return [round(each + time.monotonic() - time.time()) for each in offsets]


def reports(host):
    return [each.text for each in host.node._serf.clock_problems()]


@pytest.mark.parametrize("error", [-3, -300, 2 * HOUR, 18 * HOUR])
@gossip.sim.test(seeds=1)
async def test_after_a_correction_the_later_write_wins(world, error):
    right, corrected = await pool_with(world, [0, error])
    corrected.clock = 0
    await asyncio.sleep(5)
    world.partition([right], [corrected])
    one, other = right.node.state.shared, corrected.node.state.shared
    one["x"] = other["y"] = b"earlier"
    await asyncio.sleep(1)
    other["x"] = one["y"] = b"later"
    world.heal()
    await world.until(lambda: [*one.values(), *other.values()] == [b"later"] * 4, within=60)


STEPS = {
    "most workers are on the corrected machine": ([0] + [300] * 11, [0] * 12, [0] * 12),
    "each machine had another error": ([100, 200, -300], [0, 0, 0], [0, 0, 0]),
    "away from the pool": ([0, 0, 0], [0, 0, 300], [0, 0, 0]),
    "most workers step away": ([0] * 12, [0] + [-300] * 11, [0] * 12),
    "towards one wrong member": ([0, 0, 300, 0], [0, 0, 300, 300], [0, 0, 300, 0]),
    "beyond the pool": ([0, -100], [0, 300], [0, -100]),
    "alone": ([0], [300], [0]),
}


@pytest.mark.parametrize(("before", "after", "expected"), STEPS.values(), ids=STEPS)
@gossip.sim.test(seeds=1)
async def test_a_step_is_followed_if_it_leads_to_the_pool_and_reported_if_not(
    world, before, after, expected
):
    hosts = await pool_with(world, before)
    for host, clock in zip(hosts, after, strict=True):
        host.clock = clock
    await asyncio.sleep(30)
    assert errors(hosts) == expected
    assert not any(map(reports, hosts))
    await asyncio.sleep(35)
    for host, error in zip(hosts, expected, strict=True):
        assert len(reports(host)) == (host.clock != error)


@gossip.sim.test(seeds=1)
async def test_a_step_of_the_whole_pool_reaches_doctor_but_fails_no_health_check(world):
    async def examine(node):
        report = decode_response(node._serf._report(encode_request(None)))
        return [
            *await pool_problems(node),
            *await app_problems([Worker(node.member(node.name), report)]),
        ]

    hosts = await pool_with(world, [0, 0])
    for host in hosts:
        host.clock = 8
    await asyncio.sleep(65)
    assert not any(each.node.problems() for each in hosts)
    as_agent, as_worker = await on(SimpleNamespace(host=hosts[0]), examine(hosts[0].node))
    assert as_agent.code == as_worker.code == "clock"


@gossip.sim.test(seeds=1)
async def test_after_a_suspend_of_the_whole_pool_the_first_new_member_ends_the_report(world):
    hosts = await pool_with(world, [-HOUR] * 3)
    for host in hosts:
        host.clock = 0
    await asyncio.sleep(65)
    assert "3600 s behind its machine's clock" in reports(hosts[0])[0]
    hosts += await pool_with(world, [0])
    await world.until(lambda: errors(hosts) == [0] * 4, within=90)
    assert not any(map(reports, hosts))


@gossip.sim.test(seeds=1)
async def test_a_step_in_a_partition_is_followed_after_the_partition(world):
    *others, late = await pool_with(world, [0, 0, -300])
    world.partition(others, [late])
    late.clock = 0
    await asyncio.sleep(60)
    assert errors([late]) == [-300]
    world.heal()
    await world.until(lambda: errors([late]) == [0], within=90)


@gossip.sim.test(seeds=1)
async def test_a_write_after_a_step_back_replaces_the_nodes_earlier_write(world):
    reader, writer = await pool_with(world, [0, HOUR])
    ours, theirs = writer.node.state, reader.node.state
    ours["k"] = ours.shared["k"] = b"before"
    writer.clock = 0
    await world.until(lambda: errors([writer]) == [0], within=5)
    ours["k"] = ours.shared["k"] = b"after"
    await asyncio.sleep(5)
    assert (theirs.of(writer.name)["k"], theirs.shared["k"]) == (b"after", b"after")


@pytest.mark.parametrize("trouble", [None, "pause", "step ahead", "step back"])
@gossip.sim.test(seeds=1)
async def test_a_node_discards_its_unused_nonces_after_a_pause_or_a_step(
    world, trouble, monkeypatch
):
    async def encrypted(name):
        async with gossip.Node(name, seeds=["a"], key=bytes(range(32))):
            await asyncio.Event().wait()

    def draw(size):
        draws.append(size)
        return os.urandom(size)

    draws = []
    host, _ = [await world.run(encrypted, name) for name in "ab"]
    monkeypatch.setattr("gossip._virtual.driver.os", SimpleNamespace(urandom=draw))
    if trouble == "pause":
        world.stall(host, 2)
    elif trouble:
        host.clock = 2 if trouble == "step ahead" else -2
    await asyncio.sleep(6)
    assert len(draws) == (1 if trouble else 0)
