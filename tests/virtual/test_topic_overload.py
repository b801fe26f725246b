"""`on_gap` when a sender stays ahead of its connection, and when it sends only large messages."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._link import limits

from .echo_pool import connections
from .topic_pool import MIB, Log, pool


@pytest.mark.parametrize("busy", ["news", "other"])
@gossip.sim.test(seeds=1)
async def test_a_gap_is_reported_while_the_backlog_lasts(world, busy, monkeypatch):
    monkeypatch.setattr(limits, "MEMBER_BYTES", 2 * MIB)
    (sender,), _ = await pool(world, "sender")
    log, data = Log(), bytes(limits.PIECE_BYTES // 2)

    def publish_until_one_is_dropped(topic):
        dropped = sender.node.stats().serf["topic_dropped_for_member"]
        while sender.node.stats().serf["topic_dropped_for_member"] == dropped:
            sender.node.topic(topic).publish(data)

    async with (
        gossip.Node("listener", topics=True) as node,
        node.topic("news", on_gap=log.gap),
        node.topic("other"),
    ):
        world.network(delay=(0.05, 0.05))
        publish_until_one_is_dropped(busy)
        publish_until_one_is_dropped("news")
        await world.until(lambda: publish_until_one_is_dropped(busy) or log.gaps, within=5)


@pytest.mark.parametrize(
    ("end", "arrived", "is_gap"),
    [("crash", True, True), ("kill", True, True), ("crash", False, True), ("stop", True, False)],
)
@gossip.sim.test(seeds=1)
async def test_the_end_of_a_sender_of_large_messages_is_a_gap_unless_it_leaves(
    world, end, arrived, is_gap
):
    (sender, _), (_, log) = await pool(world, "sender", "listener")
    world.network(delay=(0.01, 0.01))
    sender.node.topic("news").publish(bytes(4 * MIB))
    await asyncio.sleep(5 if arrived else 0.015)
    if end == "stop":
        await world.stop(sender)
    else:
        getattr(world, end)(sender)
    await asyncio.sleep(60)
    assert (len(log.heard), bool(log.gaps)) == (arrived, is_gap)


@gossip.sim.test(seeds=1)
async def test_a_slow_reader_that_publishes_keeps_its_connection_and_its_messages(world):
    (sender, slow), (_, log) = await pool(world, "sender", "slow")
    (connection,) = connections(slow)
    connection.pause_reading()
    data = bytes(limits.PIECE_BYTES // 2)
    for _ in range(200):
        sender.node.topic("news").publish(data)
    await asyncio.sleep(0.5)
    slow.node.topic("news").publish(b"own")
    await asyncio.sleep(0.5)
    connection.resume_reading()
    await asyncio.sleep(3)
    assert (log.heard.count(data), log.gaps) == (200, 0)


@pytest.mark.parametrize(("drains", "warnings"), [(False, 1), (True, 0)])
@gossip.sim.test(seeds=1)
async def test_a_publisher_logs_only_its_first_drop(world, drains, warnings, monkeypatch, caplog):
    monkeypatch.setattr(limits, "MEMBER_BYTES", 2 * MIB)
    await pool(world, "listener")
    async with gossip.Node("sender", topics=True) as node:
        for _ in range(100):
            node.topic("news").publish(bytes(100_000))
            if drains:
                await node.topic("news").drain()
    assert caplog.text.count("the queue for listener is full") == warnings
