"""Concurrent takers of a rate limit, the check of what they got, and random faults."""

import asyncio
import random
import time
from collections import defaultdict

import gossip
from tests.app.pool import Pool, on

FAULTS = ["join", "restart", "reload", "kill", "power cut", "freeze", "cut off"]
SHAPES = {"logins": (3, 3600, 12), "short": (4, 2, 2), "busy": (150, 3600, 1)}


class History:
    """All takes of one limit, as no worker can see them."""

    def __init__(self, limit, per, keys, pause=0.25):
        self.limit, self.per, self.keys, self.pause = limit, per, keys, pause
        self.admitted = defaultdict(list)
        self.refused = []
        self.unsure = 0

    def declare(self, app, worker):
        worker.limit = app.limit("test", self.limit, per=self.per)

        async def work():
            while self.pause and not worker.stopping:
                await self.take(worker, random.randrange(self.keys))
                await asyncio.sleep(random.uniform(0, self.pause))

        worker.work = work

    async def take(self, worker, key):
        began = time.monotonic()
        result = await worker.limit.take(key)
        if result:
            self.admitted[key].append((began, time.monotonic()))
        elif result.sure:
            self.refused.append((key, began, time.monotonic()))
        else:
            self.unsure += 1
        return result

    async def exhaust(self, worker):
        """Takes all that is left, so that any lost count shows."""
        for key in range(self.keys):
            while await self.take(worker, key):
                pass

    def forget_the_last(self, seconds):
        """The takes of this time need not count any more."""
        since = time.monotonic() - seconds
        for takes in self.admitted.values():
            takes[:] = [each for each in takes if each[1] < since]

    def check_never_more(self):
        for takes in self.admitted.values():
            for start, _ in takes:
                inside = sum(start <= began and ended < start + self.per for began, ended in takes)
                assert inside <= self.limit, "admitted too much"

    def most_unused(self):
        """The most tokens that were left at a refusal. A token may come back 1 % late."""
        return max(
            self.limit
            - sum(
                began <= to and ended > since - 1.01 * self.per - 0.02
                for began, ended in self.admitted[key]
            )
            for key, since, to in self.refused
        )


async def stay(name, seed):
    """A node without the app, through which new workers find the old ones."""
    async with gossip.Node(name, seeds=[seed]):
        await asyncio.Event().wait()


async def cause(fault, pool):
    world, workers = pool.world, [*pool.workers.values()]
    victim = random.choice(workers)
    if fault == "join":
        await pool.add()
    elif fault == "restart":
        await pool.stop(victim)
        await pool.add()
    elif fault == "reload":  # as gunicorn does: all stop, and the new ones boot later
        seed = f"seed{len(world.hosts)}"
        await world.run(stay, seed, victim.name)
        stopped = asyncio.ensure_future(pool.stop(*workers))
        await asyncio.sleep(random.uniform(0, 1.5))
        await pool.add(3, seeds=[seed])
        await stopped
    elif fault == "freeze":
        world.stall(victim.host, seconds := random.choice([0.3, 1.5, 3, 12]))
        await asyncio.sleep(seconds)
    elif fault == "cut off":  # for less time than it takes to mark the others as failed
        world.partition([], [victim.host])
        await asyncio.sleep(random.uniform(0.3, 3))
        world.heal()
    else:
        pool.kill(victim, power_cut=fault == "power cut")
        await pool.add()
    await settled(pool)


async def settled(pool):
    """One fault at a time: the next comes when all workers have synced with each other."""

    def synced(worker):
        # By name, because the app of the last release has classes of its own.
        features = {kind.__name__: it for kind, it in worker.node._apps["test"].features.items()}
        owners = features["RateLimits"]._owners
        is_idle = owners.settled and not owners.waits and owners._releases.is_done
        return is_idle and owners.view.roles.keys() == pool.workers.keys()

    await pool.world.until(lambda: all(map(synced, pool.workers.values())), within=120, step=0.1)


async def faults(world, kinds=FAULTS, shapes=(*SHAPES,)):
    history = History(*SHAPES[random.choice(shapes)])
    pool = Pool(world, history.declare)
    world.network(delay=(0.0002, random.choice([0.001, 0.01])), loss=random.choice([0, 0.02]))
    await pool.add(random.randint(3, 4))
    await settled(pool)
    for fault in random.choices(kinds, k=3):
        await asyncio.sleep(random.uniform(0.3, 1.5))
        random.choice([*pool.workers.values()]).host.clock = random.uniform(-300, 300)
        await cause(fault, pool)
    last = random.choice([*pool.workers.values()])
    await on(last, history.exhaust(last))
    history.check_never_more()
    assert sum(map(len, history.admitted.values())) >= history.limit * history.keys // 2
