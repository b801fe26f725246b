"""Replicated state of one node for its user: the core's rows as maps and records, without I/O.

The driver or the simulator passes a `Reach`, through which the core is called.
"""

from __future__ import annotations

from collections.abc import (
    Callable,
    Collection,
    ItemsView,
    Iterator,
    Mapping,
    MutableMapping,
    ValuesView,
)
from typing import TYPE_CHECKING, Protocol, TypeVar

from gossip._checks import checked_name, checked_payload, value_errors
from gossip._kept import Kept
from gossip.errors import ArgumentError, ClockError, NoRoomError, WrongTypeError
from gossip.members import Status, decode_name, encode_name
from gossip.records import Change, Record, RecordChanged, RecordDeleted, RecordsSnapshot

if TYPE_CHECKING:
    from gossip._core import RecordRow, Records

T = TypeVar("T")

ANSWERS_BYTES_MAX = 1 << 24
"""Of the records in all answers that a node keeps, where each counts as its value and 512 more."""

PREFIXES_MAX = 1024
"""Of which a node remembers the last change."""


class Answers(Kept):
    """What was read of the records of a node, until one of them changes."""

    def __init__(self, version: Callable[[], int]) -> None:
        super().__init__(version)
        self.index = version
        """The index of the last change of any record; 0 if only the core can say."""
        self._bytes = 0
        self._changes: dict[tuple[bytes, bytes | None], tuple[int, int]] = {}

    def last_change(self, reach: Reach, prefix: bytes, owner: bytes | None) -> int:
        """Looks only at the records that have changed since the same was asked."""
        now = self.index()
        if not now:
            return reach.look().changed(prefix, owner, 0)
        seen, index = self._changes.get((prefix, owner), (0, 0))
        if seen != now:
            records = reach.look()
            index = records.changed(prefix, owner, seen) or index
            if 0 < seen < records.forgotten:  # a removal since then may have left no trace
                index = records.changed(prefix, owner, 0)
            if not seen and len(self._changes) >= PREFIXES_MAX:
                self._changes.clear()
            self._changes[prefix, owner] = now, index
        return index

    def count(self, records: Collection[Record]) -> None:
        """Call it while an answer is made of these. If there is no room for it, it is not kept, and
        the earlier ones are dropped."""
        self._bytes += sum(len(record.value) for record in records) + 512 * len(records)
        if self._bytes > ANSWERS_BYTES_MAX:
            self._bytes = 0
            self.drop()


class Reach(Protocol):
    """Calls the core of a running node. Both methods raise StateError if the node does not run."""

    answers: Answers

    def look(self) -> Records:
        """To read: any thread may."""

    def put(self, call: Callable[[Records, int], T]) -> T:
        """To write: the call is given the time."""


def checked_key(key: str) -> bytes:
    if not isinstance(key, str):
        raise WrongTypeError(f"the key of a record must be a string, not {key!r}")
    if not key:
        raise ArgumentError("the key of a record must not be empty")
    try:
        return encode_name(key)
    except UnicodeEncodeError:
        raise ArgumentError(f"the key {key!r} cannot be encoded as UTF-8") from None


def checked_prefix(prefix: str) -> bytes:
    return checked_key(prefix) if prefix != "" else b""


def record_of(row: RecordRow) -> Record:
    owner, key, value, failed, index, _ = row
    status = Status.FAILED if failed else Status.ALIVE
    return Record(decode_name(owner), decode_name(key), value or b"", status, index)


class Cursor:
    """A position in the changes, of one owner or of all. A slow reader may miss values that were
    replaced, but no key.
    """

    def __init__(self, reach: Reach, prefix: bytes = b"", owner: bytes | None = None) -> None:
        self._reach = reach
        self.prefix = prefix
        self._owner = owner
        self._place = (0, 0, 0)
        self._begun: dict[tuple[bytes, bytes], RecordRow] | None = {}

    @property
    def index(self) -> int:
        """That of the last change that it has seen."""
        return self._place[0]

    def look(self) -> list[Change] | None:
        """The next changes, a few at once; none: there are no more now; None: look on."""
        seen = self._reach.look().changes(self.prefix, self._owner, *self._place)
        if seen is None:
            self._place, self._begun = (0, 0, 0), {}
            return None
        self._place, more, rows = seen
        if self._begun is None:
            return [change_of(row) for row in rows] or (None if more else [])
        for row in rows:
            place = row[0], row[1]
            self._begun.pop(place, None)  # a later change stands later
            if row[2] is not None:
                self._begun[place] = row
        if more:
            return None
        records = tuple(record_of(row) for row in self._begun.values())
        self._begun = None
        return [RecordsSnapshot(records, self._place[0])]

    def all(self) -> list[Change]:
        """All changes since the last call."""
        changes: list[Change] = []
        while (found := self.look()) != []:
            changes += found or []
        return changes

    def snapshot(self) -> RecordsSnapshot:
        """All there are now; only for the first look."""
        while True:
            found = self.look()
            if found:
                assert isinstance(found[0], RecordsSnapshot)
                return found[0]

    def any(self) -> bool:
        """Whether there is a record now; only for the first look."""
        while (found := self.look()) is None:
            if self._begun:
                return True
        return bool(found and isinstance(found[0], RecordsSnapshot) and found[0].records)


def change_of(row: RecordRow) -> Change:
    if row[2] is None:
        return RecordDeleted(decode_name(row[0]), decode_name(row[1]))
    return RecordChanged(record_of(row))


class _Items(ItemsView[str, bytes]):
    """Keys and values of one moment: records may come and go while somebody iterates."""

    _mapping: RecordsOf

    def __iter__(self) -> Iterator[tuple[str, bytes]]:
        return iter([(record.key, record.value) for record in self._mapping._all()])


class _Values(ValuesView[bytes]):
    """The same without the keys."""

    _mapping: RecordsOf

    def __iter__(self) -> Iterator[bytes]:
        return iter([record.value for record in self._mapping._all()])


class RecordsOf(Mapping[str, bytes]):
    """The records of one node as a map, as they are at each moment.

    They can change between two calls, whatever thread calls. So copy them with `dict(map.items())`:
    `dict(map)` asks for one key after the other, and raises KeyError if one has gone.
    """

    def __init__(self, reach: Reach, owner: str) -> None:
        self.owner = owner
        self._reach = reach

    def __getitem__(self, key: str) -> bytes:
        record = self.record(key)
        if record is None:
            raise KeyError(key)
        return record.value

    def record(self, key: str) -> Record | None:
        """The record with this key, if there is one, with the index of its last change."""
        kept, question = self._reach.answers, (self.owner, key)
        return kept.known(question) or kept.get(question, self._record, key)

    def _record(self, key: str) -> Record | None:
        row = self._reach.look().get(encode_name(self.owner), checked_key(key))
        if row is None:
            return None
        record = record_of(row)
        self._reach.answers.count([record])
        return record

    def __iter__(self) -> Iterator[str]:
        return iter([record.key for record in self._all()])

    def __len__(self) -> int:
        return self._reach.look().count(encode_name(self.owner))

    def items(self) -> ItemsView[str, bytes]:
        return _Items(self)

    def values(self) -> ValuesView[bytes]:
        return _Values(self)

    def _all(self) -> tuple[Record, ...]:
        return Cursor(self._reach, owner=encode_name(self.owner)).snapshot().records

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.owner or 'records'}>"


class Writable(RecordsOf, MutableMapping[str, bytes]):
    """Records that this node writes: its own, or the shared ones, whose owner is ""."""

    _followed: bytes | None = None
    """Whose are looked for and watched; None: those of all nodes."""

    def __setitem__(self, key: str, value: bytes) -> None:
        """Writes a record. This node sees it at once, the others a moment later.

        Raises:
            ArgumentError: the key or the value is too long.
            NoRoomError: there are too many records; nothing has changed.
            ClockError: the record is shared, and this node's clock is days off.
        """
        name, data = checked_key(key), checked_payload(value, "the value of a record")
        self._write(name, data)

    def __delitem__(self, key: str) -> None:
        if not self._write(checked_key(key), None):
            raise KeyError(key)

    def clear(self) -> None:
        """Deletes all that are here now."""
        for key in self:
            self._write(encode_name(key), None)

    def _write(self, key: bytes, value: bytes | None) -> bool:
        shared = not self.owner
        try:
            with value_errors():
                return self._reach.put(lambda records, now: records.put(key, value, shared, now))
        except PermissionError as error:
            raise ClockError(str(error)) from None
        except RuntimeError as error:
            if type(error) is not RuntimeError:
                raise
            raise NoRoomError(str(error)) from None

    def find(self, prefix: str = "") -> list[Record]:
        """The records whose keys begin with `prefix`, sorted by key and owner."""
        kept, question = self._reach.answers, (self._followed is None, prefix)
        return [*(kept.known(question) or kept.get(question, self._find, prefix))]

    def _find(self, prefix: str) -> list[Record]:
        found = self.cursor(prefix).snapshot().records
        self._reach.answers.count(found)
        return sorted(found, key=lambda record: (record.key, record.owner))

    def cursor(self, prefix: str = "") -> Cursor:
        """A cursor over the changes of these records, for programs that look for themselves."""
        return Cursor(self._reach, checked_prefix(prefix), self._followed)

    def kept(self) -> Kept:
        """Keeps what a program makes of records until one of them changes, whoever owns it."""
        return Kept(self._reach.look().version)

    def index_of(self, prefix: str) -> int:
        """The index of the last change of a record under this prefix; 0 if there never was one."""
        return self._reach.answers.last_change(self._reach, checked_prefix(prefix), self._followed)

    @property
    def index(self) -> int:
        """The index of the last change of any record at this node."""
        return self._reach.answers.index() or self._reach.look().index


class SharedRecords(Writable):
    """Those that every node may write."""

    _followed = b""

    def __init__(self, reach: Reach) -> None:
        super().__init__(reach, "")

    # For agents, which check a restore or an import before they write it.

    @property
    def room(self) -> int:
        """Bytes that are left for records. Below 0, writes raise NoRoomError."""
        return self._reach.look().room

    def growth(self, key: str, value: bytes | None) -> int | None:
        """By how many bytes a write, or with None a deletion, would lower `room`. Returns None if
        the write would change nothing. Writes nothing.

        Raises:
            ArgumentError: the key or the value is too long, for this node or for another member.
            ClockError: this node's clock is days off.
        """
        try:
            with value_errors():
                return self._reach.look().growth(checked_key(key), value)
        except PermissionError as error:
            raise ClockError(str(error)) from None

    def scan(self, prefix: str) -> Iterator[list[str]]:
        """The keys under a prefix, in slices that each take little time and memory. If records
        change between two slices, a key can come twice."""
        name, place, more = checked_prefix(prefix), (0, 0, 0), True
        while more:
            seen = self._reach.look().changes(name, b"", *place)
            place, more, rows = seen or ((0, 0, 0), True, [])  # None: the place is forgotten
            yield [decode_name(row[1]) for row in rows if row[2] is not None]


class OwnRecords(Writable):
    """Those of this node, which it alone writes; and a look at all others."""

    def of(self, name: str) -> RecordsOf:
        """The records of another node as a map that you can only read. Empty if it has none."""
        return RecordsOf(self._reach, checked_name(name))

    @property
    def shared(self) -> SharedRecords:
        """The records that every node may write; the last writer wins."""
        return SharedRecords(self._reach)
