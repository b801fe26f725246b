"""Keeps the shared records of `node.state` in the store, for a start after all workers stopped.

The rows are loaded before the node joins. Then each node saves every change that it sees, unless
the row already has that write or a later one. docs/internals/store.md describes the rows.
"""

from __future__ import annotations

import asyncio
import logging
import struct
import time
from contextlib import suppress
from typing import TYPE_CHECKING

from gossip._io import clock, limits
from gossip._io.cleanup_steps import close_all
from gossip._io.tasks import cancel_and_wait
from gossip._runtime.storage.uptime import FIRST_HOUR, resume_point, tombstone_cutoff
from gossip._store.rows import Conflict, Row, StoreError
from gossip._store.store import Store
from gossip.errors import ConfigError

if TYPE_CHECKING:
    from gossip._core import RecordRow, Records
    from gossip._runtime.drivers.layer_interface import DriverInterface

_log = logging.getLogger("gossip")

_SPACE = "records"
_HOURS = "store", b"hours"
_HOUR = struct.Struct(">qq")
_STAMP_BYTES = 12
_DELETED = 1


class StoredRecords:
    def __init__(self, store: Store, records: Records, host: DriverInterface) -> None:
        self._store, self._records, self._driver = store, records, host
        self._cursor = (0, 0, 0)
        self._hour = self._outdated = 0
        self._restamped: set[int] = set()  # versions of rows whose stamp was far in the future
        self._task: asyncio.Task[None] | None = None

    async def load(self) -> None:
        """Raises ConfigError."""
        try:
            await self._load()
        except StoreError as error:
            raise ConfigError({"store": str(error)}) from None

    async def _load(self) -> None:
        now = int(time.time())
        # The hours come first: another worker may be removing outdated rows, and then updates them.
        if ran := _hours(await self._store.get(*_HOURS)):
            at = min(ran[-1][1], now)
            hours, doubt = resume_point(ran, at, now)
            since = tombstone_cutoff(ran, hours, at)
            self._records.resume(hours, doubt, since, clock.monotonic_ns())
        async for page in self._store.scan(_SPACE):
            for row in page:
                self._load_row(row)

    def _load_row(self, row: Row) -> None:
        value = None if row.mark == _DELETED else (row.value or b"")[_STAMP_BYTES:]
        try:
            self._records.load([(row.key, value, _stamp(row))], clock.monotonic_ns())
        except ValueError as error:
            self._store.report_unreadable(_SPACE, row.key, str(error))
            return
        if (loaded := self._records.get(b"", row.key)) and loaded[5] < _stamp(row):
            self._restamped.add(row.version)

    def start(self) -> None:
        self._task = self._driver.tasks.start(self._write_loop())

    def abandon(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def close(self) -> None:
        """Saves the last changes."""
        if self._task is not None:
            await close_all(lambda: cancel_and_wait(self._task), self._save_last_changes)

    async def _save_last_changes(self) -> None:
        try:
            async with asyncio.timeout(limits.DISK_END_SECONDS):
                await self._save_changes()
        except (StoreError, TimeoutError) as error:
            text = "%s: the last changes of shared records are not saved: %s"
            _log.error(text, self._driver.name, str(error) or "the store does not answer")

    async def _write_loop(self) -> None:
        while True:
            await asyncio.sleep(limits.STATE_FILE_PAUSE)
            with suppress(StoreError):  # the store reports it, and the next round tries again
                # Saved hours declare the rows current, so they must be older than this check.
                hours = self._records.hours(clock.monotonic_ns()) or FIRST_HOUR
                if (outdated := self._records.outdated) != self._outdated:
                    await self._remove_outdated()
                    self._outdated, self._hour = outdated, 0
                await self._save_changes()
                if (now := int(clock.wall())) // 3600 != self._hour:
                    await self._prune(await self._count_hour(hours, now))
                    self._hour = now // 3600

    async def _save_changes(self) -> None:
        more = True
        while more:
            seen = self._records.changes(b"", True, *self._cursor)
            cursor, more, changes = seen or ((0, 0, 0), True, [])
            await self._save([each for each in changes if each[5]])
            self._cursor = cursor

    async def _save(self, changes: list[RecordRow]) -> None:
        while changes:
            rows = await self._store.get_many(_SPACE, [each[1] for each in changes])
            writes = [
                (change, self._write(change, row.version))
                for change, row in zip(changes, rows, strict=True)
                if change[5] > _stamp(row) or row.version in self._restamped
            ]
            changes = []
            for change, write in writes:
                try:
                    await write
                except Conflict:
                    changes.append(change)

    def _write(self, change: RecordRow, version: int) -> asyncio.Future[int]:
        _, key, value, _, _, stamp = change
        used, mark = int.from_bytes(stamp[:6]), _DELETED if value is None else 0
        return self._store.swap(_SPACE, key, version, stamp + (value or b""), used=used, mark=mark)

    async def _count_hour(self, hours: int, now: int) -> int:
        """Returns the Unix time from which tombstones are kept."""
        while True:
            row = await self._store.get(*_HOURS)
            ran = sorted({**dict(_hours(row)), hours: now}.items())
            since = tombstone_cutoff(ran, hours, now)
            value = b"".join(_HOUR.pack(hour, at) for hour, at in ran if at >= since)
            with suppress(Conflict):
                await self._store.swap(*_HOURS, row.version, value)
                self._records.resume(hours, False, since, clock.monotonic_ns())
                return since

    async def _prune(self, since: int) -> None:
        async for page in self._store.scan(_SPACE, values=False):
            expired = [row for row in page if row.mark == _DELETED and row.used < since * 1000]
            for write in [self._store.swap(_SPACE, r.key, r.version, None) for r in expired]:
                with suppress(Conflict):
                    await write

    async def _remove_outdated(self) -> None:
        """Moves the rows aside that the core has dropped. It fetches the valid ones again."""
        why = "the pool ran for over two days without the store, and may have deleted the record"
        before = (clock.wall() - limits.STATE_FILE_SECONDS) * 1000
        async for page in self._store.scan(_SPACE):
            for row in page:
                if row.mark != _DELETED and row.used < before and not self._has(row.key):
                    value = (row.value or b"")[_STAMP_BYTES:]
                    await self._store.keep_loser(_SPACE, row.key, value, why)
                    with suppress(Conflict):
                        await self._store.swap(_SPACE, row.key, row.version, None)

    def _has(self, key: bytes) -> bool:
        record = self._records.get(b"", key)
        return record is not None and record[2] is not None


def _stamp(row: Row) -> bytes:
    return (row.value or b"")[:_STAMP_BYTES]


def _hours(row: Row) -> list[tuple[int, int]]:
    value = row.value or b""
    return [] if len(value) % _HOUR.size else [*_HOUR.iter_unpack(value)]
