"""Value types of the replicated state: records and their change events."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import TypeAlias

from gossip._util.jsonable import Jsonable
from gossip.events import EventBase
from gossip.members import Status


@dataclass(frozen=True, slots=True)
class Record(Jsonable):
    """One record of the replicated state.

    Attributes:
        owner: the name of the node that wrote it; empty for a shared record.
        key: the key.
        value: the value.
        status: `alive`, or `failed` while its owner is marked as failed.
        index: this node's change counter at the record's last change. It is local, and cannot be
            compared between nodes.
    """

    owner: str
    key: str
    value: bytes
    status: Status = Status.ALIVE
    index: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True)
class RecordsSnapshot(EventBase):
    """All watched records, in the order of their last changes.

    It is the first item of a watch. It is sent again if a very slow reader has missed deletions:
    replace your copy of the records with it.
    """

    records: tuple[Record, ...]
    index: int


@dataclass(frozen=True, slots=True)
class RecordChanged(EventBase):
    """A record is new, has a new value, or its owner failed or is back."""

    record: Record


@dataclass(frozen=True, slots=True)
class RecordDeleted(EventBase):
    """A record is gone: its owner deleted it, left the pool, or was reaped."""

    owner: str
    key: str


Change: TypeAlias = RecordsSnapshot | RecordChanged | RecordDeleted
