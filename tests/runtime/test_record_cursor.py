"""Many records are read in short steps, and exactly, although they change between the steps."""

import asyncio
import random

import pytest

import gossip
from gossip._io import slices
from gossip._serf import record_cursor
from tests.support.call_counts import python_calls
from tests.support.nodes import SECONDS_MAX, blocking_node, serf_node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


class Writer:
    """Changes shared records, and keeps them in the order of their last changes."""

    def __init__(self, shared):
        self.shared, self.expected, self._rng = shared, {}, random.Random(1)
        self.change(7000)

    def change(self, count):
        for _ in range(count):
            start = self._rng.choice(["", "\udcff", "\ue000"])  # text and bytes sort differently
            key = f"k/{start}{self._rng.randrange(2000)}"
            self.expected.pop(key, None)
            if self._rng.random() < 0.2:
                self.shared.pop(key, None)
            else:
                self.shared[key] = self.expected[key] = self._rng.randbytes(4)


def apply(change, copy):
    if isinstance(change, gossip.RecordChanged):
        copy[change.record.key] = change.record.value
    elif change is not None:
        copy.pop(change.key, None)


@pytest.mark.parametrize("changes", [0, 1, 300])
async def test_a_snapshot_has_the_changes_between_its_steps_and_the_later_ones_follow(changes):
    async with serf_node("a", state=True) as node:
        writer = Writer(shared := node.state.shared)
        cursor = shared.cursor("k/")
        while (found := cursor.look()) is None:
            writer.change(changes)
        records = [(each.key, each.value) for each in found[0].records]
        assert (records, found[0].index) == ([*writer.expected.items()], shared.index)
        writer.change(changes)
        copy = dict(records)
        for change in cursor.all():
            apply(change, copy)
        assert copy == writer.expected
        assert [(it.key, it.value) for it in shared.find("k/")] == sorted(copy.items())


async def test_a_snapshot_tells_the_owners_of_equal_keys_apart(monkeypatch):
    monkeypatch.setattr(record_cursor, "SORTED_AT_ONCE", 32)
    async with serf_node("a", state=True) as a, serf_node("b", a, state=True) as b:
        for node in a, b:
            node.state.update(dict.fromkeys(map(str, range(100)), b"old"))
        await until(lambda: len(a.state.find()) == 200)
        cursor, keys = a.state.cursor(), map(str, range(100))
        while (found := cursor.look()) is None:
            a.state[next(keys)] = b"new"
        assert [*found[0].records] == sorted(a.state.find(), key=lambda each: each.index)


async def test_changes_one_by_one_miss_nothing_whatever_happens_between_them():
    async with serf_node("a", state=True) as node:
        writer, copy = Writer(node.state.shared), {}
        cursor = node.state.shared.cursor("k/")
        for change in cursor.one_by_one():  # ends although each step causes another change
            apply(change, copy)
            writer.change(1)
        for change in cursor.one_by_one():
            apply(change, copy)
        assert copy == writer.expected


async def test_no_step_of_a_snapshot_sorts_all_records(monkeypatch):
    looked_at, steps = [], []
    monkeypatch.setattr(record_cursor, "_index", lambda it: looked_at.append(it) or it.index)
    async with serf_node("a", state=True) as node:
        node.state.shared.update({str(number * 7919 % 8000): b"" for number in range(8000)})
        cursor, found = node.state.shared.cursor(), None
        while found is None:
            looked_at.clear()
            found = cursor.look()
            steps.append(len(looked_at))
        assert len(found[0].records) == 8000
        assert max(steps) < 2 * record_cursor.SORTED_AT_ONCE
        assert len([*iter(cursor.look, [])]) >= 7  # nor does one step free them all


@pytest.mark.parametrize("read", [anext, lambda watch: watch.get(timeout=0)])
async def test_a_reader_that_always_has_a_change_lets_the_loop_run(monkeypatch, read):
    monkeypatch.setattr(slices, "SLICE_ITEMS_MAX", 10)
    async with serf_node("a", state=True) as node:
        watch, turns = node.state.shared.watch(), []
        await anext(watch)
        asyncio.get_running_loop().call_soon(turns.append, None)
        for number in range(30):
            node.state.shared[str(number)] = b""
            assert (await read(watch)).record.key == str(number)
        assert turns


async def test_many_changes_wake_their_waiters_without_a_step_for_each():
    async with serf_node("a", state=True) as node:
        waits = [
            asyncio.create_task(records.changed(prefix, timeout=SECONDS_MAX))
            for records, prefix in (
                (node.state, "a/"),
                (node.state.shared, "b/"),
                (node.state, "c/"),
            )
        ]
        await asyncio.sleep(0)
        node.state.update({f"a/{number}": b"" for number in range(500)})
        node.state.shared["b/"] = b""
        with python_calls() as called:
            await asyncio.gather(*waits[:2])
        assert called.count("wake_all") < 10
        assert not waits[2].done()
        node.state["c/"] = b""
        await waits[2]


@pytest.mark.parametrize("count", [1500, 7000])
async def test_the_steps_of_a_snapshot_do_not_count_as_a_wait(count):
    async with serf_node("a", state=True) as node:
        node.state.shared.update({str(number): b"" for number in range(count)})
        watch = node.state.shared.watch()
        assert len((await watch.get(timeout=0)).records) == count
        with pytest.raises(gossip.TimeoutExpired):
            await watch.get(timeout=0)


def test_a_blocking_watch_has_its_snapshot_at_once_and_keeps_what_it_has_read(monkeypatch):
    monkeypatch.setattr(slices, "SLICE_ITEMS_MAX", 0)
    with blocking_node("a", state=True) as node:
        node.state.shared.update({str(number): b"" for number in range(3000)})
        watch = node.state.shared.watch(timeout=0)
        assert len(next(watch).records) == 3000
        node.state.shared.update({str(number): b"new" for number in range(200)})
        watch.get(timeout=SECONDS_MAX)
    assert len([*watch]) == 199
