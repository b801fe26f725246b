"""User events while joins run long, because a seed is dead or slow."""

import asyncio

import pytest

import gossip.sim

from .random_deploys import Deploy, play


@gossip.sim.test(seeds=1)
async def test_a_seed_beside_a_dead_one_gets_the_events_of_short_commands(world):
    deploy = Deploy(world, 1)
    deploy.seeds = ["n0", "off"]
    deploy.greets = False
    world.crash(await world.run(deploy.worker, "off", ["off"]))
    for number in range(4):
        await world.run(deploy.worker, f"n{number}", deploy.seeds)
    for number in range(15):
        world.start(deploy.command, f"command-{number}")
        await asyncio.sleep(3)
    assert deploy.latest["n0"].events == [b"%d" % number for number in range(15)]


@pytest.mark.slow
@pytest.mark.parametrize("kept", [101, 149])
def test_a_worker_that_meets_two_separate_pools_gets_no_old_events(kept):
    """Serf's format cannot keep out all old events: a third of all seeds have some. These two have
    them only if `skip_old_events` raises the minimum time in fewer cases."""
    counts = play(kept)
    assert (counts["old"], counts["twice"]) == (0, 0)
