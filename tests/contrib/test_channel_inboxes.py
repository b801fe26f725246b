"""The periodic expiry of a channel layer visits only what can expire."""

import asyncio
from types import SimpleNamespace
from unittest import mock

import pytest

from gossip.contrib import _channel_inboxes
from gossip.contrib._channel_inboxes import Inboxes, Limits

LIMITS = Limits(expiry=60, group_expiry=100, capacity=lambda _: 10)


@pytest.fixture
def now(monkeypatch):
    now = mock.Mock(return_value=0)
    monkeypatch.setattr(_channel_inboxes, "clock", SimpleNamespace(monotonic=now))
    return now


async def test_expiry_does_not_visit_idle_consumers(now):
    inboxes, channels = Inboxes(LIMITS, pytest.fail), [f"socket{n}" for n in range(50)]
    inboxes.consumers.update(channels)
    for channel in channels:
        inboxes.join(channel, channel)
        inboxes.put(channel, b"hello")
        inboxes.pop(channel)
    waiting = asyncio.gather(*map(inboxes.wait, channels), return_exceptions=True)
    await asyncio.sleep(0)
    now.return_value = 1000
    inboxes.expire()
    now.reset_mock()
    inboxes.expire()
    assert now.call_count == 1  # each visit reads the clock
    inboxes.close()
    await waiting


def test_each_membership_and_message_expires_at_its_own_time(now):
    emptied = {}
    inboxes = Inboxes(LIMITS, lambda group: emptied.setdefault(group, now()))
    joins = {0: ["early", "renewed", "unread"], 30: ["late"], 50: ["renewed"]}
    inboxes.put("unread", b"hello")
    for now.return_value in range(0, 200, 10):
        for name in joins.get(now(), ()):
            inboxes.join(name, name)
        inboxes.expire()
    assert emptied == {"unread": 60, "early": 100, "late": 130, "renewed": 150}
    assert not any(map(inboxes.in_use, emptied))
