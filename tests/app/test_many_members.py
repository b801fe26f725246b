"""An app with many members. The stage `long_members` of `ci/run weekly` runs it with 250."""

import asyncio
import os

import pytest

import gossip.sim
from tests.app.site import Site, block_loop, never_at

SIZE = int(os.environ.get("GOSSIP_TEST_MEMBERS", "10"))


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_large_app_grows_and_replaces_a_member_beside_a_blocked_one(world):
    site = Site(world, "function", calls=0)
    world.network(delay=(0.0005, 0.002))
    caller, sick, *_ = await site.start(SIZE // 5)
    for _ in range(4):
        await site.pool.add(SIZE // 5)
        await site.check_progress(caller)
    await asyncio.sleep(1)

    block_loop(world, sick.host, 5)
    before = [*site.pool.workers]
    old = max(
        sorted({*before} - {caller.name, sick.name}), key=lambda n: len(site.pool.workers[n].rooms)
    )
    new, stop = await site.replace(site.pool.workers[old])
    await site.check_progress(new, never_at(sick, [before, {*before, new.name} - {old}]))
    await stop
    await site.check_progress(caller)
    assert len(site.pool.workers) == SIZE
    assert not site.lost
    site.check_safety()
