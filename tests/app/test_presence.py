"""Presence, case by case. `test_presence_promises.py` has the random runs."""

import asyncio
from contextlib import ExitStack

import msgpack
import pytest

import gossip
import gossip.sim
from gossip._app import limits
from gossip._app.presence.feature import Presences, _decode
from gossip._app.values.codec import pack
from tests.app.pool import Pool, on
from tests.support.slices import pause_after_each_item


def declare(app, worker):
    worker.online, worker.typing = app.presence("online"), app.presence("typing")


def call(worker, function, *arguments):
    return worker.host.process.context.run(function, *arguments)


def stats(worker):
    return worker.node.stats().apps["test"]["presence"]["online"]


def track_many(worker, count):
    stack = ExitStack()
    for number in range(count):
        call(worker, stack.enter_context, worker.online.track("room", f"user{number}"))
    return stack


@gossip.sim.test(seeds=1)
async def test_each_block_is_an_entry_whose_meta_can_change(world):
    here, there = await Pool(world, declare).add(2)
    changes = there.online.changes("room")

    async def visit():
        with here.online.track("room", "ada", {"tab": 1}) as entry:
            assert here.online.who("room") == {"ada": [{"tab": 1}]}
            assert await on(there, anext(changes)) == ({"ada": [{"tab": 1}]}, set())
            with here.online.track("room", "ada"), here.typing.track("room", "bob"):
                assert (await on(there, anext(changes))).joined == {"ada": [{"tab": 1}, None]}
                here.online.who("room")["ada"][0].clear()  # a copy
                assert here.online.who("room") == {"ada": [{"tab": 1}, None]}
            entry.update((1, "away"))
            assert await on(there, anext(changes)) == ({"ada": [(1, "away")]}, set())
        assert await on(there, anext(changes)) == ({}, {"ada"})
        with pytest.raises(gossip.StateError, match="has ended"):
            entry.update(None)

    assert await on(there, anext(changes)) == ({}, set())
    await on(here, visit())
    await on(there, changes.aclose())
    assert stats(there).items() >= {"entries": 0, "topics": 0, "readers": 0}.items()


@gossip.sim.test(seeds=1)
async def test_a_new_member_starts_with_all_entries_and_a_kill_removes_them_at_once(world):
    pool = Pool(world, declare)
    [first] = await pool.add()
    count = 3 * limits.PRESENCE_WINDOW
    stack = track_many(first, count)
    world.network(delay=(0.01, 0.01))
    [second] = await pool.add()
    assert (stats(second)["entries"], stats(first)["local_entries"]) == (count, count)
    pool.kill(first)
    await world.until(lambda: not stats(second)["entries"], within=0.05, step=0.01)
    call(first, stack.close)


@gossip.sim.test(seeds=1)
async def test_a_frozen_peer_and_a_slow_reader_cause_no_backlog(world):
    here, frozen = await Pool(world, declare).add(2)
    feature = here.app._features.running(Presences)
    world.stall(frozen.host, 1)
    with feature.tables["online"].reading("room") as reader:
        for _ in range(3):
            call(here, track_many(here, 100).close)
        assert (len(feature._remotes["w1"].unsent), reader._changed) == (100, {})


@gossip.sim.test(seeds=1)
async def test_a_key_that_ends_before_the_first_read_is_not_reported_as_left(world):
    [worker] = await Pool(world, declare).add()
    stack = track_many(worker, 1)
    with worker.app._features.running(Presences).tables["online"].reading("room") as reader:
        call(worker, stack.close)
        assert await reader.next() == ({}, set())


@gossip.sim.test(seeds=1)
async def test_a_reader_misses_nothing_that_changes_while_it_reads_in_slices(world, monkeypatch):
    pause_after_each_item(monkeypatch.setattr)
    [worker] = await Pool(world, declare).add()
    table = worker.app._features.running(Presences).tables["online"]
    for id, key in enumerate("abcdef"):
        table.put("room", key, id, pack(None))
    with table.reading("room") as reader:
        reading = on(worker, reader.next())
        while "a" in reader._changed:
            await asyncio.sleep(0)
        table.remove("room", "a", 0)
        table.remove("room", "f", 5)
        table.put("room", "e", 4, pack(1))
        table.put("room", "g", 6, pack(2))
        assert await reading == ({**{key: [None] for key in "abcd"}, "e": [1]}, set())
        assert await reader.next() == ({"g": [2]}, {"a"})


@gossip.sim.test(seeds=1)
async def test_readers_and_blocks_end_quietly_after_the_app(world):
    [worker] = await Pool(world, declare).add()

    async def read():
        with worker.online.track("room", "ada"):
            return [change.joined async for change in worker.online.changes("room")]

    reading = on(worker, read())
    await asyncio.sleep(0.1)
    await on(worker, worker.node.close())
    assert await reading == [{"ada": [None]}]


@gossip.sim.test(seeds=1)
async def test_wrong_and_excess_entries_are_refused(world, monkeypatch):
    monkeypatch.setattr(limits, "PRESENCE_ENTRIES_MAX", 2)
    [worker] = await Pool(world, declare).add()
    with track_many(worker, 1) as stack:
        for arguments, text in [
            (("room", 7), "must be str"),
            (("room", "ada", {1, 2}), "meta must consist of"),
            (("room", "ada", msgpack.ExtType(9, b"")), "meta must consist of"),
            (("room", "ada", "x" * 5000), "4,096 bytes together"),
        ]:
            with pytest.raises(gossip.ArgumentError, match=text):
                call(worker, stack.enter_context, worker.online.track(*arguments))
        with pytest.raises(gossip.NoRoomError, match="already tracks 2 entries"):
            track_many(worker, 2)


@pytest.mark.parametrize(
    "batch",
    [
        None,
        [[]],
        [[-1, "online", "room", "ada", pack(None)]],
        [[limits.PRESENCE_ENTRIES_MAX, "online", "room", "ada", pack(None)]],
        [[0, "online", "room", "a" * 5000, pack(None)]],
        [[0, "online", "room", "ada", b"\xc1"]],
        [[0, "online", 7, "ada", pack(None)]],
    ],
)
def test_a_malformed_batch_is_discarded(batch):
    with pytest.raises(gossip.WrongTypeError):
        _decode(pack(batch))
