"""Topics while members crash, freeze, restart and lose each other."""

import asyncio
import itertools
import logging

import pytest

import gossip
import gossip.sim
from gossip._link import limits as link_limits
from gossip._topics import limits

from .topic_pool import MIB, Log, pool

KEY = bytes(range(32))


async def idle(name, settings):
    async with gossip.Node(name, **settings):
        await asyncio.Event().wait()


def counted(node, name):
    return node.stats().serf[f"topic_{name}"]


@pytest.mark.parametrize("key", [None, KEY], ids=["plain", "tls"])
@gossip.sim.test(seeds=3)
async def test_messages_of_any_size_come_in_order_through_a_bad_network(world, key):
    _, logs = await pool(world, "a", "c", key=key)
    async with gossip.Node("b", topics=True, key=key) as node:
        world.network(loss=0.02, delay=(0.001, 0.005))
        sizes = [
            0,
            1,
            link_limits.PIECE_BYTES,
            link_limits.PIECE_BYTES + 1,
            3,
            MIB,
            2 * link_limits.PIECE_BYTES,
        ]
        sent = [bytes([number]) * size for number, size in enumerate(sizes * 3)]
        assert {node.topic("news").publish(data) for data in sent} == {2}
        assert node.topic("other").publish(b"for nobody") == 0
        await world.until(lambda: all(len(log.heard) == len(sent) for log in logs))
    assert [(log.heard == sent, log.gaps) for log in logs] == [(True, 0)] * 2


@gossip.sim.test(seeds=5)
async def test_a_new_listener_gets_the_very_next_message(world):
    (host,), _ = await pool(world, "m")
    for name in ("a", "z"):  # the one calls, the other is called
        async with gossip.Node(name, topics=True) as node, node.topic("room") as room:
            assert host.node.topic("room").publish(b"now") == 1
            assert await room.get(timeout=1) == (b"now", "m")
        assert host.node.topic("room").publish(b"late") == 0


@pytest.mark.slow
@gossip.sim.test
async def test_a_small_message_passes_the_largest_one_of_another_topic(world):
    (host,), (log,) = await pool(world, "a")
    async with gossip.Node("b", topics=True) as node, node.topic("large") as large:
        async with node.topic("small") as small:
            host.node.topic("large").publish(bytes(link_limits.MESSAGE_BYTES))
            host.node.topic("large").publish(b"behind it")
            host.node.topic("small").publish(b"quick")
            assert (await small.get()).data == b"quick"
        with pytest.raises(gossip.TimeoutExpired):
            await large.get(timeout=0.001)
        await asyncio.sleep(5)
        assert len((await large.get()).data) == link_limits.MESSAGE_BYTES
        assert (await large.get()).data == b"behind it"
    assert not log.heard


@pytest.mark.slow
@gossip.sim.test
async def test_a_frozen_member_costs_a_second_once_and_is_told_what_it_missed(world):
    (frozen, _), (missing, well) = await pool(world, "frozen", "well")
    async with gossip.Node("sender", topics=True) as node:
        world.stall(frozen, 3)
        news, begun = node.topic("news"), world.now
        for _ in range(30):
            news.publish(bytes(MIB))
            await news.drain()
        assert 1 <= world.now - begun < 1.5
        async with node.topic("other"):
            assert world.now - begun < 1.5
        await asyncio.sleep(4)
        assert (len(well.heard), well.gaps) == (30, 0)
        assert 8 <= len(missing.heard) == 30 - counted(node, "dropped_for_member") <= 10
        assert missing.gaps == 1


@gossip.sim.test
async def test_a_listener_that_did_not_wait_for_a_frozen_member_is_told_when_it_answers(world):
    (frozen,), _ = await pool(world, "frozen", silence_timeout=0)
    log = Log()
    async with gossip.Node("b", topics=True, silence_timeout=0) as node:
        frozen.node.topic("room").publish(b"for nobody")
        world.stall(frozen, 3)
        begun = world.now
        async with node.topic("room", on_gap=log.gap), node.topic("second"):
            assert world.now - begun == pytest.approx(limits.CONFIRM_SECONDS, abs=0.01)
            assert log.gaps == 0
            await world.until(lambda: log.gaps, within=2)


@pytest.mark.slow
@gossip.sim.test
async def test_a_slow_reader_loses_the_oldest_messages_and_other_readers_lose_nothing(world):
    (host,), (well,) = await pool(world, "a")
    log = Log()
    async with gossip.Node("b", topics=True) as node, node.topic("news", on_gap=log.gap) as news:
        for number in range(20):
            host.node.topic("news").publish(bytes([number]) * MIB)
            await asyncio.sleep(0.1)
        assert counted(node, "dropped_for_reader") == 12
    assert [message.data[0] async for message in news] == list(range(12, 20))
    assert log.gaps
    assert (len(well.heard), well.gaps) == (20, 0)


@pytest.mark.parametrize("seconds", [2, 60])
@gossip.sim.test(seeds=3)
async def test_what_a_partition_hides_arrives_later_or_is_told_as_a_gap(world, seconds):
    (a, b), (_, log) = await pool(world, "a", "b")
    world.partition([a], [b])
    await asyncio.sleep(seconds)
    log.gaps = 0  # only a call after the message counts
    a.node.topic("news").publish(b"during")
    world.heal()
    await world.until(lambda: log.heard or log.gaps, within=120)
    assert (log.heard, log.gaps) == (([b"during"], 0) if seconds == 2 else ([], 1))
    assert a.node.topic("news").publish(b"after") == 2
    await world.until(lambda: b"after" in log.heard, within=1)


@pytest.mark.parametrize("how", ["kill", "crash"])
@pytest.mark.parametrize("victim", [0, 1])
@gossip.sim.test(seeds=3)
async def test_a_member_that_restarts_is_heard_again(world, how, victim):
    hosts, logs = await pool(world, "a", "b")
    host, other, log = hosts[victim], hosts[1 - victim], logs[1 - victim]
    host.node.topic("news").publish(b"before")
    await asyncio.sleep(1)
    getattr(world, how)(host)
    await world.restart(host)
    await world.until(lambda: log.gaps, within=10)  # its last messages may be lost
    await world.until(lambda: host.node.topic("news").publish(b"probe") == 2, within=10)
    await world.until(lambda: b"probe" in log.heard, within=1)
    assert counted(other.node, "connections") == 1


@pytest.mark.slow
@gossip.sim.test
async def test_a_crash_is_a_gap_and_an_orderly_end_is_not(world):
    (_, leaving, crashing), (log, *_) = await pool(world, "a", "b", "c")
    leaving.node.topic("news").publish(b"bye")
    await world.stop(leaving)
    await world.restart(leaving)
    await asyncio.sleep(40)
    assert (log.heard, log.gaps) == ([b"bye"], 0)
    crashing.node.topic("news").publish(b"its first message, and never sent")
    world.crash(crashing)
    await world.until(lambda: log.gaps, within=30)


@gossip.sim.test
async def test_members_without_topics_are_neither_called_nor_waited_for(world):
    await world.run(idle, "z", {})
    begun = world.now
    async with gossip.Node("a", topics=True) as node, node.topic("news"):
        assert world.now - begun < 0.1
        assert len(node.alive()) == 2
        assert counted(node, "connections") == 0


@pytest.mark.slow
@gossip.sim.test
async def test_beyond_the_limit_both_logs_name_it_once_and_listeners_are_told(
    world, monkeypatch, caplog
):
    monkeypatch.setattr(link_limits, "CONNECTIONS_MAX", 1)
    (a, b, _), logs = await pool(world, "a", "b", "c")
    await asyncio.sleep(100)
    lines = [each.getMessage() for each in caplog.records if each.levelno == logging.WARNING]
    assert sorted(line[0] for line in lines if "limit of 1 connections" in line) == ["a", "b", "c"]
    assert all(log.gaps for log in logs)
    await world.stop(b)
    await asyncio.sleep(link_limits.REDIAL_FULL_SECONDS + 1)
    a.node.topic("news").publish(b"room again")
    await world.until(lambda: logs[2].heard, within=1)


@gossip.sim.test
async def test_an_async_on_gap_runs_one_at_a_time(world):
    calls = []

    async def reload():
        calls.append(world.now)
        await asyncio.sleep(10)

    async with gossip.Node("a", topics=True) as node, node.topic("news", on_gap=reload) as news:
        for _ in range(20):
            news.publish(bytes(MIB))
            await asyncio.sleep(0.1)
        await asyncio.sleep(60)
    assert len(calls) == 2
    assert calls[1] - calls[0] == pytest.approx(10)


@gossip.sim.test(seeds=1)
async def test_an_on_gap_that_raises_is_repeated_with_a_backoff_and_logged_once(
    world, caplog, monkeypatch
):
    monkeypatch.setattr(limits, "READER_BYTES", 0)
    calls, works_at = [], world.now + 200

    def reload():
        calls.append(world.now)
        if world.now < works_at:
            raise KeyError("no database")

    async with gossip.Node("a", topics=True) as node, node.topic("news", on_gap=reload) as news:
        news.publish(b"old")
        news.publish(b"new")
        await asyncio.sleep(400)
        pauses = [later - earlier for earlier, later in itertools.pairwise(calls)]
        assert 0.5 <= pauses[0] <= 1
        assert all(15 <= pause <= 30 for pause in pauses[5:])
        assert calls[-2] < works_at <= calls[-1]
        assert caplog.text.count("KeyError: 'no database'") == 1
        works_at = world.now + 200
        news.publish(b"newer")
        await asyncio.sleep(3)
    count = len(calls)
    await asyncio.sleep(60)
    assert len(calls) == count
    assert caplog.text.count("KeyError: 'no database'") == 2


@pytest.mark.slow
@gossip.sim.test
async def test_the_log_says_once_that_a_member_takes_no_connection(world, caplog):
    (host,), _ = await pool(world, "b")
    host.node._driver._virtual_endpoint.server.close()
    async with gossip.Node("a", topics=True):
        await asyncio.sleep(10 * link_limits.UNREACHED_SECONDS)
    assert caplog.text.count("a: no connection with b: it does not accept connections") == 1


@gossip.sim.test
async def test_a_node_whose_address_has_changed_connects_again(world):
    (a, b), (_, log) = await pool(world, "a", "b")
    a.node.topic("news").publish(b"before")
    b.node._driver.address = gossip.Address("10.9.9.9", 7946)
    await b.node.update_tags(moved="1")  # as a move does, this announces the node again
    await world.until(lambda: log.gaps, within=3)
    assert a.node.topic("news").publish(b"after") == 2


@gossip.sim.test
async def test_an_on_gap_that_causes_a_gap_does_not_hold_the_loop(world, monkeypatch):
    monkeypatch.setattr(limits, "READER_BYTES", 1000)
    log = Log()

    def ask_again():
        log.gap()
        if log.gaps < 100:  # or a failure would never end
            news.publish(b"again")

    async with gossip.Node("a", topics=True) as node, node.topic("news", on_gap=ask_again) as news:
        for _ in range(20):
            news.publish(b"first")
        await asyncio.sleep(0)
        for _ in range(5):
            await news.get()
        await asyncio.sleep(1)
    assert 0 < log.gaps < 5


@gossip.sim.test
async def test_on_gap_is_called_again_after_what_it_awaited_was_cancelled(
    world, monkeypatch, caplog
):
    monkeypatch.setattr(limits, "READER_BYTES", 0)
    loads = []

    def reload():
        loads.append(asyncio.get_running_loop().create_future())
        return loads[-1]

    async with gossip.Node("a", topics=True) as node, node.topic("news", on_gap=reload) as news:
        news.publish(b"old")
        news.publish(b"new")
        await world.until(lambda: loads, within=1)
        loads[0].cancel()
        await world.until(lambda: len(loads) == 2, within=2)
        loads[1].set_result(None)
        await asyncio.sleep(60)
    assert len(loads) == 2
    assert "CancelledError" in caplog.text


@gossip.sim.test(seeds=1)
async def test_an_on_gap_that_outlives_its_block_does_not_disturb_the_next_one(world, monkeypatch):
    monkeypatch.setattr(limits, "READER_BYTES", 0)
    calls = []

    async def reload():
        calls.append(world.now)
        try:
            await asyncio.sleep(60)
        except asyncio.CancelledError:
            await asyncio.sleep(2)

    async with gossip.Node("a", topics=True) as node:
        news = node.topic("news", on_gap=reload)
        for seconds in (1, 10):
            async with news:
                for _ in range(seconds):
                    news.publish(b"old")
                    news.publish(b"new")
                    await asyncio.sleep(1)
    assert len(calls) == 2


@gossip.sim.test(seeds=1)
async def test_on_gap_is_called_again_after_a_timeout_that_follows_a_failed_task_group(
    world, monkeypatch
):
    monkeypatch.setattr(limits, "READER_BYTES", 0)
    calls = []

    async def fetch():
        raise ConnectionRefusedError

    async def reload():
        calls.append(True)
        if len(calls) > 1:
            return
        async with asyncio.timeout(10):
            try:
                async with asyncio.TaskGroup() as group:
                    group.create_task(fetch())
            except ExceptionGroup:
                await asyncio.sleep(60)

    async with gossip.Node("a", topics=True) as node, node.topic("news", on_gap=reload) as news:
        news.publish(b"old")
        news.publish(b"new")
        await asyncio.sleep(60)
        assert len(calls) == 2


@gossip.sim.test(seeds=1)
async def test_a_closing_node_cancels_on_gap_and_does_not_call_it_again(world, monkeypatch):
    monkeypatch.setattr(limits, "READER_BYTES", 0)
    calls = []

    async def reload():
        calls.append(asyncio.current_task())
        await asyncio.Event().wait()

    async with gossip.Node("a", topics=True) as node, node.topic("news", on_gap=reload) as news:
        for _ in range(3):
            news.publish(b"new")
            await asyncio.sleep(1)
        await node.close()
        await asyncio.sleep(1)
        assert [task.cancelled() for task in calls] == [True]


@pytest.mark.parametrize("size", [1, MIB])
@gossip.sim.test(seeds=1)
async def test_what_was_drained_arrives_although_the_process_ends_at_once(world, size):
    _, (log,) = await pool(world, "b")

    async def publish_and_end(name):
        news = (await gossip.Node(name, topics=True).start()).topic("news")
        await asyncio.sleep(1)
        news.publish(bytes(size))
        await news.drain()
        world.kill(host)

    host = await world.run(publish_and_end, "a")
    await world.until(lambda: log.heard, within=5)


@gossip.sim.test(seeds=1)
async def test_connected_members_do_not_read_their_member_lists(world, monkeypatch):
    (a, _), _ = await pool(world, "a", "b")
    reads = []
    for method in "member", "members":
        monkeypatch.setattr(a.node._serf, method, lambda *_: reads.append(world.now))
    await asyncio.sleep(100)
    monkeypatch.undo()
    assert not reads
