"""The promises of presence, while entries come, change and go, through random deploys and faults.

Each planted bug removes one rule of the protocol, and must break the promise that needs it.
"""

import asyncio
import itertools
import random
from contextlib import ExitStack

import pytest

from gossip._app.presence import feature, table
from tests.app import disruptions
from tests.app.pool import Pool, assert_caught, on, story_test


def normal(who):
    return {key: sorted(metas) for key, metas in who.items()}


class Model:
    """Each worker lists its open blocks in `blocks`, and follows the changes in `followed`."""

    def __init__(self):
        self.metas = itertools.count()
        self.quiet = False

    def declare(self, app, worker):
        worker.online = online = app.presence("online")
        worker.blocks, worker.followed = blocks, followed = [], {}

        def change_something():
            action = random.choice(["track", "track", "update", "end"]) if blocks else "track"
            if action == "track":
                stack, key, meta = ExitStack(), f"user{random.randrange(12)}", next(self.metas)
                blocks.append([key, meta, stack.enter_context(online.track("t", key, meta)), stack])
            elif action == "update":
                block = random.choice(blocks)
                block[1] = next(self.metas)
                block[2].update(block[1])
            while blocks and (action == "end" or len(blocks) > 5):
                blocks.pop(random.randrange(len(blocks)))[3].close()
                action = None

        async def follow():
            async for joined, left in online.changes("t"):
                assert left <= followed.keys(), "a key left that had not joined"
                followed.update(joined)
                for key in left:
                    del followed[key]
                await asyncio.sleep(random.choice([0, 0.4]))

        async def work():
            following = asyncio.create_task(follow())
            while not worker.stopping:
                for _ in range(0 if self.quiet else random.randint(1, 4)):
                    change_something()
                await asyncio.sleep(random.uniform(0, 0.7))
            if following.done():
                following.result()
            following.cancel()

        worker.work = work

    async def check(self, workers):
        """These workers must list their own entries, and no others."""

        async def who(worker):
            return normal(worker.online.who("t"))

        self.quiet = True
        await asyncio.sleep(1.5)
        expected = {}
        for key, meta, *_ in itertools.chain(*(worker.blocks for worker in workers)):
            expected.setdefault(key, []).append(meta)
        for worker in workers:
            assert await on(worker, who(worker)) == normal(expected), "`who` is wrong"
            assert normal(worker.followed) == normal(expected), "a reader is wrong"
        self.quiet = False


async def story(world):
    model = Model()
    pool = Pool(world, model.declare)
    world.network(delay=(0.0005, 0.02))
    await pool.add(3)
    for disrupt in random.sample(disruptions.ALL, 2):
        await asyncio.sleep(random.uniform(0, 1))
        await disrupt(pool)
        await disruptions.recovery(pool)
        await model.check([*pool.workers.values()])
    await pool.stop(*pool.workers.values())


@story_test()
async def test_after_each_deploy_or_fault_all_list_exactly_the_open_blocks(world):
    await story(world)


@story_test()
async def test_each_side_of_a_partition_lists_its_own_entries(world):
    model = Model()
    pool = Pool(world, model.declare)
    alone, *others = await pool.add(3)
    world.partition([], [alone.host])
    await asyncio.sleep(20)
    await model.check([alone])
    await model.check(others)


def keep_the_entries_of_an_ended_session(patch):
    patch(feature.Presences, "_remove_all", lambda *_: asyncio.sleep(0))


def send_no_entries_to_a_new_peer(patch):
    init = feature._Remote.__init__
    patch(feature._Remote, "__init__", lambda self, slots, _: init(self, slots, set()))


def forget_that_a_reader_knew_a_key(patch):
    def note_anew(self, key, *presence):
        self._changed.pop(key, None)
        note(self, key, *presence)

    note = table.Reader.note
    patch(table.Reader, "note", note_anew)


def send_no_update(patch):
    def update(self, slot, meta):
        self._own.set(slot, feature._checked_row(*self._own.rows[slot][:3], meta))

    patch(feature.Presences, "update", update)


@pytest.mark.parametrize(
    ("plant", "symptom"),
    [
        (keep_the_entries_of_an_ended_session, "`who` is wrong"),
        (send_no_entries_to_a_new_peer, "`who` is wrong"),
        (send_no_update, "`who` is wrong"),
        (forget_that_a_reader_knew_a_key, "a reader is wrong|had not joined"),
    ],
)
def test_a_planted_bug_is_caught(plant, symptom):
    assert_caught(plant, story, symptom)
