"""Reads the records under a prefix in batches: first those that exist, then their changes. No I/O.

Records may change between any two batches.
"""

from __future__ import annotations

from bisect import bisect, bisect_left
from collections.abc import Callable, Iterator
from itertools import chain
from operator import attrgetter
from typing import TYPE_CHECKING, Any

from gossip.members import encode_name
from gossip.records import Change, Record, RecordChanged, RecordDeleted, RecordsSnapshot

if TYPE_CHECKING:
    from gossip._core import Records

SORTED_AT_ONCE = 1024
"""About this many records of a snapshot are sorted in one step."""

_SAMPLE_GAP = 32
_START = 0, 0, 0

_index = attrgetter("index")
_identity = attrgetter("key", "owner")


def _key_bytes(record: Record | RecordDeleted) -> bytes:
    return encode_name(record.key)


class _Listing:
    """The records that existed when a cursor began, and the changes since then."""

    def __init__(self) -> None:
        self._listed: list[Record] = []  # in the order of `_key_bytes`
        self._changes: dict[tuple[str, str], Record | RecordDeleted] = {}  # the oldest first
        # The unchanged records, as far as they are sorted by index, and the limit of each part.
        self._parts: list[list[Record]] = []
        self._limits: list[int] = []
        self._runs: list[list[Record]] = []  # sorted, and not yet merged into the parts
        self._sample: list[int] = []  # of their indexes
        self._sorted_count = 0

    def add(self, batch: list[Record | RecordDeleted], begun: int) -> None:
        """begun: the newest index when the cursor began. The core reports each later change again
        when it has listed all keys."""
        existing = [each for each in batch if type(each) is Record and each.index <= begun]
        self._listed += existing
        if len(existing) == len(batch):
            return
        for each in batch:
            if type(each) is not Record or each.index > begun:
                if self._changes.pop(_identity(each), None) is None and self._parts:
                    self._remove_from_parts(each)
                self._changes[_identity(each)] = each

    def records(self) -> list[Record]:
        """In the order of the keys, apart from the changed ones."""
        return self._unchanged(self._listed) + self._changed()

    def sort_some(self) -> tuple[Record, ...] | None:
        """One step towards all records by index, which the last step returns. The first steps sort
        one run each. The others merge one range of indexes, whose limit the sample gives."""
        if len(self._listed) <= SORTED_AT_ONCE:
            return tuple(sorted(self.records(), key=_index))
        if run := self._listed[self._sorted_count : self._sorted_count + SORTED_AT_ONCE]:
            self._sorted_count += len(run)
            run.sort(key=_index)
            self._runs.append(run)
            self._sample += map(_index, run[::-_SAMPLE_GAP])
            self._sample.sort()
        elif some := self._sample[: SORTED_AT_ONCE // _SAMPLE_GAP]:
            del self._sample[: len(some)]
            self._merge_up_to(some[-1])
        else:
            return tuple(chain(*self._parts, self._changed()))
        return None

    def free_some(self) -> bool:
        """Returns whether more is left. This may hold the last references to the records."""
        del self._listed[-SORTED_AT_ONCE:], self._parts[-1:]
        return bool(self._listed or self._parts)

    def _merge_up_to(self, limit: int) -> None:
        part: list[Record] = []
        for run in self._runs:
            end = bisect(run, limit, key=_index)
            part += run[:end]
            del run[:end]
        self._parts.append(sorted(self._unchanged(part), key=_index))
        self._limits.append(limit)

    def _remove_from_parts(self, change: Record | RecordDeleted) -> None:
        key, listed = _key_bytes(change), self._listed
        first, end = bisect_left(listed, key, key=_key_bytes), bisect(listed, key, key=_key_bytes)
        for old in listed[first:end]:
            if old.owner == change.owner and old.index <= self._limits[-1]:
                part = self._parts[bisect_left(self._limits, old.index)]
                del part[bisect_left(part, old.index, key=_index)]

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
        self._spent: _Listing | None = None  # that of the last snapshot, until it is freed

    @property
    def index(self) -> int:
        """The index of the last change that this cursor has read."""
        index: int = self._position[0]
        return index

    @property
    def prepares_snapshot(self) -> bool:
        """Whether `look` lists or sorts. That ends, unlike catching up with a writer."""
        return self._listing is not None and not (self.index and self._is_behind)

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
            if self._spent is not None and not self._spent.free_some():
                self._spent = None
            changes = [*map(_change_of, self._read())]
            return changes or (None if self._is_behind or self._spent else [])
        listing = self._extend_listing()
        if self._is_behind or (records := listing.sort_some()) is None:
            return None
        self._listing, self._spent = None, listing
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
                self._spent = None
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
