"""Random stories in which no task may run twice at a time, and each must run in the end. An entry
stays until the program deletes it, and then stays deleted."""

import asyncio
import itertools
import random
from contextlib import suppress
from functools import partial

import pytest

import gossip
from gossip._app.entries.stored.group import StoredGroup
from gossip._app.entries.task_use import TaskUse
from gossip._app.tasks.keys import Keys
from gossip._store.model import model_at
from tests.app import untidy
from tests.app.counters import URL, stored
from tests.app.disruptions import break_connections
from tests.app.fleet import Fleet
from tests.app.pool import assert_caught, on, story_test
from tests.app.site import cut

each_form = pytest.mark.parametrize(
    "form", ["list", "dict", pytest.param("stored dict", marks=pytest.mark.slow)]
)


async def replace_one(fleet, declare=None):
    old = fleet.one()
    await fleet.pool.add(1, declare)
    await fleet.pool.stop(old)


async def replace_several_at_once(fleet):
    workers = [*fleet.pool.workers.values()]
    stopped = random.sample(workers, random.randint(1, len(workers) - 1))
    for worker in stopped:
        worker.stopping = True
    await asyncio.gather(fleet.pool.add(len(stopped)), fleet.pool.stop(*stopped))


async def scale(fleet):
    if len(fleet.pool.workers) > 3:
        await fleet.pool.stop(fleet.one())
    else:
        await fleet.pool.add(random.randint(1, 2))


async def pause_in_a_deploy(fleet):
    pause = random.choice([fleet.world.stall, fleet.world.block_loop])
    pause(fleet.one().host, random.uniform(0.1, 2))
    await random.choice([replace_one, scale])(fleet)
    await asyncio.sleep(2)


async def cut_link_of_a_newcomer(fleet):
    other, *_ = random.sample([*fleet.pool.workers.values()], 2)
    host = fleet.pool.start()
    cut(fleet.world, host, other.host, one_way=random.random() < 0.3)
    await asyncio.sleep(random.uniform(1, 8))
    fleet.world.heal()
    await fleet.world.until(lambda: host.name in fleet.pool.workers, within=60, step=0.05)
    await asyncio.sleep(5)


async def cut_link_while_scaling(fleet):
    one, other = random.sample([*fleet.pool.workers.values()], 2)
    cut(fleet.world, one.host, other.host)
    await fleet.pool.add()
    await asyncio.sleep(random.uniform(0, 5))
    fleet.world.heal()
    await asyncio.sleep(5)


async def break_sessions(fleet):
    await asyncio.gather(break_connections(fleet.pool), fleet.pool.add())


STEPS = [
    replace_one,
    replace_several_at_once,
    scale,
    pause_in_a_deploy,
    cut_link_of_a_newcomer,
    cut_link_while_scaling,
    break_sessions,
]


def fleet_with_slow_clean_ups(world, form):
    fleet = Fleet(world, form)
    fleet.clean_up = lambda key: random.choice([0, 0, 0.05, 1.5])
    world.network(delay=(0.0005, random.choice([0.002, 0.02])))
    return fleet


async def deploys_and_faults(world, form="list"):
    fleet = fleet_with_slow_clean_ups(world, form)
    await fleet.start(3)
    for step in random.choices(STEPS, k=4):
        await step(fleet)
        await asyncio.sleep(random.choice([0, 0.1, 2]))
        assert not fleet.wrong, f"{step.__name__}: {fleet.wrong[0]}"
    await fleet.settled(within=30)
    assert not fleet.wrong, fleet.wrong[0]


@each_form
@story_test()
async def test_a_task_never_runs_twice_in_deploys_short_pauses_and_cut_links(world, form):
    await deploys_and_faults(world, form)


@pytest.mark.slow
@each_form
@story_test()
async def test_a_deploy_adds_the_task_and_a_rollback_removes_it(world, form):
    fleet = fleet_with_slow_clean_ups(world, form)
    without_task = partial(fleet.declare, has_task=False)
    first, second = await fleet.start(2)
    old = await fleet.pool.add(2, without_task)
    await fleet.pool.stop(first)
    [third] = await fleet.pool.add()
    if form == "list":
        await fleet.settled([second, third])
    else:  # the entries of the other workers have no task
        await asyncio.sleep(5)
        assert {*fleet.misplaced()} == {key for each in old for key in each.entries}
    await fleet.pool.stop(*old)
    await fleet.settled()
    await fleet.pool.add(2, without_task)
    await fleet.pool.stop(second, third)
    assert not any(map(fleet.workers_of, fleet.keys))
    assert not fleet.wrong, fleet.wrong[0]


class UntidyFleet(Fleet):
    """Each entry has an async task, and one in a thread. No key is used again after its deletion.

    Attributes:
        finished: the keys whose tasks should delete their entries.
        deleted: the keys whose entries a function has deleted.
    """

    def __init__(self, world, form):
        super().__init__(world, form, keys=[])
        self.has_store = form == "stored dict"
        self.finished, self.deleted = set(), set()
        self.vanished = untidy.watch_rows(world, lambda key, _: key in self.deleted)
        self._numbers = itertools.count()

    def declare(self, app, worker):
        entries = super().declare(app, worker, has_task=False)

        @app.function(handover=entries, timeout=90, serial=False)
        async def remove(key: str) -> None:
            # It does not await after this, because the task could then assign the entry again.
            if entries.pop(key, None) is not None:
                self.deleted.add(key)

        @app.function(handover=entries, timeout=90, serial=False)
        async def long_poll(key: str) -> None:
            await untidy.outlast_the_drain()

        @app.task(keys=entries)
        async def poll(key):
            with self.running(key, worker):
                try:
                    while key not in self.finished:
                        entries[key] = await asyncio.sleep(random.random() / 2, entries[key] + 1)
                    await remove.at_owner(key)
                except asyncio.CancelledError:
                    if self._is_late():
                        await untidy.outlast_the_drain()
                    elif random.random() < 0.5:
                        raise
                    await asyncio.sleep(random.choice([0, 0.05, 1.5]))
                finally:
                    count_if_present(key)
                    if random.random() < 0.2:
                        raise ConnectionError("the clean-up has failed")

        @app.task(keys=entries)
        def watch(key, stop):
            stop.wait()
            if self._is_late():
                untidy.outlast_the_drain_in_a_thread()
            count_if_present(key)

        def count_if_present(key):
            # Without this check, a clean-up or a thread would add a deleted entry again.
            if key in entries:
                entries[key] += 1

        worker.remove = remove
        worker.long_poll = long_poll

    def _is_late(self):
        # Without a store, a task that outlasts the drain can lose its entry.
        return self.has_store and random.random() < 0.1

    def workers_of(self, key):
        # A task that outlasts the drain runs beside its successor.
        runs = {each.name: each.app._features._run for each in self.inside[key]}
        return [it for it in super().workers_of(key) if runs[it] and not runs[it].context.closed]

    async def add_entries(self, count):
        worker = self.one()
        for number in itertools.islice(self._numbers, count):
            self.keys.append(key := f"device{number}")
            await on(worker, worker.add.at_owner(key))

    async def delete_one(self):
        self.keys.remove(key := random.choice(self.keys))
        worker = self.one()
        if call := random.choice([worker.remove.at_owner, worker.remove.at_all, None]):
            await on(worker, call(key))
        else:
            self.finished.add(key)
        await self.world.until(lambda: key in self.deleted)

    def start_long_poll(self):
        async def call():
            with suppress(gossip.GossipError):
                await worker.long_poll.at_owner(random.choice(self.keys))

        worker = self.one()
        return on(worker, call())


async def untidy_tasks(world, form="stored dict"):
    fleet = UntidyFleet(world, form)
    await fleet.start(3)
    await fleet.add_entries(4)
    for step in random.choices([*STEPS, replace_one, replace_several_at_once], k=3):
        model_at(URL).latency = random.choice([0.002, 0.1])
        await fleet.add_entries(2)
        await fleet.settled(within=60)  # `at_all` does not find an entry that is moving
        for _ in range(2):
            await fleet.delete_one()
        polls = [fleet.start_long_poll() for _ in range(random.choice([0, 3]) * fleet.has_store)]
        await step(fleet)
        await asyncio.gather(*polls, return_exceptions=True)
        assert not fleet.vanished, f"lost: the rows of {fleet.vanished}"
        await fleet.settled(within=60)
    await asyncio.sleep(1)
    in_memory = {key for each in fleet.pool.workers.values() for key in each.entries}
    assert in_memory == {*fleet.keys}, f"deleted entries are back: {in_memory & fleet.deleted}"
    assert not fleet.has_store or dict(stored("entries/test/add")).keys() == in_memory
    await world.until(lambda: not any(map(fleet.workers_of, fleet.deleted)), within=60)
    assert not fleet.wrong, fleet.wrong[0]


@pytest.mark.slow
@pytest.mark.parametrize("form", ["dict", "stored dict"])
@story_test()
async def test_untidy_tasks_lose_no_entry_and_bring_none_back(world, form):
    await untidy_tasks(world, form)


def let_the_task_assign_while_its_deletion_is_saved(patch):
    patch(TaskUse, "may_assign", lambda _: True)
    patch(StoredGroup, "_cancel_tasks_if_deleted", lambda *_: None)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plant", "symptom"),
    [
        (untidy.save_the_emptied_dict, "lost: the rows"),
        (let_the_task_assign_while_its_deletion_is_saved, "deleted entries are back"),
    ],
    ids=lambda each: getattr(each, "__name__", ""),
)
def test_a_planted_bug_is_caught_with_untidy_tasks(plant, symptom):
    assert_caught(plant, untidy_tasks, symptom)


def test_a_planted_task_that_does_not_hold_its_key_is_caught():
    def plant(patch):
        patch(Keys, "hold", lambda keys, key: None)
        patch(Keys, "free", lambda keys, key: None)

    assert_caught(plant, deploys_and_faults, "two copies")
