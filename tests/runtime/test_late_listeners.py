"""A listener gets no event that is older than its snapshot, and misses no later one."""

from __future__ import annotations

import asyncio
import logging
import random
import threading
from contextlib import asynccontextmanager

import pytest

import gossip
import gossip.blocking
from gossip.catalog import Services
from tests.support.invented_members import QUIET, alive, claim, random_claim, receive
from tests.support.nodes import next_of, serf_node

pytestmark = pytest.mark.sockets(runs=1)

COALESCING = {"coalesce_period": 3600.0, "quiescent_period": 3600.0}
SETTINGS = [{}, {"driver": "thread"}, COALESCING, COALESCING | {"driver": "thread"}]
UP = ("alive", "suspect")


@pytest.fixture(autouse=True)
def default_log_level(caplog):
    """At the level INFO, the core would skip no event."""
    caplog.set_level(logging.ERROR, "gossip")


@asynccontextmanager
async def started(**fields):
    """A node that has met the invented members m0 and m1."""
    node = await serf_node("a", **QUIET | fields).start()
    try:
        receive(node, alive(0), alive(1))
        await settle(node)
        yield node
    finally:
        await node.close()


async def drain(node):
    await asyncio.sleep(0)
    while node._driver.core.has_events:
        await asyncio.sleep(0)


async def settle(node):
    await drain(node)
    node._serf.coalescer.flush_members()
    for _ in range(3):  # for the tasks that read subscriptions
        await asyncio.sleep(0)


def drain_and_leave(number):
    """The core always queues an update, and skips a leave that nobody wants."""
    return alive(number, 2, state="draining"), claim("dead", number, 2, by=f"m{number}")


def queued(events):
    return list(iter(events._pop, None))


def view(members):
    return {each.name: (each.status, each.tags) for each in members if each.status in UP}


def replay(events, members):
    """Applies the queued events to a dict of members, and checks that none is out of date."""
    for event in queued(events):
        if isinstance(event, gossip.MembersSnapshot):
            members.clear()
            members.update({each.name: each for each in event.members})
        elif (member := getattr(event, "member", None)) and type(event) is not gossip.PoolJoined:
            assert member.incarnation >= members.get(member.name, member).incarnation, event
            members[member.name] = member
    return view(members.values())


@pytest.mark.parametrize("settings", SETTINGS)
async def test_late_listeners_do_not_get_the_last_update_of_a_member_that_has_left(settings):
    async with started(state=True, **settings) as node:
        receive(node, *drain_and_leave(1))
        ring, events, services = gossip.Ring(node, where={}), node.events(), Services(node)
        delayed = node.events(grace=3600)
        catalog = services.look()
        await settle(node)
        assert [each.name for each in ring.members()] == ["a", "m0"]
        assert [each.name for each in catalog.hosts()] == ["a", "m0"]
        for each in events, delayed:
            assert [type(event) for event in queued(each)] == [gossip.MembersSnapshot]
        services._tracker.stop()


async def test_wait_for_does_not_count_a_member_that_left_before_the_call():
    async with started() as node:
        receive(node, *drain_and_leave(1))
        with pytest.raises(gossip.TimeoutExpired):
            await node.wait_for(1, state="draining", timeout=0.05)


@pytest.mark.slow
@pytest.mark.parametrize(("seed", "settings"), list(enumerate(SETTINGS)))
async def test_listeners_that_begin_at_any_moment_end_with_the_live_members(settings, seed):
    rng, rings, readers = random.Random(seed), [], []
    async with started(**settings) as node:
        for step in range(150):
            receive(node, *(random_claim(rng, 4, step + 2) for _ in range(rng.randrange(12))))
            action = rng.randrange(7)
            if action == 0:
                rings.append(gossip.Ring(node, where={}))
            elif action == 1:
                readers.append((node.events(), {}))
            elif action == 2:
                node._event_bus.lose(1)
            elif action == 3:
                await asyncio.sleep(0)
            elif action == 4:
                await settle(node)
                for ring in rings:
                    assert view(ring.replicas("key", 9)) == view(node.alive())
                for reader in readers:
                    assert replay(*reader) == view(node.alive())
                if rng.random() < 0.3:
                    rings, readers = [], []
                    node._driver.dispatcher.interest.on_beat()  # the core skips events again
            for reader in readers:
                replay(*reader)


async def test_a_late_listener_gets_a_return_that_cancels_a_failure_for_the_others():
    async with started(**COALESCING) as node:
        receive(node, claim("dead", 1, 1))
        await drain(node)
        events = node.events(gossip.MemberJoined)
        receive(node, alive(1, 2))
        await settle(node)
        snapshot, joined = queued(events)
        assert ("m1" in view(snapshot.members), joined.member.name) == (False, "m1")


async def test_coalescing_still_hides_a_short_failure_but_not_new_tags():
    async with started(**COALESCING) as node:
        events = node.events(gossip.MemberJoined, gossip.MemberFailed, snapshot=False)
        receive(node, claim("dead", 0, 1), claim("dead", 1, 1))
        node.events(gossip.UserEvent).close()  # such a subscription does not end the burst
        receive(node, alive(0, 2), alive(1, 2, v="2"))
        await settle(node)
        assert [(type(each), each.member.name) for each in queued(events)] == [
            (gossip.MemberJoined, "m1")
        ]


async def test_a_listener_without_a_snapshot_gets_the_events_that_wait_in_the_coalescer():
    async with started(**COALESCING) as node:
        receive(node, alive(2))
        await drain(node)
        events = node.events(gossip.MemberJoined, snapshot=False)
        await settle(node)
        assert [each.member.name for each in queued(events)] == ["m2"]


async def test_after_a_loss_the_older_events_come_before_the_new_snapshot():
    async with started() as node:
        events = node.events(gossip.MemberFailed)
        receive(node, claim("dead", 0, 1))
        await drain(node)
        events.lose(1)
        receive(node, claim("dead", 1, 1))
        found = queued(events)
        await drain(node)
        assert [type(each).__name__ for each in found + queued(events)] == [
            *("MembersSnapshot", "MemberFailed", "EventsLost", "MemberFailed", "MembersSnapshot")
        ]


async def test_a_snapshot_does_not_show_a_failure_that_grace_still_hides():
    async with started() as node:
        events, members = node.events(grace=3600), {}
        receive(node, claim("dead", 1, 1))
        await drain(node)
        events.lose(1)
        assert replay(events, members)["m1"] == ("suspect", {})
        receive(node, alive(1, 2))
        await next_of(events, gossip.MemberRefuted, member="m1")


async def test_the_changes_of_a_ring_include_those_that_it_has_not_seen_yet():
    async with started() as node:
        ring = gossip.Ring(node, where={})
        receive(node, *map(alive, range(2, 30)))
        assert len(ring.members()) == 3
        changes, joined = ring.changes(), 0
        async with asyncio.timeout(20):
            while joined < 28:
                joined += len((await anext(changes)).joined)


async def test_the_changes_of_a_ring_include_those_that_wait_in_the_coalescer():
    async with started(**COALESCING) as node, asyncio.timeout(20):
        ring = gossip.Ring(node, where={})
        receive(node, alive(2))
        await drain(node)
        assert len(ring.members()) == 3
        assert [each.name for each in (await anext(ring.changes())).joined] == ["m2"]


def test_a_blocking_ring_reports_a_change_that_precedes_its_subscription(monkeypatch):
    def late_events(*types, **options):
        with monkeypatch.context() as patch:
            patch.setattr(node, "events", events)
            joins = ring.changes(timeout=20)
        node._portal.call(receive, node._serf, alive(0))
        next(joins)
        return events(*types, **options)

    with gossip.blocking.Node("a", bind="127.0.0.1:0", probe_interval=3600) as node:
        ring, events = gossip.Ring(node, where={}), node.events
        monkeypatch.setattr(node, "events", late_events)
        monkeypatch.setattr(node._serf._event_bus, "snapshot", None)  # it would list all members
        assert [each.name for each in next(ring.changes(timeout=5)).joined] == ["m0"]


@pytest.mark.parametrize("fields", SETTINGS[:2])
async def test_a_ring_and_a_watch_find_a_change_whose_event_was_lost(monkeypatch, fields):
    async with started(**fields) as node, asyncio.timeout(20):
        changes, watch = gossip.Ring(node, where={}).changes(), node.watch_answering()
        assert len(await anext(watch)) == 3
        reads = asyncio.gather(anext(changes), anext(watch))
        await settle(node)
        with monkeypatch.context() as patch:
            patch.setattr(type(node._event_bus), "forward", lambda *_: None)
            receive(node, alive(2))
            await settle(node)
        assert not reads.done()
        node._event_bus.lose(1)
        change, answering = await reads
        assert ([each.name for each in change.joined], len(answering)) == (["m2"], 4)


async def test_following_a_ring_or_the_answering_members_does_not_list_all_members(monkeypatch):
    async with started() as node:
        ring = gossip.Ring(node, where={})
        monkeypatch.setattr(node._event_bus, "snapshot", None)
        changes, watch = ring.changes(), node.watch_answering()
        assert len(await anext(watch)) == 3
        receive(node, alive(2))
        assert len((await anext(changes)).joined) == 1


@pytest.mark.parametrize("loop_runs_first", [False, True])
async def test_a_ring_that_another_thread_makes_follows_from_its_snapshot(loop_runs_first):
    async with started() as node:
        receive(node, *drain_and_leave(1))
        rings = []
        thread = threading.Thread(target=lambda: rings.append(gossip.Ring(node, where={})))
        thread.start()
        thread.join()
        receive(node, alive(2))
        if loop_runs_first:
            node._driver.pump()
        await settle(node)
        assert [each.name for each in rings[0].members()] == ["a", "m0", "m2"]


def test_a_late_blocking_iterator_does_not_get_an_older_update():
    node = gossip.blocking.Node("a", bind="127.0.0.1:0", **QUIET | {"driver": "thread"}).start()
    try:
        inner = node._node
        node._portal.call(receive, inner, alive(0), alive(1))
        node._portal.wait(20, lambda: drain(inner), "the events")

        def listen_late():
            receive(inner, *drain_and_leave(1))
            listener = node._listen((), 0.0, True)
            receive(inner, alive(2))
            return listener

        _, pipe = node._portal.call(listen_late)
        assert set(view(pipe.next(20).members)) == {"a", "m0"}
        assert pipe.next(20).member.name == "m2"
    finally:
        node.close()
