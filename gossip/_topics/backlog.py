"""Keeps a node's first messages for the members whose connections are still being opened."""

from __future__ import annotations

import asyncio
from contextvars import Context

from gossip._link.limits import MEMBER_BYTES
from gossip._topics import limits


class Backlog:
    """One queue for all those members. It has every topic, because their subscriptions are unknown.

    Attributes:
        members: the names of the members that will get the messages.
        messages: the topic and the data of each.
        is_complete: False if those members may have missed other messages than these.
    """

    def __init__(self) -> None:
        self.members: set[str] = set()
        self.messages: list[tuple[bytes, bytes]] = []
        self.is_complete = True
        self._size = 0
        self._timer: asyncio.TimerHandle | None = None

    def open(self, members: set[str], loop: asyncio.AbstractEventLoop) -> None:
        self.members = members
        if members:
            self._timer = loop.call_later(limits.BACKLOG_SECONDS, self.close, context=Context())

    def add(self, topic: bytes, data: bytes) -> None:
        if self._size > MEMBER_BYTES:
            self.is_complete = False
        else:
            self.messages.append((topic, data))
            self._size += len(data) + limits.OVERHEAD_BYTES

    def remove_member(self, name: str) -> None:
        self.members.discard(name)
        if not self.members:
            self.close()

    def close(self) -> None:
        self.members.clear()
        self.messages.clear()
        if self._timer is not None:
            self._timer.cancel()
