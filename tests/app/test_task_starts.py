"""The tasks of a worker that starts while its seeds fail, or while another worker is killed."""

import asyncio
import random
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from tests.app.fleet import Fleet
from tests.app.pool import story_test

story = gossip.sim.test(seeds=1)


async def start(fleet, name="new", app_delay=0, **settings):
    """Unlike the workers of a `Pool`, this one runs its app without waiting for a second member."""
    worker = SimpleNamespace(name=name)

    async def program(name):
        app = gossip.App("test")
        fleet.declare(app, worker)
        async with gossip.Node(name, **settings, **worker.settings) as worker.node:
            await asyncio.sleep(app_delay)
            async with app.run(worker.node):
                fleet.pool.workers[name] = worker
                await asyncio.Event().wait()

    worker.host = fleet.world.start(program, name)
    await fleet.world.until(lambda: name in fleet.pool.workers, within=60, step=0.01)
    return worker


@pytest.mark.parametrize("form", ["list", "stored dict"])
@story_test()
async def test_seeds_that_resolve_late_cause_no_second_copy(world, form):
    fleet = Fleet(world, form)
    fleet.clean_up = lambda key: random.choice([0, 3])
    await fleet.start(2)
    resolves_at = world.now + random.uniform(1, 40)

    async def seeds():
        return ["w0" if world.now > resolves_at else "unknown"]

    await start(fleet, seeds=seeds, retry_join=60)
    await fleet.settled(within=5)
    assert not fleet.wrong


@pytest.mark.parametrize(
    "options",
    [
        {"seeds": []},
        {"seeds": ["new"]},
        {"seeds": ["unknown"], "app_delay": 46},
    ],
    ids=str,
)
@story
async def test_a_worker_that_expects_no_pool_starts_its_tasks_at_once(world, options):
    fleet = Fleet(world)
    await start(fleet, **options)
    await fleet.settled(within=0.1)


@pytest.mark.parametrize("delay", [0.002, 0.02])
@story_test()
async def test_a_worker_that_joins_just_after_a_kill_does_not_wait_for_the_dead(world, delay):
    fleet = Fleet(world)
    _, killed = await fleet.start(2)
    await asyncio.sleep(6)
    fleet.pool.kill(killed)
    await asyncio.sleep(delay)
    async with asyncio.timeout(1):
        await fleet.pool.add()
        await fleet.settled()
    assert not fleet.wrong
