"""Random load on one key of a rate limit, with different costs, bursts and cancelled takers."""

import asyncio
import math
import random
import time
from contextlib import suppress
from dataclasses import dataclass

import gossip
from tests.app.limit_history import cause, settled
from tests.app.pool import Pool

WORKERS = 3
RATE = 40  # takes a second in each worker
SECONDS = 4


@dataclass
class Take:
    cost: int
    began: float
    ended: float = math.inf
    result: gossip.LimitResult | None = None  # None: it was cancelled

    @property
    def is_refused(self):
        return self.result is not None and self.result.sure and not self.result


class BusyKey:
    """Draws the load and the network, and checks each result against the takes of all workers."""

    def __init__(self):
        self.rtt = random.choice([0.002, 0.03, 0.08])
        self.jitter = random.choice([0.05, 0.9])
        self.highest_cost = random.choice([1, 10, 2000])
        self.burst = random.choice([1, 5, 30])
        self.cancelled_share = random.choice([0, 0.2])
        self.per = random.choice([1, 1, 600])
        demand = WORKERS * RATE * (self.highest_cost + 1) / 2 * min(self.per, SECONDS)
        self.limit = int(random.choice([0.1, 0.5, 0.9]) * demand)
        self.takes = []
        self._has_load = False

    def declare(self, app, worker):
        limit = app.limit("api", self.limit, per=self.per)

        async def work():
            async with asyncio.TaskGroup() as tasks:
                while not worker.stopping:
                    for _ in range(self.burst * self._has_load):
                        tasks.create_task(self._take(limit))
                    await asyncio.sleep(random.uniform(0, 2 * self.burst / RATE))

        worker.work = work

    async def _take(self, limit):
        cost = random.randint(1, self.highest_cost) if random.random() > 0.03 else 0
        self.takes.append(take := Take(cost, time.monotonic()))
        gives_up = random.random() < self.cancelled_share
        with suppress(TimeoutError):
            async with asyncio.timeout(random.uniform(0, 2 * self.rtt) if gives_up else None):
                take.result = await limit.take(cost=cost)
        take.ended = time.monotonic()

    async def play(self, world, fault=None, declare=None):
        self.pool = pool = Pool(world, declare or self.declare)
        await pool.add(WORKERS)
        await settled(pool)
        world.network(
            delay=(self.rtt / 2 * (1 - self.jitter), self.rtt / 2 * (1 + self.jitter)),
            loss=random.choice([0, 0.05]),
            duplicates=random.choice([0, 0.1]),
        )
        self._has_load = True
        await asyncio.sleep(SECONDS / 2)
        if fault:
            await cause(fault, pool)
        await asyncio.sleep(SECONDS / 2)
        self._has_load = False
        await asyncio.sleep(2.5)

    def check_never_more(self):
        admitted = [each for each in self.takes if each.result]
        assert any(each.cost for each in admitted)
        for number, first in enumerate(admitted):
            end = first.began + self.per
            tokens = sum(each.cost for each in admitted[number:] if each.ended < end)
            assert tokens <= self.limit, "admitted too much"

    def check_each_result(self):
        """For a run without a fault. A limit may keep a sixteenth of its tokens unused."""
        slack = 0.02 * self.per + 2 * self.rtt * (1 + self.jitter)
        may_count = [each for each in self.takes if not each.is_refused]
        admitted = [each for each in self.takes if each.result]

        def surely_free(take, later=0):
            since = take.began + later - self.per - slack
            counted = (it for it in may_count if it.began <= take.ended and it.ended > since)
            return self.limit * 15 / 16 - sum(it.cost for it in counted)

        def surely_used(take):
            since = take.ended - self.per
            before = take.began - 2 * self.rtt - 0.01 * self.per
            return take.cost + sum(
                it.cost for it in admitted if since < it.began <= it.ended < before
            )

        for take in self.takes:
            if (result := take.result) is None:
                continue
            assert result.sure, "no answer"
            if result:
                assert result.remaining >= surely_free(take), "`remaining` is too low"
                most = self.limit * 17 / 16 - surely_used(take)
                assert result.remaining <= most, "`remaining` is too high"
            else:
                assert take.cost > surely_free(take), "refused too early"
                assert take.cost > surely_free(take, result.retry_after), "the wait is too long"
