"""Opens the connections of a node with `topics=None` when it first publishes or listens."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from gossip._link.limits import MEMBER_BYTES
from gossip._topics.limits import OVERHEAD_BYTES


class FirstUse:
    """Lets callers wait for the connections, and queues the messages of those that cannot wait.

    Args:
        connect: starts a task that ends when the members are connected.
        on_ready: called once, with the topic and the data of each queued message.

    Attributes:
        has_begun: whether `connect` was called.
    """

    def __init__(
        self,
        connect: Callable[[], asyncio.Task[None]],
        on_ready: Callable[[list[tuple[bytes, bytes]]], None],
    ) -> None:
        self.has_begun = False
        self._connect = connect
        self._on_ready = on_ready
        self._messages: list[tuple[bytes, bytes]] = []
        self._size = 0
        self._ready = asyncio.Event()

    async def wait(self) -> None:
        self._begin()
        await self._ready.wait()

    def queue(self, topic: bytes, data: bytes) -> None:
        self._begin()
        is_full = self._size > MEMBER_BYTES
        self._messages.append((topic, data))
        self._size += len(data) + OVERHEAD_BYTES
        if is_full:
            self._end()

    def _begin(self) -> None:
        if not self.has_begun:
            self.has_begun = True
            self._connect().add_done_callback(lambda _: self._end())

    def _end(self) -> None:
        if not self._ready.is_set():
            self._ready.set()
            self._on_ready(self._messages)
