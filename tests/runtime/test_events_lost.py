"""Events that the core could not keep: who listens is told, and gets the members as they are."""

from __future__ import annotations

import pytest

import gossip
from tests.support.nodes import next_of, node

pytestmark = pytest.mark.sockets


async def test_events_that_the_core_lost_are_told_before_a_fresh_snapshot() -> None:
    async with node("a") as a:
        events = a.events(gossip.MemberJoined)
        await next_of(events, gossip.MembersSnapshot)
        assert a._driver is not None
        a._driver.dispatcher.dispatch(("lost", 7))
        assert await events.get(timeout=20) == gossip.EventsLost(7)
        snapshot = await events.get(timeout=20)
        assert isinstance(snapshot, gossip.MembersSnapshot)
        assert [member.name for member in snapshot.members] == ["a"]
