"""User events while joins run long, because a seed is dead or slow."""

import asyncio

import pytest

import gossip.sim

from .programs import member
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


@pytest.mark.parametrize(
    ("workers", "delay"), [(3, 0.001), pytest.param(24, 0.05, marks=pytest.mark.slow)]
)
@gossip.sim.test(seeds=1)
async def test_workers_that_still_dial_a_dead_seed_get_the_event_of_a_command(
    world, workers, delay
):
    """The command leaves before its next round of gossip."""
    seeds, received, expected = ["first", "off"], [], []

    async def listen(name):
        node = gossip.Node(name, seeds=seeds)
        events = node.events(gossip.UserEvent, snapshot=False)
        async with node:
            async for event in events:
                received.append((name, event.name))

    async def command(name):
        async with gossip.Node(name, seeds=seeds) as node:
            expected.extend((each.name, name) for each in node.alive() if each.name != name)
            node.send_event(name)

    world.network(delay=(delay / 10, delay))
    world.crash(await world.run(member, "off"))
    await world.run(listen, "first")
    await asyncio.gather(*(world.run(listen, f"new-{n}") for n in range(workers)))
    await asyncio.sleep(2)
    for number in range(5):
        world.start(command, f"refresh-{number}")
        await asyncio.sleep(1)
    await asyncio.sleep(5)
    expected = [each for each in expected if not each[0].startswith("refresh")]
    assert len(expected) == 5 * (workers + 1)
    assert sorted(received) == sorted(expected)
