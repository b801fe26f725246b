"""The promises of caches, with concurrent readers and writers, through random deploys and faults.

Each planted bug removes one rule of the protocol, and must break the promise that needs it.
"""

import asyncio
import itertools
import random
import time
from collections import Counter, defaultdict

import pytest

import gossip
from gossip._app.cache import feature, store
from tests.app import disruptions
from tests.app.pool import Pool, assert_caught, on, story_test

TTL = 6


class History:
    """A database of versions, and the drops that have returned. Each `get` is checked at once."""

    def __init__(self, pause, ttl=TTL):
        self.pause, self.ttl = pause, ttl
        self.versions = Counter()
        self.drops = defaultdict(list)  # (version, the members that were marked as failed)
        self.gets = self.overlaps = 0

    def declare(self, app, worker):
        failed_at, loading = {}, set()

        def make(name, at_owner):
            async def load(key: int) -> tuple[int, float, str]:
                value = self.versions[name, key], time.monotonic(), worker.name
                if (name, key) in loading:
                    self.overlaps += 1
                loading.add((name, key))
                await asyncio.sleep(random.choice([0, 0, 0.2]))
                loading.discard((name, key))
                return value

            load.__name__ = name
            return app.cache(ttl=self.ttl, at_owner=at_owner, timeout=60)(load)

        both = {"local": make("local", False), "owned": make("owned", True)}

        async def read(name, key):
            drops, began = [*self.drops[name, key]], time.monotonic()
            version, loaded_at, loader = await both[name].get(key)
            self.gets += 1
            assert began - loaded_at <= self.ttl, "a value outlived its ttl"
            for dropped, failed in drops:
                assert version >= dropped or failed & {worker.name, loader}, "a stale value"

        async def write(name, key):
            self.versions[name, key] += 1
            version, began = self.versions[name, key], time.monotonic()
            failed = {each.name for each in worker.node.members() if each.status == "failed"}
            await both[name].drop(key)
            failed |= {each.name for each in worker.node.members() if each.status == "failed"}
            failed |= {member for member, at in failed_at.items() if at >= began}
            self.drops[name, key].append((version, failed))

        async def repeat(action, pause):
            while not worker.stopping:
                await action(random.choice([*both]), random.randrange(2))
                await asyncio.sleep(random.uniform(0, pause))

        async def watch():
            async for event in worker.node.events(gossip.MemberFailed, snapshot=False):
                failed_at[event.member.name] = time.monotonic()

        async def work():
            watching = asyncio.create_task(watch())
            await asyncio.gather(repeat(read, self.pause), repeat(write, self.pause * 8))
            watching.cancel()

        worker.read, worker.write = read, write
        worker.work = work if self.pause else None

    def excuse_nobody(self):
        """A member that is back has cleared its caches."""
        for drops in self.drops.values():
            drops[:] = [(version, set()) for version, _ in drops]


async def play(world, kinds, pause):
    history = History(pause)
    pool = Pool(world, history.declare)
    world.network(delay=(0.0005, 0.03), loss=0.01)
    await pool.add(3)
    for disrupt in random.choices(kinds, k=2):
        await disrupt(pool)
        if disrupt in (disruptions.freeze, disruptions.partition, disruptions.power_cut):
            await disruptions.recovery(pool)
            history.excuse_nobody()
        await asyncio.sleep(pause * 8)
    await pool.stop(*pool.workers.values())
    assert not history.overlaps, "two loads of a key"
    assert history.gets > 20


async def deploys(world):
    await play(world, [disruptions.deploy, disruptions.break_connections], 0.04)


async def faults(world):
    await play(world, disruptions.ALL[2:], 0.5)


async def a_drop_reaches_the_owner_last(world):
    workers = await Pool(world, History(pause=None).declare).add(3)
    for writer, delayed, reader in itertools.permutations(workers):
        await on(reader, reader.read("owned", 0))
        world.block([writer.host], [delayed.host])
        write = on(writer, writer.write("owned", 0))
        await asyncio.sleep(0.05)
        await on(reader, reader.read("owned", 0))
        world.heal()
        await write
        await on(reader, reader.read("owned", 0))


async def a_partition_heals_at_the_owner_last(world):
    history = History(pause=None, ttl=3600)
    pool = Pool(world, history.declare)
    writer, reader, owner = await pool.add(3)

    async def for_each_key(worker, action):  # enough keys that each worker owns some
        await asyncio.gather(*(on(worker, action("owned", key)) for key in range(20)))

    await for_each_key(owner, owner.read)
    world.partition([], [writer.host])
    await asyncio.sleep(40)  # each side marks the other as failed, and stops gossiping about it
    await for_each_key(writer, writer.write)
    world.heal()
    world.block([writer.host], [owner.host])
    world.block([owner.host], [writer.host])
    await world.until(lambda: writer.name in reader.app._features._run.context.peers, within=120)
    await asyncio.sleep(1)
    await for_each_key(reader, reader.read)
    world.heal()
    await disruptions.recovery(pool)
    history.excuse_nobody()
    await for_each_key(reader, reader.read)


@pytest.mark.parametrize(
    "story", [a_drop_reaches_the_owner_last, a_partition_heals_at_the_owner_last]
)
@story_test()
async def test_a_copy_from_an_owner_that_still_has_the_old_value_is_dropped_too(world, story):
    await story(world)


@story_test()
async def test_through_deploys_and_broken_connections_no_value_outlives_its_drop(world):
    await deploys(world)


@pytest.mark.slow
@story_test()
async def test_through_faults_only_a_failed_member_serves_old_values_and_only_for_ttl(world):
    await faults(world)


def store_a_load_that_a_drop_has_overtaken(patch):
    patch(store.ValueStore, "drop", lambda self, key: self.entries.pop(key, None))


def load_again_without_waiting(patch):
    async def load(self, key):
        return (await self._load(key)) if key in self._loads else await original(self, key)

    original = store.ValueStore.load
    patch(store.ValueStore, "load", load)


def skip_members_without_a_session(patch):
    patch(feature.Caches, "_is_unconnected", lambda *_: False)


def keep_values_after_a_partition(patch):
    patch(feature.Caches, "on_open", lambda self, peer, _: self._unconnected.discard(peer.name))


def drop_copies_in_one_round(patch):
    async def one_round(*args, **kwargs):
        return not kwargs["copies_only"] and await everywhere(*args, **kwargs)

    everywhere = feature.Caches._drop_everywhere
    patch(feature.Caches, "_drop_everywhere", one_round)


def keep_copies_when_the_owner_clears(patch):
    def ignore(self, peer) -> None:
        pass

    patch(feature.Caches, "_on_clear_copies", ignore)


def give_a_copy_a_new_ttl(patch):
    def put(self, key, entry):
        original(self, key, store.Entry(entry.value, time.monotonic() + TTL))

    original = store.ValueStore._put
    patch(store.ValueStore, "_put", put)


@pytest.mark.parametrize(
    ("plant", "story", "symptom"),
    [
        (store_a_load_that_a_drop_has_overtaken, deploys, "a stale value"),
        (load_again_without_waiting, deploys, "two loads"),
        (skip_members_without_a_session, deploys, "a stale value"),
        (drop_copies_in_one_round, a_drop_reaches_the_owner_last, "a stale value"),
        (keep_values_after_a_partition, faults, "a stale value"),
        (keep_copies_when_the_owner_clears, a_partition_heals_at_the_owner_last, "a stale value"),
        (give_a_copy_a_new_ttl, faults, "outlived its ttl"),
    ],
)
def test_a_planted_bug_is_caught(plant, story, symptom):
    assert_caught(plant, story, symptom)
