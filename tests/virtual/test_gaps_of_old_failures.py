"""Long after a silent failure, a clean start is no gap, but the end of a partition still is."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._runtime.remote import report_request
from gossip._topics.limits import RECENT_FAILURE_SECONDS
from tests.virtual.idle_hours import HOUR, idle_for

from .topic_pool import pool

pytestmark = pytest.mark.usefixtures("both_event_paths")
idle_or_active = pytest.mark.parametrize("topics", [None, True], ids=["idle", "active"])


async def member(name, topics, seconds=HOUR):
    async with gossip.Node(name, seeds=["near"], topics=topics):
        await asyncio.sleep(seconds)


async def until_the_failure_is_old():
    await asyncio.sleep(60)
    await idle_for(2 * RECENT_FAILURE_SECONDS)


async def lose_a_message(world, end, **settings):
    """A member publishes late in a partition, and ends. Returns the listener, and its log."""
    (near, far), (log, _) = await pool(world, "near", "far", **settings)
    world.partition([far], [near])
    await until_the_failure_is_old()
    far.node.topic("news").publish(b"lost")
    end(far)
    log.gaps = 0
    return near, log


@idle_or_active
@pytest.mark.parametrize("end", ["kill", "crash"])
@gossip.sim.test(seeds=1)
async def test_a_clean_start_is_no_gap(world, end, topics):
    (*_, hung), (log, *_) = await pool(world, "near", "other", "hung")
    world.stall(hung, 100)
    await asyncio.sleep(30)
    getattr(world, end)(hung)
    await until_the_failure_is_old()
    log.gaps = 0
    for seconds in 0, HOUR:
        await world.run(member, f"new-{seconds}", topics, seconds)
        await asyncio.sleep(15)
    assert log.gaps == 0


@idle_or_active
@gossip.sim.test(seeds=1)
async def test_a_successor_that_started_beyond_the_partition_is_a_gap(world, topics):
    near, log = await lose_a_message(world, world.crash)
    await world.run(member, "successor", topics)
    world.heal()
    await world.until(lambda: near.node.member("successor"))
    await world.until(lambda: log.gaps, within=3)


@idle_or_active
@gossip.sim.test(seeds=1)
async def test_a_join_is_a_gap_if_the_failed_members_machine_is_reachable_again(world, topics):
    _, log = await lose_a_message(world, world.kill)
    world.heal()
    for name in "successor", "another":
        await world.run(member, name, topics)
        await asyncio.sleep(3)
        assert log.gaps == 1


@gossip.sim.test(seeds=1)
async def test_an_idle_member_that_does_not_say_its_uptime_is_a_gap(world, monkeypatch):
    whole_report = report_request.encode_response([], {})
    monkeypatch.setattr(report_request, "encode_uptime", lambda _: whole_report)
    _, log = await lose_a_message(world, world.crash)
    world.heal()
    await world.run(member, "older", None)
    await world.until(lambda: log.gaps, within=1)


@gossip.sim.test(seeds=1)
async def test_without_any_sign_the_gap_comes_when_the_member_is_reaped(world):
    _, log = await lose_a_message(world, world.crash, reconnect_timeout=HOUR)
    world.heal()
    await idle_for(HOUR)
    assert log.gaps == 1


@idle_or_active
@gossip.sim.test(seeds=1)
async def test_a_join_is_a_gap_after_a_worker_that_hung_for_long_was_killed(world, topics):
    """Its port accepts connections while it hangs, and it can publish until it is killed."""
    (_, hung), (log, _) = await pool(world, "near", "hung")
    world.stall(hung, HOUR)
    await until_the_failure_is_old()
    world.kill(hung)
    await asyncio.sleep(1)
    log.gaps = 0
    for name in "successor", "another":
        await world.run(member, name, topics)
        await asyncio.sleep(3)
        assert log.gaps == 1


@gossip.sim.test(seeds=1)
async def test_a_clean_start_is_no_gap_if_another_member_has_the_failed_members_address(world):
    _, (log,) = await pool(world, "near")
    names = iter(["lost", "successor"])

    async def next_member(_):
        await member(next(names), True)

    host = await world.run(next_member, "machine")
    world.crash(host)
    await asyncio.sleep(60)
    await world.restart(host)
    await until_the_failure_is_old()
    log.gaps = 0
    await world.run(member, "new", True)
    await asyncio.sleep(15)
    assert log.gaps == 0
