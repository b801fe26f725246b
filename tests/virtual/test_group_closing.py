"""A closing group passes its locks on when their holders have stopped, or after a second."""

import asyncio
from contextlib import suppress

import pytest

import gossip
import gossip.sim
from gossip.consensus import LeadLost, blocking
from tests.virtual.group_members import voter_and_client


async def start_holder(group, clean_up):
    async def hold():
        with suppress(LeadLost):
            async with group.lead("job"):
                holds.set()
                try:
                    await asyncio.Future()
                finally:
                    await asyncio.sleep(clean_up)

    holds = asyncio.Event()
    holder = asyncio.create_task(hold())
    await holds.wait()
    return holder


async def seconds_until_free(world, group):
    began = world.now
    async with group.lead("job"):
        return pytest.approx(world.now - began, abs=0.1)


@pytest.mark.parametrize(("clean_up", "expected"), [(0, 0), (0.6, 0.6), (4, 1)])
@gossip.sim.test(seeds=1)
async def test_the_next_holder_waits_up_to_a_second_for_a_clean_up(world, clean_up, expected):
    async with voter_and_client() as (other, group):
        closing = asyncio.gather(await start_holder(group, clean_up), group.close())
        assert await seconds_until_free(world, other) == expected
        await closing


@pytest.mark.parametrize(("step", "expected"), [(0.6, 0.6), (4, 1)])
@gossip.sim.test(seeds=1)
async def test_the_next_holder_waits_up_to_a_second_for_a_blocking_lead(world, step, expected):
    async def finish_step():
        await asyncio.sleep(step)
        with pytest.raises(LeadLost):
            await lead._release()

    async with voter_and_client() as (other, group):
        lead = blocking.Lead(None, group.lead("job"))
        await lead._acquire()
        closing = asyncio.gather(finish_step(), group.close())
        assert await seconds_until_free(world, other) == expected
        await closing


@gossip.sim.test(seeds=1)
async def test_the_holder_of_an_earlier_session_gets_the_rest_of_its_second(world):
    async with voter_and_client() as (other, group):
        holder = await start_holder(group, 4)
        group._on_engine_died()
        async with group.lead("another job"):
            await asyncio.sleep(0.4)
        closing = asyncio.gather(holder, group.close())
        assert await seconds_until_free(world, other) == 0.6
        await closing


@gossip.sim.test(seeds=1)
async def test_a_new_lead_fails_but_only_after_the_engine_has_stopped(world):
    async with voter_and_client() as (other, group):
        closing = asyncio.gather(await start_holder(group, 4), group.close())
        await asyncio.sleep(0.3)
        with pytest.raises(gossip.ClosedError, match="the group is closed"):
            await group.once("invoice", list)
        assert await seconds_until_free(world, other) == 0
        assert await other.once("invoice", list)
        await closing


@gossip.sim.test(seeds=1)
async def test_a_cancelled_close_still_stops_the_engine(world):
    async with voter_and_client() as (other, group):
        holder = await start_holder(group, 4)
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(group.close(), 0.5)
        assert await seconds_until_free(world, other) == 0
        await holder


@pytest.mark.parametrize("steps", range(1, 8))
@gossip.sim.test(seeds=1)
async def test_a_close_that_is_cancelled_at_any_step_stops_the_engine(world, steps):
    async with voter_and_client() as (_, group):
        await group.map.set("key", b"")
        closing = asyncio.create_task(group.close())
        for _ in range(steps):
            await asyncio.sleep(0)
        closing.cancel()
        await asyncio.wait([closing])
        assert group._tag not in group._node.local_member.tags
        with pytest.raises(gossip.ClosedError):
            await group.map.get("key")
