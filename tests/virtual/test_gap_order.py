"""`on_gap` is called once more after the messages that were unread at a gap."""

import asyncio
from contextlib import suppress

import pytest

import gossip
import gossip.sim
from gossip._topics import limits


async def publisher(name):
    async with gossip.Node(name, seeds=["web"], topics=True) as node:
        await asyncio.sleep(1)
        for data in b"1", b"2":
            node.topic("prices").publish(data)
        await asyncio.Event().wait()


async def poll(topic, times, seen):
    for _ in range(times):
        with suppress(gossip.TimeoutExpired):
            seen.append((await topic.get(timeout=0)).data.decode())
        await asyncio.sleep(1)


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [(0, 5, "gap 1 2 gap"), (2, 5, "1 2 gap"), (0, 1, "gap 1"), (0, 0, "gap")],
    ids=["catches up", "keeps up", "stops", "never reads"],
)
@gossip.sim.test(seeds=1)
async def test_only_a_reader_that_catches_up_gets_a_second_call(world, before, after, expected):
    seen = []

    async def listener(name):
        async with (
            gossip.Node(name, topics=True) as node,
            node.topic("prices", on_gap=lambda: seen.append("gap")) as topic,
        ):
            await asyncio.sleep(5)
            await poll(topic, before, seen)
            await asyncio.sleep(30)
            await poll(topic, after, seen)
            await asyncio.Event().wait()

    await world.run(listener, "web")
    source = await world.run(publisher, "source")
    await asyncio.sleep(10)
    world.kill(source)
    await asyncio.sleep(40)
    assert seen == expected.split()


@gossip.sim.test(seeds=1)
async def test_messages_that_are_newer_than_the_gap_cause_no_second_call(world, monkeypatch):
    monkeypatch.setattr(limits, "READER_BYTES", 1)
    seen = []
    async with (
        gossip.Node("web", topics=True) as node,
        node.topic("prices", on_gap=lambda: seen.append("gap")) as topic,
    ):
        topic.publish(b"1")
        topic.publish(b"2")
        await asyncio.sleep(1)
        await poll(topic, 3, seen)
    assert seen == ["gap", "2"]


@gossip.sim.test(seeds=1)
async def test_a_reload_that_skips_changed_keys_overwrites_no_newer_message(world):
    """The advice of docs/topics.md."""
    database = {"lost": 0, "later": 0}
    copy = {}
    changed = set()

    def write(key):
        database[key] += 1
        topic.publish(f"{key} {database[key]}".encode())

    async def reload():
        changed.clear()
        rows = database.copy()
        write("later")
        await asyncio.sleep(1)
        copy.update({key: rows[key] for key in rows.keys() - changed})

    async with (
        gossip.Node("web", topics=True) as node,
        node.topic("prices", on_gap=reload) as topic,
    ):
        write("lost")
        database["lost"] += 1
        topic._gap()
        await asyncio.sleep(0.5)
        with suppress(gossip.TimeoutExpired):
            while True:
                key, value = (await topic.get(timeout=5)).data.decode().split()
                copy[key] = int(value)
                changed.add(key)
    assert copy == database == {"lost": 2, "later": 2}
