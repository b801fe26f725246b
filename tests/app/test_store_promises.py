"""With a store, no acknowledged call is lost and no answer is stale, whatever happens to workers,
the network and the store. Each safety step is then removed, and the checker must notice."""

import asyncio
import itertools
import random
import time
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

import pytest

import gossip
from gossip._app.entries.stored import cache, release, scans, storeless
from gossip._store.model import model_at
from gossip._store.rows import StoreError
from gossip._store.store import Store
from tests.app import disruptions, turn_checks, untidy
from tests.app.pool import Pool, assert_caught, on, story_test
from tests.support.entry_history import Call, apply, check, random_kind

URL = "postgresql://db/site"
KEYS = [f"k{number}" for number in range(6)]


@pytest.fixture(autouse=True)
def shared_scans(monkeypatch):
    """These few workers share their scans, as those of a larger app do."""
    monkeypatch.setattr(scans, "SCAN_ALONE_MEMBERS", 1)


class Site(Pool):
    """Workers whose clients call all the time. `has_store` applies to those that start next."""

    def __init__(self, world):
        super().__init__(world, self._declare)
        self.calls, self.busy, self.has_store = {}, True, True
        self.model = model_at(URL)
        self._call_numbers = itertools.count()
        self._vanished = untidy.watch_rows(world, self._was_taken)

    def _was_taken(self, key, numbers):
        takes = (call for call in self.calls.values() if call.kind == "take" and call.saw)
        return any(take.saw[: len(numbers)] == numbers for take in takes)

    def _declare(self, app, worker):
        lists = gossip.Entries[Any, Any]()
        worker.settings = {"store": URL if self.has_store else ""}

        @app.function(handover=lists, timeout=3, serial=False)
        async def act(key: str, kind: str, number: int) -> None:
            await asyncio.sleep(random.choice([0, 0, 0.2]))
            self.calls[number].saw = apply(lists, key, kind, number)
            await asyncio.sleep(random.choice([0, 0, 0.2]))
            if kind == "nest":
                await self.call(worker, key, "add")
            if kind == "raise":
                raise ValueError

        @app.function(handover=lists)
        async def everything() -> dict[str, list[int]]:
            return lists

        @app.function(handover=lists, timeout=60, serial=False)
        async def act_late(key: str, kind: str, number: int) -> None:
            await untidy.outlast_the_drain()
            self.calls[number].saw = apply(lists, key, kind, number)

        @app.function(handover=lists, timeout=60, serial=False)
        def act_in_a_thread(key: str, kind: str, number: int) -> None:
            untidy.outlast_the_drain_in_a_thread()
            self.calls[number].saw = apply(lists, key, kind, number)

        @app.function(handover=lists, timeout=60, serial=False)
        async def export() -> None:
            await untidy.outlast_the_drain()

        async def client():
            while self.busy and not worker.stopping:
                await self.call(worker, random.choice(KEYS), random_kind("nest"))
                await asyncio.sleep(random.random())

        async def work():
            await asyncio.gather(client(), client())

        worker.lists, worker.act, worker.everything = lists, act, everything
        worker.slow_acts = [act_late, act_late, act_in_a_thread]
        worker.export = export
        worker.work = work

    async def call(self, worker, key, kind, act=None):
        number = next(self._call_numbers)
        call = self.calls[number] = Call(number, key, kind, self.world.now)
        try:
            with suppress(gossip.RemoteError):
                await (act or worker.act).at_owner(key, kind, number)
            call.ended, call.outcome = self.world.now, "acknowledged"
        except gossip.UnavailableError:
            call.outcome = "refused"
        except gossip.GossipError:
            pass
        return call

    async def restart(self, count=3):
        """Starts workers that find each other, when none runs."""
        await self.add(count, seeds=[f"w{len(self.world.hosts)}"])

    async def check(self):
        self.busy = False
        await disruptions.recovery(self)
        await asyncio.sleep(15)
        workers = [*self.workers.values()]
        in_memory = sorted(item for worker in workers for item in worker.lists.items())
        parts = await on(workers[0], workers[0].everything.at_all())
        last = [await on(workers[0], self.call(workers[0], key, "read")) for key in KEYS]
        assert not self._vanished, f"lost: the rows of {self._vanished}"
        check(call for call in self.calls.values() if call.saw is not None)
        assert {call.outcome for call in last} == {"acknowledged"}
        stored = [(call.key, call.saw) for call in last if call.saw]
        assert sorted(item for part in parts.values() for item in part.items()) == stored
        assert in_memory == stored
        assert sum(call.outcome == "acknowledged" for call in self.calls.values()) > 50


class SerialSite(Site):
    """Its functions change a copy of the entry, and assign it after a wait. So without turns, they
    would lose updates."""

    def __init__(self, world):
        super().__init__(world)
        self.turns = turn_checks.TurnChecker()

    def _declare(self, app, worker):
        lists = gossip.Entries[Any, Any]()
        worker.lists = lists.local
        worker.settings = {"store": URL}
        serial = app.function(handover=lists, timeout=3, serial=True)

        @contextmanager
        def changing(key, kind, number):
            with self.turns.turn(worker, key, number):
                copy = {key: [*lists[key]]} if key in lists else {}
                yield random.choice([0, 0.05, 0.2])
                self.calls[number].saw = apply(copy, key, kind, number)
                lists.update(copy) if copy else lists.pop(key, None)
            if kind == "raise":
                raise ValueError

        @serial
        async def act(key: str, kind: str, number: int) -> None:
            with changing(key, kind, number) as seconds:
                await asyncio.sleep(seconds)

        @serial
        def act_in_a_thread(key: str, kind: str, number: int) -> None:
            with changing(key, kind, number) as seconds:
                time.sleep(seconds)

        @app.function(handover=lists, serial=False)
        async def everything() -> dict[str, list[int]]:
            return lists

        async def client():
            while self.busy and not worker.stopping:
                function = random.choice([act, act, act_in_a_thread])
                await self.call(worker, random.choice(KEYS[:3]), random_kind(), function)
                await asyncio.sleep(random.random())

        async def work():
            await asyncio.gather(client(), client())

        worker.act, worker.everything, worker.work = act, everything, work

    async def check(self):
        self.turns.check(call.number for call in self.calls.values() if call.outcome == "refused")
        await super().check()


async def kill_all(site):
    for worker in [*site.workers.values()]:
        site.kill(worker, power_cut=random.random() < 0.3)
    await site.restart()


async def restart_all(site):
    await site.stop(*site.workers.values())
    await site.restart()


async def cut_one_way(site):
    first, *others = random.sample([w.host for w in site.workers.values()], len(site.workers))
    site.world.block([first], others)
    await asyncio.sleep(random.uniform(1, 20))
    site.world.heal()


async def long_partition(site):
    site.world.partition([], [disruptions.one_of(site).host])
    await asyncio.sleep(random.uniform(15, 25))
    site.world.heal()


async def store_fails(site):
    for _ in range(3):
        fault = random.choice(["down", "full", "hang", "lose_answers"])
        site.model.fail(fault, random.choice([None, disruptions.one_of(site).name]))
        await asyncio.sleep(random.choice([0.1, 0.3, 2, 7]))
        site.model.heal()
        await asyncio.sleep(random.random())


async def a_worker_stops_while_the_store_fails(site):
    await site.add()
    await asyncio.gather(store_fails(site), site.stop(disruptions.one_of(site)))


async def the_store_fails_in_a_partition(site):
    await asyncio.gather(store_fails(site), long_partition(site))


async def calls_outlast_a_stop(site):
    """In a deploy, or in a restart of all workers."""
    is_deploy = random.random() < 0.6
    stopped = [disruptions.one_of(site)] if is_deploy else [*site.workers.values()]
    caller = disruptions.one_of(site)
    calls = [
        site.call(
            caller, key, random.choice(["add", "read", "take"]), random.choice(caller.slow_acts)
        )
        for key in random.sample(KEYS, 4)
    ]
    if random.random() < 0.5:
        calls.append(caller.export.at_all())
    ended = asyncio.gather(*(on(caller, call) for call in calls), return_exceptions=True)
    ends = site.world.now + untidy.LONG_SECONDS
    await asyncio.sleep(0.5)
    if is_deploy:
        await site.add()
    await site.stop(*stopped)
    if not is_deploy:
        await site.restart()
    await ended
    await asyncio.sleep(ends - site.world.now)  # a call goes on when its caller has stopped


async def calls_outlast_a_stop_while_the_store_fails(site):
    async def fail_later():
        await asyncio.sleep(random.uniform(10, 20))
        site.model.fail(random.choice(["down", "full", "hang", "lose_answers"]))
        await asyncio.sleep(random.uniform(0.1, 7))
        site.model.heal()

    await asyncio.gather(calls_outlast_a_stop(site), fail_later())


UNTIDY_STOPS = [calls_outlast_a_stop, calls_outlast_a_stop_while_the_store_fails]
FAULTS = [
    *UNTIDY_STOPS,
    *disruptions.ALL,
    kill_all,
    restart_all,
    cut_one_way,
    store_fails,
    a_worker_stops_while_the_store_fails,
    the_store_fails_in_a_partition,
]


async def faults(world, choices=FAULTS, steps=5):
    site = Site(world)
    await site.add(3)
    for _ in range(steps):
        site.model.latency = random.choice([0.002, 0.002, 0.1])
        await asyncio.sleep(random.uniform(1, 4))
        await random.choice(choices)(site)
        await disruptions.recovery(site)
    await site.check()


async def serial_faults(world):
    """Turns hold between workers at first. Then come the faults that give a key two owners."""
    site = SerialSite(world)
    await site.add(3)
    choices = [*disruptions.WITH_ONE_OWNER, store_fails, a_worker_stops_while_the_store_fails]
    others = [fault for fault in FAULTS if fault not in UNTIDY_STOPS]
    for step in range(6):
        site.turns.is_exclusive = step < 4
        site.model.latency = random.choice([0.002, 0.002, 0.1])
        await asyncio.sleep(random.uniform(1, 4))
        await random.choice(choices if site.turns.is_exclusive else others)(site)
        await disruptions.recovery(site)
    await site.check()


async def untidy_stops(world):
    await faults(world, UNTIDY_STOPS, steps=2)


async def deploys(world):
    site = Site(world)
    await site.add(3)
    for _ in range(6):
        await asyncio.sleep(random.uniform(1, 4))
        await disruptions.deploy(site)
    await site.check()
    assert {call.outcome for call in site.calls.values()} == {"acknowledged"}


async def replace_all(site):
    """One by one, or all at once as gunicorn does."""
    old = [*site.workers.values()]
    for some in random.choice([[old], [[each] for each in old]]):
        await site.add(len(some))
        await asyncio.sleep(random.choice([0, 1]))
        await site.stop(*some)


async def upgrades(world):
    """The site gets a store, loses it and gets it again. Workers crash only with a store."""
    site = Site(world)
    site.has_store = False
    await site.add(2)
    for site.has_store in True, False, True:
        site.model.latency = random.choice([0.002, 0.1])
        await asyncio.sleep(random.uniform(3, 6))
        await replace_all(site)
        if site.has_store:
            await asyncio.sleep(random.choice([0, 2]))
            await kill_all(site)
    await site.check()


@pytest.mark.slow
@pytest.mark.parametrize("story", [deploys, faults, serial_faults, untidy_stops, upgrades])
@story_test(within=3600)
async def test_no_acknowledged_call_is_lost_and_no_answer_is_stale(world, story):
    await story(world)


# Planted bugs.


def write_without_comparing(patch):
    async def swap(self, space, key, old, value, **columns):
        version = (await self.get(space, key)).version
        return await original(self, space, key, version, value, **columns)

    original = Store.swap
    patch(Store, "swap", lambda *given, **columns: asyncio.ensure_future(swap(*given, **columns)))


def answer_reads_from_memory(patch):
    async def write(self, use):
        if self.has_changed(use.key):
            await original(self, use)

    original = cache.RowCache._write_or_check
    patch(cache.RowCache, "_write_or_check", write)


def answer_before_the_store_confirms(patch):
    async def later(self, use):
        with suppress(StoreError):
            await original(self, use)
        self.leave(use)

    async def confirm(self, use):
        use.users += 1
        self._app.spawn(later(self, use))

    original = cache.RowCache.confirm
    patch(cache.RowCache, "confirm", confirm)


def let_overlapping_calls_go_on_after_a_failure(patch):
    async def confirm(self, use):
        try:
            await original(self, use)
        except StoreError:
            self.forget(use.key)
            use.error, use.failed, use.is_lost, use.loaded = "", 0, False, True
            with suppress(StoreError):
                self.install(await self.store.get(self.space, use.key))
            raise

    original = cache.RowCache.confirm
    patch(cache.RowCache, "confirm", confirm)


def let_one_write_confirm_calls_that_end_during_it(patch):
    async def confirm(self, use):
        await original(self, use)
        use.confirmed = use.finished

    original = cache.RowCache.confirm
    patch(cache.RowCache, "confirm", confirm)


def send_entries_without_a_mark(patch):
    async def mark(self, row, mark=1):
        pass

    patch(storeless.Storeless, "_mark", mark)


def send_no_rows_at_a_rollback(patch):
    patch(release.Release, "_for_storeless", lambda *_: {})


def use_marked_rows_whose_entries_were_deleted(patch):
    patch(cache.RowCache, "_withholds", lambda self, row: False)


def accept_entries_without_storing_them(patch):
    async def receive(self, sender, entries, provisional):
        pass

    patch(storeless.Storeless, "receive", receive)


def take_no_turns_unnoticed(patch):
    turn_checks.take_no_turns(patch)
    patch(turn_checks.TurnChecker, "check", lambda *_: None)


partitions = partial(faults, choices=[long_partition])
outages = partial(faults, choices=[store_fails])


@pytest.mark.slow
@pytest.mark.parametrize(
    ("plant", "story"),
    [
        (write_without_comparing, partitions),
        (answer_reads_from_memory, partitions),
        (answer_before_the_store_confirms, outages),
        (let_overlapping_calls_go_on_after_a_failure, outages),
        (let_one_write_confirm_calls_that_end_during_it, outages),
        (take_no_turns_unnoticed, serial_faults),
        (untidy.save_the_emptied_dict, untidy_stops),
        (send_entries_without_a_mark, upgrades),
        (send_no_rows_at_a_rollback, upgrades),
        (use_marked_rows_whose_entries_were_deleted, upgrades),
        (accept_entries_without_storing_them, upgrades),
    ],
    ids=lambda each: getattr(each, "__name__", ""),
)
def test_a_planted_bug_is_caught(plant, story):
    assert_caught(plant, story, "^(lost|stale): ")
