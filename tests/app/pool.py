"""Simulated workers that run an app, for the tests of all its features."""

import asyncio
import itertools
import os
import re
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim

SEEDS = int(os.environ.get("GOSSIP_TEST_SEEDS", "1"))
FIRST_SEED = int(os.environ.get("GOSSIP_FIRST_SEED", "1"))
"""Only the tests that are declared with `story_test` begin with it."""
SEEDS_OF_A_BUG = 30
"""A planted bug must be caught within this many seeds."""


class Pool:
    """Starts workers. `declare(app, worker)` runs anew in each process, as a module would.

    If it sets `worker.work`, that coroutine function runs beside the app, and must return soon
    after `worker.stopping` is set. `worker.settings` are passed to its node.

    Attributes:
        workers: by name, those that are inside `app.run`.
    """

    def __init__(self, world, declare):
        self.world, self.declare = world, declare
        self.workers = {}
        self._numbers = itertools.count()

    def start(self, declare=None, *, serve=True, seeds=("w0",)):
        seeds = [name for name, worker in self.workers.items() if not worker.stopping] or [*seeds]
        name = f"w{next(self._numbers)}"
        return self.world.start(self._program, name, declare or self.declare, seeds, serve)

    async def add(self, count=1, declare=None, **options):
        """Starts workers at the same time, and returns them when they run."""
        hosts = [self.start(declare, **options) for _ in range(count)]
        await self.world.until(lambda: all(host.name in self.workers for host in hosts), step=0.01)
        return [self.workers[host.name] for host in hosts]

    async def stop(self, *workers):
        await asyncio.gather(*(self.world.stop(worker.host) for worker in workers))

    def kill(self, worker, *, power_cut=False):
        del self.workers[worker.name]
        (self.world.crash if power_cut else self.world.kill)(worker.host)

    async def _program(self, name, declare, seeds, serve):
        [host] = [host for host in self.world.hosts if host.name == name]
        worker = SimpleNamespace(name=name, host=host, stopping=False, work=None, settings={})
        worker.app = gossip.App("test")
        declare(worker.app, worker)
        async with gossip.Node(name, seeds=seeds, **worker.settings) as worker.node:
            if name != "w0":
                await worker.node.wait_for(2)
            async with worker.app.run(worker.node, serve=serve):
                self.workers[name] = worker
                work = worker.work and asyncio.create_task(worker.work())
                try:
                    await asyncio.Event().wait()
                finally:
                    worker.stopping = True
                    self.workers.pop(name, None)
                    if work:
                        await work


def on(worker, call):
    """Runs a coroutine in the process of a worker."""
    return asyncio.create_task(call, context=worker.host.process.context.copy())


def story_test(seeds=1, *, exactly=None, **options):
    """Like `gossip.sim.test`, with GOSSIP_TEST_SEEDS seeds if that is more, from GOSSIP_FIRST_SEED.
    With an even seed, the workers behave as those of a large app.

    A failure prints the command that repeats its seed, without these variables.
    """
    count = exactly or max(seeds, SEEDS)

    def decorate(story):
        test = gossip.sim.test(story, seeds=count, **options)
        test.is_story = True
        if FIRST_SEED == 1:
            return test
        test.gossip_seeds = 0  # or else the plug-in would add its seeds, which begin with 1
        chosen = range(FIRST_SEED, FIRST_SEED + count)
        return pytest.mark.parametrize("gossip_seed", chosen, ids="seed{}".format)(test)

    return decorate


def assert_caught(plant, story, symptom):
    """Plants a bug with `plant(setattr)`. The story must then fail with the symptom. One bug can
    have several symptoms, so a seed that shows another one does not end the search."""
    if SEEDS == 1:
        pytest.skip("needs many seeds: the sim stage sets GOSSIP_TEST_SEEDS")
    others = []
    with pytest.MonkeyPatch.context() as patch:
        plant(patch.setattr)
        for seed in range(SEEDS_OF_A_BUG):
            try:
                gossip.sim.World(seed).play(story)
            except AssertionError as error:
                if re.search(symptom, "\n".join([str(error), *getattr(error, "__notes__", [])])):
                    return
                others.append(str(error).partition("\n")[0])
    pytest.fail(f"no seed shows {symptom!r}; other failures: {others}")
