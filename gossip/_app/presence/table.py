"""The entries of one presence from all members, and the readers of its changes."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Any, NamedTuple

from gossip._app.values.codec import pack, unpack
from gossip._io.slices import Sliced, free_in_slices

_NO_META = pack(None)


class PresenceChange(NamedTuple):
    """How a topic differs from the previous change that this reader got.

    Attributes:
        joined: the keys that are new or whose entries have changed, as `Presence.who` gives them.
        left: the keys whose last entry has ended.
    """

    joined: dict[str, list[Any]]
    left: set[str]


class Reader:
    """Collects the changes of one topic for one consumer. Unread changes of a key are merged, so
    the memory depends on the size of the topic, not on how slowly the consumer reads."""

    def __init__(self, table: Table, topic: str) -> None:
        self._table, self._topic = table, topic
        # The changed keys, and whether each was present at the last read.
        self._changed = dict.fromkeys(table.topics.get(topic, ()), False)
        self._first = True
        self.wake = asyncio.Event()

    def note(self, key: str, was_present: bool, is_present: bool) -> None:
        if not self._changed.setdefault(key, was_present) and not is_present:
            del self._changed[key]
        self.wake.set()

    async def next(self, timeout: float | None = None) -> PresenceChange | None:
        """Waits for the next change. Returns None after the timeout, or when the app has closed."""
        while await self._wait(timeout):
            is_first, self._first = self._first, False
            change = await self._take_changes()
            if (is_first or change.joined or change.left) and not self._table.closed:
                return change
        return None

    async def _wait(self, timeout: float | None) -> bool:
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                while not (self._first or self._changed or self._table.closed):
                    self.wake.clear()
                    await self.wake.wait()
        return bool(self._first or self._changed) and not self._table.closed

    async def _take_changes(self) -> PresenceChange:
        """A key stays in `_changed` until it is read, so that `note` can merge its changes."""
        change = PresenceChange({}, set())
        async for key in Sliced([*self._changed]):
            if self._changed.pop(key, None) is None:
                continue
            if entries := self._table.topics.get(self._topic, {}).get(key):
                change.joined[key] = _metas(entries)
            else:
                change.left.add(key)
        if not self._changed:
            self._changed = {}  # a dict does not shrink
        return change


class Table:
    """The entries of all members for one presence.

    Each `meta` is stored encoded, so callers get their own copies, and the garbage collector has
    fewer objects to visit.

    Attributes:
        topics: the encoded `meta` of each entry, as `topics[topic][key][entry ID]`.
    """

    def __init__(self) -> None:
        self.topics: dict[str, dict[str, dict[int, bytes]]] = {}
        self._readers: dict[str, dict[Reader, None]] = {}
        self.entries = self.readers = self.changes = 0
        self.closed = False

    def who(self, topic: str) -> dict[str, list[Any]]:
        return {key: _metas(entries) for key, entries in self.topics.get(topic, {}).items()}

    def put(self, topic: str, key: str, id: int, meta: bytes) -> None:
        entries = self.topics.setdefault(topic, {}).setdefault(key, {})
        was_present = bool(entries)
        self.entries += id not in entries
        entries[id] = meta
        self._note(topic, key, was_present, True)

    def remove(self, topic: str, key: str, id: int) -> None:
        keys = self.topics[topic]
        del keys[key][id]
        if not keys[key]:
            del keys[key]
        if not keys:
            del self.topics[topic]
        self.entries -= 1
        self._note(topic, key, True, key in keys)

    def _note(self, topic: str, key: str, was_present: bool, is_present: bool) -> None:
        self.changes += 1
        for reader in self._readers.get(topic, ()):
            reader.note(key, was_present, is_present)

    @contextmanager
    def reading(self, topic: str) -> Iterator[Reader]:
        reader, readers = Reader(self, topic), self._readers.setdefault(topic, {})
        readers[reader] = None
        self.readers += 1
        try:
            yield reader
        finally:
            self.readers -= 1
            del readers[reader]
            if not readers:
                del self._readers[topic]

    def close(self) -> None:
        topics, self.closed, self.topics = self.topics, True, {}
        free_in_slices(max(topics.values(), key=len, default={}))
        free_in_slices(topics)
        for readers in self._readers.values():
            for reader in readers:
                reader.wake.set()


def _metas(entries: dict[int, bytes]) -> list[Any]:
    return [None if meta == _NO_META else unpack(meta) for meta in entries.values()]
