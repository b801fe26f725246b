"""The rows of rate limits in the store; see docs/internals/protocol/rate-limits.md.

Each member appends the rows that have changed to a *log* of its own, so members never compete for a
row of the store. Copies of a row merge in any order. Nothing is deleted before another segment has
the same rows, or they have expired.
"""

from __future__ import annotations

import asyncio
import re
import struct
import time
from collections.abc import Callable, Iterable
from contextlib import suppress

from gossip._app import limits
from gossip._io import clock
from gossip._io.slices import Sliced
from gossip._native.limiter import Limiter
from gossip._store.rows import Conflict
from gossip._store.store import Store

_FORMAT = 1
_HEADER = struct.Struct(">BQ")  # the format, and the Unix time of the export in ns
_ROW_BYTES = 32
_COUNTERS = 1 << 20
_SEGMENT_BYTES = 128  # roughly what a segment costs the store besides its rows

Segment = tuple[str, bytes, int]
"""The space, the key and the version of a row of the store."""


class Logs:
    """The logs of one app. Each is a space, named by the ID of its member's role, and has a row
    of the store for each *segment*. All methods raise StoreError.

    Attributes:
        outdated: set it to have the next `save` rewrite this member's log.
    """

    def __init__(self, store: Store, app: str, limiter: Limiter, own: int) -> None:
        self._store, self._prefix, self._limiter, self._own = store, f"limits/{app}/", limiter, own
        self._lock = asyncio.Lock()
        self._segments = self._bytes = self._position = 0
        self._replaced = 0  # the segments up to this one are deleted when the rewrite is complete
        self._unconfirmed: bytes | None = None  # the value of the last segment
        self.outdated = False

    async def ids(self) -> list[int]:
        names = [each.removeprefix(self._prefix) for each in await self._store.spaces(self._prefix)]
        return [int(name, 16) for name in names if re.fullmatch("[0-9a-f]{16}", name)]

    def _space(self, log: int) -> str:
        return f"{self._prefix}{log:016x}"

    async def save(self) -> None:
        """Appends the rows that have changed. If the log is twice as large as the table, writes all
        rows instead, and deletes the older segments. So the cost stays in proportion to the
        changes, and expired rows leave the store.

        It goes on where a failure has stopped it, so a failing store does not fill with copies."""
        async with self._lock:
            if self.outdated or self._is_too_large():
                self._limiter.mark_all_changed(clock.monotonic_ns())
                self._replaced, self._bytes, self.outdated = self._segments, 0, False
                self._position, self._unconfirmed = 0, None
            elif self._position or self._unconfirmed:
                await self._append_changes()
            await self._append_changes()
            if self._replaced:
                segments, last = await self.segments(self._own), self._replaced.to_bytes(8)
                await self.delete(each for each in segments if each[1] <= last)
                self._replaced = 0

    def _is_too_large(self) -> bool:
        table = self._limiter.stats(clock.monotonic_ns())
        size = (table["rows"] + table["overflowing"] * _COUNTERS) * _ROW_BYTES
        return self._bytes > (size and 2 * size + limits.LOG_SLACK_BYTES)

    async def _append_changes(self) -> None:
        """Runs one export of the limiter's changes to its end."""
        while True:
            if value := self._unconfirmed or self._next_segment():
                self._unconfirmed, key = value, self._segments.to_bytes(8)
                with suppress(Conflict):  # an earlier attempt has written it
                    await self._store.swap(self._space(self._own), key, 0, value)
                self._unconfirmed = None
            if not self._position:
                return

    def _next_segment(self) -> bytes | None:
        self._position, rows = self._limiter.export_changes(self._position, clock.monotonic_ns())
        if not rows:
            return None
        self._segments += 1
        self._bytes += len(rows) + _SEGMENT_BYTES
        return _HEADER.pack(_FORMAT, max(time.time_ns(), 0)) + rows

    async def read(
        self, log: int, *, adopted: bool, on_page: Callable[[], None] = lambda: None
    ) -> list[Segment]:
        """Merges a log into the limiter (see `Limiter.import_rows`), and returns the segments that
        it could read."""
        space, segments = self._space(log), []
        async for page in self._store.scan(space):
            async for segment in Sliced(page):
                value = segment.value or b""
                if len(value) % _ROW_BYTES != _HEADER.size or value[0] != _FORMAT:
                    why = "its format is not that of this release"
                    self._store.report_unreadable(space, segment.key, why)
                    continue
                rows, age = value[_HEADER.size :], time.time_ns() - _HEADER.unpack_from(value)[1]
                self._limiter.import_rows(
                    rows, clock.monotonic_ns(), age=max(age, 0), restored=True, adopted=adopted
                )
                segments.append((space, segment.key, segment.version))
            on_page()
        return segments

    async def segments(self, log: int) -> list[Segment]:
        space = self._space(log)
        pages = self._store.scan(space, values=False)
        return [(space, each.key, each.version) async for page in pages for each in page]

    async def delete(self, segments: Iterable[Segment]) -> None:
        deletions = [self._store.swap(*segment, None) for segment in segments]
        for result in await asyncio.gather(*deletions, return_exceptions=True):
            # After a conflict, another member has deleted the segment.
            if isinstance(result, BaseException) and not isinstance(result, Conflict):
                raise result
