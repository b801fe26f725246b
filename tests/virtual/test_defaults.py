"""How fast a `setdefault` of a shared key reaches the other members."""

import asyncio
from functools import partial

import pytest

import gossip.sim
from tests.virtual.programs import member, pool

HOUR = 3600


async def seconds_for_a_default(world, size, after_deletion):
    hosts = await pool(world, size, partial(member, state=True))
    await asyncio.sleep(30)
    deleter, writer, *_ = everywhere = [host.node.state.shared for host in hosts]
    deleter["limit"] = b"old"
    await asyncio.sleep(2)
    del (deleter if after_deletion else writer)["limit"]
    if after_deletion > HOUR:
        await asyncio.sleep(2)
        for host in hosts:
            world.stall(host, after_deletion - 120)  # nothing is computed meanwhile
    await asyncio.sleep(after_deletion)
    began = world.now
    assert writer.setdefault("limit", b"new") == b"new"
    await world.until(lambda: all(each.get("limit") == b"new" for each in everywhere), step=0.05)
    return world.now - began


@pytest.mark.parametrize("after_deletion", [0, 2])
@gossip.sim.test(seeds=3)
async def test_a_default_after_a_deletion_arrives_within_a_second(world, after_deletion):
    assert await seconds_for_a_default(world, 8, after_deletion) < 1


@pytest.mark.slow
@gossip.sim.test(seeds=3, within=30 * HOUR)
async def test_so_does_one_whose_stamp_is_too_old_for_a_push(world):
    assert await seconds_for_a_default(world, 8, 25 * HOUR) < 1
