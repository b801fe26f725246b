"""Reads the records under a prefix in batches: first those that exist, then their changes. No I/O.

Records may change between any two batches.
"""

from __future__ import annotations

from bisect import bisect
from collections.abc import Callable, Iterator
from itertools import chain
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from gossip.records import Change, Record, RecordChanged, RecordDeleted, RecordsSnapshot

if TYPE_CHECKING:
    from gossip._core import Records

SORTED_AT_ONCE = 1024
"""About this many records of a snapshot are sorted in one step."""

_SAMPLE_GAP = 32
_START = 0, 0, 0

_index = attrgetter("index")
_identity = attrgetter("key", "owner")


class _Listing:
    """The records that existed when a cursor began, and the changes since then."""

    def __init__(self) -> None:
        self._runs: list[list[Record]] = [[]]  # in the order of the keys
        self._changes: dict[tuple[str, str], Record | RecordDeleted] = {}  # the oldest first

    def add(self, batch: list[Record | RecordDeleted], begun: int) -> None:
        """begun: the newest index when the cursor began. The core reports each later change again
        when it has listed all keys."""
        existing = [each for each in batch if type(each) is Record and each.index <= begun]
        if len(self._runs[-1]) >= SORTED_AT_ONCE:
            self._runs.append([])
        self._runs[-1] += existing
        if len(existing) < len(batch):
            for each in batch:
                if type(each) is not Record or each.index > begun:
                    self._changes.pop(_identity(each), None)
                    self._changes[_identity(each)] = each

    def records(self) -> list[Record]:
        """In the order of the keys, apart from the changed ones."""
        return self._unchanged([*chain.from_iterable(self._runs)]) + self._changed()

    def sort_by_index(self) -> Iterator[tuple[Record, ...] | None]:
        """Yields None between its steps, and the records last. It sorts each run, and then merges
        one range of indexes in each step. A sample of the indexes gives ranges of equal size."""
        if len(self._runs) == 1:
            yield tuple(sorted(self.records(), key=_index))
            return
        sample: list[int] = []
        for run in self._runs:
            yield None
            run.sort(key=_index)
            sample += map(_index, run[::-_SAMPLE_GAP])
        sample.sort(reverse=True)
        merged: list[Record] = []
        for last in reversed(sample[:: SORTED_AT_ONCE // _SAMPLE_GAP]):
            yield None
            part: list[Record] = []
            for run in self._runs:
                end = bisect(run, last, key=_index)
                part += run[:end]
                del run[:end]
            merged += sorted(self._unchanged(part), key=_index)
        merged += self._changed()
        yield None
        records = tuple(merged)
        yield None  # freeing the list takes as long as copying it
        yield records

    def _unchanged(self, records: list[Record]) -> list[Record]:
        changes = self._changes
        return [each for each in records if _identity(each) not in changes] if changes else records

    def _changed(self) -> list[Record]:
        return [each for each in self._changes.values() if type(each) is Record]


class Cursor:
    """A position in the change log, for the shared records or for those of all nodes. A slow reader
    may skip values that were overwritten, but never misses a key."""

    def __init__(self, records: Callable[[], Records], prefix: bytes, shared: bool) -> None:
        self._records = records
        self.prefix = prefix
        self._shared = shared
        self._position: tuple[Any, ...] = _START
        self._is_behind = False  # whether the last batch has left changes unread
        self._listing: _Listing | None = _Listing()  # None unless a snapshot is due
        self._sorting: Iterator[tuple[Record, ...] | None] | None = None

    @property
    def index(self) -> int:
        """The index of the last change that this cursor has read."""
        index: int = self._position[0]
        return index

    def _read(self) -> list[Record | RecordDeleted]:
        """Reads a batch. A cursor that is too far behind starts again with a snapshot."""
        found = self._records().changes(
            self.prefix, self._shared, *self._position, values_only=True, objects=True
        )
        if found is None:
            self._listing = _Listing()
        self._position, self._is_behind, batch = found or (_START, True, [])
        return batch

    def _extend_listing(self) -> _Listing:
        batch = self._read()
        assert self._listing is not None
        self._listing.add(batch, begun=self._position[2])
        return self._listing

    def look(self) -> list[Change] | None:
        """Returns the next batch of changes: [] if there are no more, None if the caller should
        call again. The first result is a `RecordsSnapshot`."""
        if self._listing is None:
            return [*map(_change_of, self._read())] or (None if self._is_behind else [])
        if self._sorting is None:
            listing = self._extend_listing()
            if self._is_behind:
                return None
            self._sorting = listing.sort_by_index()
        if (records := next(self._sorting)) is None:
            return None
        self._listing = self._sorting = None
        return [RecordsSnapshot(records, self.index)]

    def one_by_one(self) -> Iterator[Change | None]:
        """Yields the changes up to the present index, and None between other steps, so that a
        caller can pause anywhere. A new cursor yields the existing records as changes. Only one
        that has fallen too far behind yields a snapshot."""
        index = self._records().index
        if self._position is _START and not self._is_behind:
            self._listing = None
        while True:
            if self._listing is None:
                yield from map(_change_of, self._read())
            else:
                yield from self.look() or ()
            if self._listing is None and (self.index >= index or not self._is_behind):
                return
            yield None

    def all(self) -> list[Change]:
        """All changes since the last call."""
        changes: list[Change] = []
        while (found := self.look()) != []:
            changes += found or []
        return changes

    def records(self) -> list[Record]:
        """Returns all current records, mostly in the order of their keys. Only valid on a new
        cursor."""
        while True:
            listing = self._extend_listing()
            if not self._is_behind:
                self._listing = None
                return listing.records()

    def snapshot(self) -> RecordsSnapshot:
        """Returns all current records. Only valid on a new cursor."""
        return RecordsSnapshot(tuple(sorted(self.records(), key=_index)), self.index)


def _change_of(found: Record | RecordDeleted) -> Change:
    return RecordChanged(found) if isinstance(found, Record) else found
