"""The public classes `Presence` and `PresenceEntry`, and the blocking twin of `Presence`."""

from __future__ import annotations

from collections.abc import AsyncGenerator, Generator, Iterator
from contextlib import contextmanager, suppress
from functools import cached_property, partial
from typing import Any

from gossip._app.presence.feature import Presences
from gossip._app.presence.table import PresenceChange, Table
from gossip._app.registry import Registry
from gossip._util.docstrings import documented_by
from gossip._util.validation import check_timeout
from gossip.errors import ClosedError, StateError, WrongTypeError


class PresenceEntry:
    """One entry, as `Presence.track` gives it."""

    def __init__(self, feature: Presences) -> None:
        self._feature = feature
        self._slot: int | None = None

    def _begin(self, name: str, topic: str, key: str, meta: Any) -> None:
        self._feature.app.node._require_running_loop()
        self._slot = self._feature.add(name, topic, key, meta)

    def update(self, meta: Any) -> None:
        """Replaces the `meta` of this entry. Raises StateError if the entry has ended."""
        self._feature.app.bridge.call(self._update, meta)

    def _update(self, meta: Any) -> None:
        self._feature.app.node._require_running_loop()
        if self._slot is None or self._feature.app.closed:
            raise StateError("this entry has ended, with its block or with the app")
        self._feature.update(self._slot, meta)

    def _end(self) -> None:
        slot, self._slot = self._slot, None
        if slot is not None and not self._feature.app.closed:
            self._feature.remove(slot)


class Presence:
    """Who is in which topic, in all members of an `App`. Each member has all entries in memory.

    The entries of another member are listed while this one has a connection to it. So they end
    with its process, and each side of a partition lists its own.
    """

    def __init__(self, features: Registry, name: str) -> None:
        self._features, self._name = features, name

    @cached_property
    def blocking(self) -> BlockingPresence:
        """The same presence for code that cannot await, such as a plain `def` endpoint."""
        return BlockingPresence(self)

    @contextmanager
    def track(self, topic: str, key: str, meta: Any = None) -> Iterator[PresenceEntry]:
        """Adds an entry for the duration of a block. Other members see it a moment later.

        Args:
            topic: such as a room.
            key: such as a user. A key has one entry for each block, so two tabs are two entries.
            meta: scalars, lists, tuples and dicts. It is copied.

        Raises:
            ArgumentError: the three have more than 4,096 bytes together, or a wrong type.
            NoRoomError: this member already has 100,000 entries.
        """
        feature = self._features.running(Presences)
        # `bridge.entered` would triple the objects that the garbage collector visits for an entry.
        entry = PresenceEntry(feature)
        try:
            feature.app.bridge.call(entry._begin, self._name, topic, key, meta)
            yield entry
        finally:  # also if Ctrl-C interrupts the wait for the loop
            feature.app.bridge.call_soon(entry._end)

    def who(self, topic: str) -> dict[str, list[Any]]:
        """Each key of a topic, with the `meta` of each of its entries. It asks no other member."""
        feature = self._features.running(Presences)
        return feature.app.bridge.call(self._table(feature, topic).who, topic)

    async def changes(self, topic: str) -> AsyncGenerator[PresenceChange]:
        """Yields all who are in a topic, and then each change, until the app stops.

        A slow reader gets several changes as one, and always reaches the state of `who`.
        """
        feature = self._features.running(Presences)
        bridge, table = feature.app.bridge, self._table(feature, topic)
        with bridge.entered(table.reading(topic)) as reader, suppress(ClosedError):
            while change := await bridge.run(reader.next):
                yield change

    def _table(self, feature: Presences, topic: str) -> Table:
        if not isinstance(topic, str):
            raise WrongTypeError(f"a topic must be a str, not {type(topic).__name__}")
        feature.app.node._require_open()
        return feature.tables[self._name]

    def __repr__(self) -> str:
        return f"<Presence {self._name} of app {self._features.name}>"


@documented_by(Presence)
class BlockingPresence:
    """A presence of a `gossip.blocking.App`; see `gossip.Presence`. Any thread may use it.

    Attributes:
        aio: the same presence for async code, on any event loop.
    """

    def __init__(self, aio: Presence) -> None:
        self.aio: Presence = aio

    @contextmanager
    def track(self, topic: str, key: str, meta: Any = None) -> Iterator[PresenceEntry]:
        with self.aio.track(topic, key, meta) as entry:
            yield entry

    def who(self, topic: str) -> dict[str, list[Any]]:
        return self.aio.who(topic)

    def changes(self, topic: str, *, timeout: float | None = None) -> Generator[PresenceChange]:
        """Like `gossip.Presence.changes`. It also ends after `timeout` seconds without a change."""
        check_timeout(timeout)
        feature = self.aio._features.running(Presences)
        bridge, table = feature.app.bridge, self.aio._table(feature, topic)
        with bridge.entered(table.reading(topic)) as reader, suppress(ClosedError):
            while change := bridge.wait(partial(reader.next, timeout)):
                yield change

    def __repr__(self) -> str:
        return repr(self.aio)
