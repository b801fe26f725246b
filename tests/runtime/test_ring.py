"""Rings of running nodes: all name the same owner, and hear of the same changes."""

from __future__ import annotations

import asyncio
import threading
from typing import Any

import pytest

import gossip
from gossip.events import MemberFailed, MemberJoined
from gossip.members import Address, Member
from tests.support.nodes import blocking_node, node, serf_node

pytestmark = pytest.mark.sockets


KEYS = [f"user:{number}" for number in range(50)]
CACHE = {"role": "cache"}


async def all_see(names: str, *rings: gossip.Ring[Any]) -> None:
    """Waits until these members, one letter each, are on all rings."""
    for ring in rings:
        changes = ring.changes()
        while "".join(one.name for one in ring.members()) != names:
            await anext(changes)


async def test_all_members_name_the_same_owner_and_it_moves_when_its_owner_leaves() -> None:
    async with serf_node("a", tags=CACHE) as a, serf_node("w", a) as w:
        rings = [gossip.Ring(each, where=CACHE) for each in (a, w)]
        async with serf_node("b", a, tags=CACHE) as b:
            rings.append(gossip.Ring(b, where=CACHE))
            await all_see("ab", *rings)
            owners = [{key: ring.owner(key).name for key in KEYS} for ring in rings]
            assert owners[0] == owners[1] == owners[2]
            assert set(owners[0].values()) == {"a", "b"}
            changes = rings[1].changes()
        change = await anext(changes)
        assert ([one.name for one in change.left], change.joined) == (["b"], ())
        moved = rings[1].moved(KEYS, change.before, change.after)
        assert {key for key in KEYS if owners[0][key] == "b"} == set(moved)
        assert {new and new.name for _, new in moved.values()} == {"a"}


async def test_changes_end_with_the_node() -> None:
    async with node("a") as a:
        ring = gossip.Ring(a)
        changes = ring.changes()
        assert ring.owner("x").name == "a"
    assert [change async for change in changes if change.joined] == []
    with pytest.raises(gossip.ClosedError, match="node a is closed"):
        ring.owner("x")


async def test_changes_go_on_after_a_timeout() -> None:
    async with node("a") as a:
        changes = gossip.Ring(a).changes()
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(anext(changes), 0.01)
        async with node("b", a):
            assert [one.name for one in (await anext(changes)).joined] == ["b"]


def test_a_second_loop_over_blocking_changes_goes_on() -> None:
    with blocking_node("a") as a:
        ring = gossip.Ring(a)
        changes, patient = ring.changes(timeout=0.01), ring.changes(timeout=20)
        assert [*changes] == []
        with blocking_node("b", a):
            next(patient)
            assert [one.name for change in changes for one in change.joined] == ["b"]
    assert [*changes] == []


async def test_a_member_that_was_restarted_is_told_also_when_both_events_waited() -> None:
    async with node("a") as a:
        ring, b = gossip.Ring(a), Member("b", Address("10.0.0.2", 1))
        a._event_bus.publish(MemberJoined(b))
        changes = ring.changes()
        a._event_bus.publish(MemberFailed(b, "a", 0, 0.0))
        a._event_bus.publish(MemberJoined(b))
        change = await anext(changes)
        assert (change.joined, change.left) == ((b,), (b,))
        assert change.before == change.after


def test_a_ring_without_asyncio_is_used_from_any_thread() -> None:
    blocking = blocking_node("a")
    ring = gossip.Ring(blocking)
    with blocking as a:
        changes = ring.changes(timeout=20)
        told: list[gossip.RingChanged] = []
        listener = threading.Thread(target=lambda: told.append(next(changes)))
        listener.start()
        with blocking_node("b", a) as b:
            listener.join()
            assert [one.name for one in told[0].after][-1] == "b"
            other = gossip.Ring(b)
            assert [other.owner(key).name for key in KEYS] == [ring.owner(key).name for key in KEYS]
        assert [change for change in ring.changes(timeout=0.01) if change.joined] == []
