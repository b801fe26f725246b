"""What one sick worker, or one bad link, costs the healthy workers that declare `failover=True`.

By default the pools are small and the faults short. With GOSSIP_TEST_SEEDS, six workers make 60
calls a second through a fault of a minute, and the share of bad calls is checked too. A *bad* call
fails, or takes more than a second.
"""

import asyncio
import itertools
import random
from dataclasses import dataclass
from functools import partial
from math import inf

import pytest

import gossip
import gossip.sim
from gossip._store.model import model_at
from tests.app.counters import URL
from tests.app.pool import SEEDS, Pool, on
from tests.app.site import cut
from tests.support.entry_history import Call, apply, check

WORKERS, RATE, SECONDS, AFTER = (6, 10, 60, 20) if SEEDS > 1 else (4, 3, 6, 1)
pytestmark = pytest.mark.slow


class Site:
    """Each worker calls for random keys. `sick` has the workers whose own calls do not count."""

    def __init__(self, world, failover):
        self.world, self.failover, self.pool = world, failover, Pool(world, self._declare)
        self.calls, self.made, self.runs, self.sick = [], [], [], []
        self.is_calling, self.collided = False, set()

    def _declare(self, app, worker):
        worker.settings = {"store": URL}
        lists = gossip.Entries[str, list[int]]()

        @app.function(handover=lists, failover=self.failover)
        async def change(key: str, kind: str, number: int) -> list[int]:
            assert self.calls[number].saw is None, "a call ran twice"
            self.calls[number].saw = apply(lists, key, kind, number)
            return self.calls[number].saw

        @app.every(1, failover=self.failover)
        async def tick(slot) -> None:
            self.runs.append((self.world.now, worker, slot))

        async def work():
            async with asyncio.TaskGroup() as tasks:
                while not worker.stopping:
                    await asyncio.sleep(random.expovariate(RATE))
                    if self.is_calling:
                        kind = random.choice(["add", "add", "read"])
                        tasks.create_task(self.call(worker, f"k{random.randrange(60)}", kind))

        worker.change, worker.work = change, work

    async def call(self, worker, key, kind):
        self.calls.append(call := Call(len(self.calls), key, kind, self.world.now))
        self.made.append(worker)
        try:
            await worker.change.at_owner(key, kind, call.number)
            call.outcome, call.ended = "acknowledged", self.world.now
        except gossip.UnavailableError:
            call.outcome = "refused"
        except (gossip.RequestError, gossip.TimeoutExpired) as error:
            if "another member has changed it" in str(error):
                self.collided.add(call.number)


# Each fault gets the site, the worker that runs the job, and the others. The end cancels it.


async def loses(share, site, sick, others):
    while True:
        site.world.heal()
        if random.random() < share:
            site.world.block([sick.host], [each.host for each in others])
        await asyncio.sleep(0.02)


async def is_deaf_by_turns(site, sick, others):
    while True:
        site.world.block([each.host for each in others], [sick.host])
        await asyncio.sleep(SECONDS / 3)
        site.world.heal()
        await asyncio.sleep(SECONDS / 3)


async def is_blocked(site, sick, others):
    site.world.block_loop(sick.host, SECONDS)


async def is_blocked_in_a_deploy(site, sick, others):
    site.world.block_loop(sick.host, SECONDS)
    for old in others[-2:]:
        await asyncio.sleep(SECONDS / 12)
        await site.pool.add()
        await asyncio.sleep(SECONDS / 6)
        asyncio.get_running_loop().call_soon(old.host.process.cancel)


async def has_a_cut_link(site, sick, others):
    site.sick = []
    cut(site.world, sick.host, others[0].host)


async def loses_the_store(rejects, site, sick, others):
    site.world.block_store(sick.host, rejects=rejects)


async def loses_power(site, sick, others):
    site.pool.kill(sick, power_cut=True)


async def is_frozen(site, sick, others):
    site.world.stall(sick.host, 3)


async def machine_loses_the_store(site, sick, others):
    site.sick.append(others[0])
    for each in site.sick:
        site.world.block_store(each.host)


async def is_blocked_in_a_wide_network(site, sick, others):
    site.world.network(delay=(0.03, 0.05))
    site.world.block_loop(sick.host, SECONDS)


async def nothing(site, sick, others):
    site.sick = []


async def deploy(site, sick, others):
    site.sick = []
    for old in sick, *others:
        await site.pool.add()
        await site.pool.stop(old)


async def loss_everywhere(share, site, sick, others):
    site.sick = []
    site.world.network(loss=share)


async def store_is_down(site, sick, others):
    site.sick = []
    model_at(URL).fail("down")
    await asyncio.sleep(SECONDS / 6)
    model_at(URL).heal()


@dataclass
class Outcome:
    """`bad` has the seconds from the start of the fault to that of each bad call, except for the
    `collisions`. Those go on while a sick owner runs its own calls."""

    calls: int
    bad: list[float]
    collisions: int
    gap: float

    @property
    def relief(self):
        """When ten seconds without a bad call begin; or else the last such call."""
        times = itertools.pairwise([0, *self.bad, inf])
        return next(first for first, then in times if then - first >= 10)


async def story(fault, failover, world):
    site = Site(world, failover)
    workers = await site.pool.add(WORKERS)
    site.is_calling = True
    await asyncio.sleep(1.1 + random.random())
    began, sick = world.now, site.runs[-1][1]
    site.sick = [sick]
    task = asyncio.create_task(fault(site, sick, [each for each in workers if each is not sick]))
    await asyncio.sleep(SECONDS)
    task.cancel()
    world.heal()
    world.network()
    times = [at for at, *_ in site.runs if at > began - 1] + [world.now]
    calls = [
        call
        for call, worker in zip(site.calls, site.made, strict=True)
        if call.began >= began and worker not in site.sick
    ]
    await asyncio.sleep(AFTER)
    site.is_calling = False
    reader = next(each for each in site.pool.workers.values() if each is not sick)
    keys = sorted({call.key for call in site.calls})
    await asyncio.gather(*(on(reader, site.call(reader, key, "read")) for key in keys))
    check(site.calls)
    assert len({slot for *_, slot in site.runs}) == len(site.runs), "a slot ran twice"
    bad = [call for call in calls if call.ended - call.began > 1]
    others = [call.began - began for call in bad if call.number not in site.collided]
    gap = max(then - first for first, then in itertools.pairwise(times))
    return Outcome(len(calls), others, len(bad) - len(others), gap)


def play(fault, seeds=SEEDS, failover=True):
    run = partial(story, fault, failover)
    outcomes = [gossip.sim.World(1 + seed).play(run) for seed in range(seeds)]
    bad = sum(len(each.bad) + each.collisions for each in outcomes)
    share = bad / sum(each.calls for each in outcomes)
    relief, gap = max(each.relief for each in outcomes), max(each.gap for each in outcomes)
    print(f"bad calls {share:.2%}, relief after {relief:.1f} s, gap of the job {gap:.1f} s")
    return share, relief, gap


FAULTS = {
    "most lost": partial(loses, 0.8),
    "deaf by turns": is_deaf_by_turns,
    "blocked loop": is_blocked,
    "blocked in a deploy": is_blocked_in_a_deploy,
    "cut link": has_a_cut_link,
    "store refuses": partial(loses_the_store, True),
    "store drops": partial(loses_the_store, False),
    "power cut": loses_power,
    "frozen": is_frozen,
}


@pytest.mark.parametrize("fault", FAULTS.values(), ids=FAULTS)
def test_the_healthy_workers_soon_do_without_a_sick_one(fault):
    share, relief, gap = play(fault)
    assert relief <= 4
    assert gap <= 2.5
    assert share <= 0.002 or SEEDS == 1


def test_a_worker_that_loses_half_of_its_packets_takes_longer_to_find():
    """Most of its answers still come in time, by a retransmission."""
    share, relief, gap = play(partial(loses, 0.5))
    assert relief <= 10
    assert gap <= 2.5
    assert share <= 0.003 or SEEDS == 1


@pytest.mark.parametrize("fault", [machine_loses_the_store, is_blocked_in_a_wide_network])
def test_two_sick_workers_or_a_slow_network_delay_the_relief_little(fault):
    _, relief, gap = play(fault, seeds=1)
    assert relief <= 4
    assert gap <= 3


@pytest.mark.parametrize("fault", [nothing, deploy])
def test_no_call_is_bad_without_a_fault(fault):
    share, _, gap = play(fault, seeds=1)
    assert (share, gap < 1.5) == (0, True)


def test_without_the_option_the_calls_and_the_job_wait_for_a_blocked_worker():
    """Three seeds, because one may have no call for the blocked worker in the decisive second."""
    share, relief, gap = play(is_blocked, seeds=3, failover=False)
    assert (share > 0.05, relief > 4, gap > 2.5) == (True, True, True)


@pytest.mark.skipif(SEEDS == 1, reason="shares need many calls: sim_wide sets GOSSIP_TEST_SEEDS")
@pytest.mark.parametrize(
    ("fault", "most"),
    [
        (partial(loss_everywhere, 0.05), 0.002),
        (partial(loss_everywhere, 0.2), 0.18),
        (store_is_down, 0.2),
    ],
    ids=["little loss", "much loss", "store is down"],
)
def test_a_fault_of_all_workers_is_not_made_much_worse(fault, most):
    assert play(fault, seeds=1)[0] <= most
