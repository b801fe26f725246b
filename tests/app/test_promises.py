"""The promises of remote functions, with concurrent callers, through random deploys and faults.

Each planted bug removes one rule of the protocol, and must break the promise that needs it.
"""

import asyncio
import itertools
import random
from collections import Counter, defaultdict

import pytest

import gossip
from gossip._app.entries import handover, memory
from gossip._app.functions import executor, keeper
from gossip._app.functions import feature as calls
from gossip._app.ownership import feature as ownership
from gossip._app.ownership import members, view, waits
from tests.app.bank import Bank
from tests.app.pool import Pool, assert_caught, on, story_test

KEYS = [f"room{number}" for number in range(8)]


class History:
    """What all workers did, as no worker can see it."""

    def __init__(self):
        self.ids = itertools.count()
        self.runs = Counter()
        self.counts = defaultdict(list)
        self.inside = defaultdict(list)
        self.overlaps = []
        self.errors = {}

    def declare(self, app, worker, *, newer=False):
        rooms = gossip.Entries[str, int]()
        worker.rooms = rooms.local

        async def count(key, id):
            self.runs[id] += 1
            self.overlaps += [key for name in self.inside[key] if name != worker.name]
            self.inside[key].append(worker.name)
            try:
                await asyncio.sleep(random.choice([0, 0.01, 0.3]))
                if id >= 0 and id % 5 == 0:
                    await say.at_owner(key, -1 - id)
                rooms[key] = rooms.get(key, 0) + 1
                self.counts[key].append(rooms[key])
            finally:
                self.inside[key].remove(worker.name)

        @app.function(handover=rooms, serial=False)
        async def say(key: str, id: int) -> None:
            await count(key, id)

        functions = [say]
        if newer:

            @app.function(handover=rooms, serial=False)
            async def shout(key: str, id: int) -> None:
                await count(key, id)

            functions.append(shout)

        async def caller():
            while not worker.stopping:
                id = next(self.ids)
                try:
                    await random.choice(functions).at_owner(random.choice(KEYS), id)
                except gossip.GossipError as error:
                    self.errors[id] = error
                await asyncio.sleep(random.uniform(0, 0.15))

        async def work():
            await asyncio.gather(caller(), caller())

        worker.say, worker.work = say, work

    def check_at_most_once(self):
        assert max(self.runs.values()) == 1, "a call ran twice"
        refused = [id for id, e in self.errors.items() if isinstance(e, gossip.UnavailableError)]
        assert not any(self.runs[id] for id in refused), "a refused call ran"

    def check_all(self):
        self.check_at_most_once()
        assert not self.overlaps, "two owners"
        for counts in self.counts.values():
            assert counts == [*range(1, len(counts) + 1)], "an entry was lost"
        assert not self.errors, "a call failed"
        assert len(self.runs) > 30


def some(pool, count):
    return random.sample([*pool.workers.values()], count)


async def deploys(world):
    history = History()
    pool = Pool(world, history.declare)
    world.network(delay=(0.0005, 0.02), loss=0.01)
    await pool.add(3)
    await pool.add(serve=False)
    client = pool.workers.pop("w3")
    for _ in range(3):
        joining, leaving = random.randint(0, 3), random.randint(0, len(pool.workers) - 1)
        stopped = some(pool, leaving)
        for worker in stopped:
            worker.stopping = True
        await asyncio.gather(pool.add(joining), pool.stop(*stopped))
        await asyncio.sleep(random.uniform(0, 0.5))
    await pool.stop(client)
    history.check_all()


async def new_version(world):
    history = History()
    pool = Pool(world, history.declare)
    world.network(delay=(0.0005, 0.02))
    for old in await pool.add(3):
        await pool.add(declare=lambda app, worker: history.declare(app, worker, newer=True))
        await asyncio.sleep(0.5)
        await pool.stop(old)
    history.check_all()


async def pauses_and_broken_connections(world):
    history = History()
    pool = Pool(world, history.declare)
    world.network(delay=(0.0005, 0.02))
    await pool.add(2)
    for _ in range(3):
        joined = asyncio.ensure_future(pool.add())
        await asyncio.sleep(random.uniform(0, 0.3))
        paused, cut = some(pool, 2)
        world.stall(paused.host, random.uniform(0.1, 1))
        await joined
        for peer in [*cut.app._features.running(calls.Calls).peers.values()]:
            cut.host.process.context.run(cut.node._links.sockets.drop, peer._connection)
        await asyncio.sleep(1)
    for id, error in [*history.errors.items()]:
        if isinstance(error, gossip.RequestError):  # it was on a connection that broke
            del history.errors[id]
    history.check_all()


async def faults(world):
    history = History()
    pool = Pool(world, history.declare)
    world.network(delay=(0.0005, 0.02), loss=0.01)
    await pool.add(4)
    for fault in random.sample(["kill", "power cut", "pause", "partition"], 2):
        await asyncio.sleep(random.uniform(0.2, 1))
        [victim], seconds = some(pool, 1), random.uniform(1, 15)
        if fault == "pause":
            world.stall(victim.host, seconds)
        elif fault == "partition":
            world.partition([], [victim.host])
        else:
            pool.kill(victim, power_cut=fault == "power cut")
            seconds = 1
        await asyncio.sleep(seconds)
        world.heal()
    workers = [*pool.workers.values()]
    for worker in workers:
        worker.stopping = True

    def recovered():
        # A worker that was cut off when another failed suspects it alone, which takes 24 s.
        if any(len(worker.node.alive()) != len(workers) for worker in workers):
            return False
        stats = [worker.node.stats().apps["test"] for worker in workers]
        return all(each["channel"]["test"]["peers"] == len(workers) - 1 for each in stats)

    await world.until(recovered, within=120, step=0.5)
    await asyncio.sleep(12)  # the calls that were under way end
    history.check_at_most_once()
    for key, worker in itertools.product(KEYS, workers):
        await on(worker, worker.say.at_owner(key, 5 * next(history.ids) + 1_000_001))
    assert sorted(key for worker in workers for key in worker.rooms) == KEYS, "two owners"


async def all_workers_stop(world):
    """In any order, at once or apart, while calls and a job run, and a client goes on calling."""
    bank = Bank(world)
    pool = bank.pool
    world.network(delay=(0.0005, 0.02))
    workers = await pool.add(random.randint(1, 5))
    [client] = await pool.add(serve=False)

    async def keep_calling():
        for account in itertools.count():
            on(client, bank.try_transfer(client, account % 8, random.choice([0, 0.3, 1, 3])))
            await asyncio.sleep(random.uniform(0, 0.6))

    async def stop(worker, delay):
        await asyncio.sleep(delay)
        await pool.stop(worker)

    calling = asyncio.create_task(keep_calling())
    await asyncio.sleep(random.uniform(2, 3))
    bank.is_payday = random.random() < 0.5
    await asyncio.sleep(1)
    began, spread = world.now, random.choice([0, 0.03, 1, 2])
    await asyncio.gather(*(stop(each, random.uniform(0, spread)) for each in workers))
    calling.cancel()
    assert bank.begun
    assert bank.ended == bank.begun, "work was cut"
    assert world.now - began < 10, "the stop was slow"


@pytest.mark.slow
@story_test(3)
async def test_when_all_workers_stop_each_call_and_job_that_has_begun_ends(world):
    await all_workers_stop(world)


@pytest.mark.slow
@story_test()
async def test_through_joins_and_leaves_a_key_has_one_owner_and_no_call_fails(world):
    await deploys(world)


@pytest.mark.slow
@story_test()
async def test_a_version_with_another_function_for_the_same_dict_replaces_the_old_one(world):
    await new_version(world)


@pytest.mark.slow
@story_test()
async def test_a_short_pause_or_a_broken_connection_makes_no_second_owner(world):
    await pauses_and_broken_connections(world)


@pytest.mark.slow
@story_test()
async def test_through_faults_no_call_runs_twice_and_each_key_ends_with_one_owner(world):
    await faults(world)


async def skip(*_):
    pass


def repeat_after_a_lost_response(patch):
    call = calls.Calls.call

    class KeepsData:
        def __init__(self, outgoing):
            self._outgoing = outgoing
            self.data = outgoing.take_data()

        def take_data(self):
            return self.data

        def __getattr__(self, name):
            return getattr(self._outgoing, name)

    async def repeating(self, outgoing, **options):
        it = KeepsData(outgoing)
        try:
            return await call(self, it, **options)
        except gossip.RequestError:
            return await call(self, it.stub.prepare(it.member, (it.key,), {}, it.data), **options)

    patch(calls.Calls, "call", repeating)


def act_before_the_release(patch):
    patch(waits.Waits, "awaited", lambda *_: None)


def hold_no_key(patch):
    patch(ownership.Ownership, "running", lambda *_: {})


def fix_the_steady_view(patch, get):
    patch(ownership.Ownership, "steady_view", property(get, lambda *_: None), raising=False)


def trust_the_view_while_keys_wait(patch):
    fix_the_steady_view(patch, lambda self: self.view)


def release_nothing(patch):
    patch(handover.Handover, "_release", skip)


def stop_without_a_drain(patch):
    patch(calls.Calls, "drain", skip)
    patch(ownership.Ownership, "drain", skip)


def ask_for_no_promise(patch):
    patch(keeper.Keeper, "keep_keys", skip)


def break_each_promise(patch):
    patch(keeper.Keeper, "_promised", property(lambda _: set(), lambda *_: None), raising=False)


def refuse_no_client(patch):
    patch(keeper.Keeper, "refuses", lambda *_: False)


def forget_the_keys_of_callers(patch):
    patch(executor.Executor, "holder", lambda *_: None)


def drop_a_member_with_its_connection(patch):
    patch(members.Members, "_is_gone", lambda *_: True)
    patch(members.Members, "strangers", lambda _: [])  # its keys would wait for it as a stranger


def one_owner_for_each_function(patch):
    def may_run(self, key):
        return any(self.ownership.owns(name, key) for name in self.names)

    patch(memory.MemoryGroup, "may_run", may_run)
    fix_the_steady_view(patch, lambda _: None)
    patch(view, "_merged", lambda groups: {frozenset([n]) for g in groups for n in g})
    patch(view, "_counts", view._counts.__wrapped__)  # without their caches
    patch(waits, "tiers", view.tiers.__wrapped__)
    patch(view, "tiers", view.tiers.__wrapped__)


@pytest.mark.parametrize(
    ("plant", "story", "symptom"),
    [
        (repeat_after_a_lost_response, faults, "a call ran twice"),
        (act_before_the_release, deploys, "two owners"),
        (trust_the_view_while_keys_wait, deploys, "two owners"),
        (hold_no_key, deploys, "two owners"),
        (release_nothing, deploys, "an entry was lost"),
        (stop_without_a_drain, deploys, "an entry was lost|a call failed"),
        (ask_for_no_promise, all_workers_stop, "work was cut"),
        (break_each_promise, all_workers_stop, "work was cut"),
        (refuse_no_client, all_workers_stop, "work was cut"),
        (forget_the_keys_of_callers, deploys, "a call failed"),
        (drop_a_member_with_its_connection, pauses_and_broken_connections, "two owners|was lost"),
        (one_owner_for_each_function, new_version, "two owners|an entry was lost"),
    ],
)
def test_a_planted_bug_is_caught(plant, story, symptom):
    assert_caught(plant, story, symptom)
