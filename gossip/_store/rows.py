"""The values that the store, its engines and its users exchange."""

from __future__ import annotations

from typing import Final, NamedTuple

FORMAT: Final = 1
"""The version of the tables, and of the rows in them."""


class StoreError(Exception):
    """The store failed or did not answer. A write may have been applied, or may be later."""


class Conflict(StoreError):
    """The row does not have the expected version, so it was not written."""


class Unreachable(StoreError):
    """The connection has failed, for a cause that may pass, such as a restart or a failover."""


class Cancelled(Unreachable):
    """A statement was cancelled. Its writes may be visible, although no standby has them."""


class DiskFull(StoreError):
    """The store has no room for a write."""


class Damaged(StoreError):
    """A part of the store cannot be read. Other requests may still succeed."""


class Row(NamedTuple):
    """A row of one space. The user of the space gives `used` and `mark` their meaning.

    Attributes:
        version: random, and new after each write; 0 if there is no row.
        value: None if there is no row, or if the reader did not ask for the value.
    """

    key: bytes
    version: int = 0
    value: bytes | None = None
    used: int = 0
    mark: int = 0


class Swap(NamedTuple):
    """A compare-and-set of one row.

    Attributes:
        old: the version that the row must have; 0 if there must be no row.
        new: its next version; 0 deletes the row.
        value: None keeps the value.
    """

    space: str
    key: bytes
    old: int
    new: int
    value: bytes | None
    used: int = 0
    mark: int = 0


class Get(NamedTuple):
    """A read of one row. The value is left out if the row has the version `unless`."""

    space: str
    key: bytes
    unless: int = 0
