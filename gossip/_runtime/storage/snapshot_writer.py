"""Writes a running node's Serf snapshot file, off the event loop."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

from gossip._io import clock, limits
from gossip._io.files import SnapshotFile, absolute_path, is_empty, on_disk
from gossip._runtime.diagnostics.event_log import EventLog
from gossip._serf.limits import SNAPSHOT_BYTES
from gossip._serf.snapshot import FLUSH_SECONDS, Snapshot, SnapshotContents, Write, replay
from gossip._util.validation import is_bad_path
from gossip.errors import ConfigError

_log = logging.getLogger("gossip")


class SnapshotWriter:
    """Writes a node's snapshot file in the background.

    Call `read` first: it loads the file and creates `snapshot`, in which the node records its
    changes. After `start`, these changes are written to the file periodically, until `close`. A
    failed write is retried later while the node keeps running; each cause is logged once.

    `clocks` is a function that records the current Lamport clock in `snapshot`. It is called every
    half second, because that clock can advance without an event.
    """

    snapshot: Snapshot

    def __init__(
        self, path: Path, *, rejoin_after_leave: bool, clocks: Callable[[], None], node: str
    ) -> None:
        self._given_path = path
        self._file = SnapshotFile(absolute_path(path))
        self._rejoin_after_leave = rejoin_after_leave
        self._node = node
        self.failures = 0
        self._last_error = ""
        self._clocks = clocks
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None
        self._writing: asyncio.Future[None] | None = None
        self._reporter: EventLog | None = None

    async def read(self) -> SnapshotContents:
        """Reads the file without blocking the loop. Raises ConfigError."""
        before, self.snapshot = await on_disk(self._loop, self._read)
        if before.skipped:
            text = "%s: %d lines of the snapshot %s cannot be read; they are skipped"
            _log.warning(text, self._node, before.skipped, self._file.path)
        return before

    def _read(self) -> tuple[SnapshotContents, Snapshot]:
        path, rejoin = self._given_path, self._rejoin_after_leave
        if is_empty(self._file.path):
            _log.warning(
                "%s: the snapshot %s is empty: the node knows only its seeds", self._node, path
            )
        try:
            data = self._file.read(SNAPSHOT_BYTES)
        except OSError as error:
            if is_bad_path(error):
                raise ConfigError({"snapshot_path": f"{path}: {error.strerror}"}) from error
            _log.error("%s: the snapshot %s cannot be read: %s", self._node, path, error.strerror)
            data = b""
        except ValueError as error:
            raise ConfigError({"snapshot_path": f"{path}: {error}"}) from None
        before = replay(data, rejoin_after_leave=rejoin)
        if before.foreign and data.startswith(b"\0"):  # a crash can leave zeros
            with suppress(OSError):
                self._file.path.replace(f"{self._file.path}.damaged")
            text = (
                "%s: the snapshot %s was damaged: renamed it to %s.damaged, and started a new one"
            )
            _log.error(text, self._node, path, path)
            before, data = SnapshotContents(), b""
        if before.foreign:
            text = f"{path} is not a snapshot, and was not changed; choose another name"
            raise ConfigError({"snapshot_path": text})
        return before, Snapshot(before, len(data), rejoin_after_leave=rejoin)

    def start(self, reporter: EventLog) -> None:
        """Starts writing."""
        self._reporter = reporter
        self._on_timer()

    def flush(self) -> None:
        """Writes the pending lines, if they are due."""
        if self._timer is not None and self._writing is None:
            self._begin(self.snapshot.next_write(clock.monotonic()))

    def _on_timer(self) -> None:
        self._clocks()
        self._timer = self._loop.call_later(FLUSH_SECONDS, self._on_timer)
        self.flush()

    def _begin(self, write: Write | None) -> None:
        if write is None:
            return
        self._writing = on_disk(self._loop, partial(self._file.write, write))
        self._writing.add_done_callback(self._on_written)

    def _on_written(self, writing: asyncio.Future[None]) -> None:
        self._writing = None
        error = None if writing.cancelled() else writing.exception()
        now = clock.monotonic()
        self.snapshot.done(now, failed=error is not None or writing.cancelled())
        before, self._last_error = self._last_error, "" if error is None else _cause_of(error)
        if self._last_error:
            self.failures += 1
            if self._reporter is not None and self._last_error != before:
                text, path = "the snapshot %s cannot be written: %s", str(self._file.path)
                self._reporter.write(logging.ERROR, "snapshot", now, text, path, self._last_error)
        self.flush()

    @property
    def failing(self) -> bool:
        """Whether the last write failed."""
        return bool(self._last_error)

    def detach(self) -> None:
        """Stops writing, for example in a forked child, where the file belongs to the parent."""
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def abandon(self) -> None:
        """Closes the file without writing pending changes."""
        self.detach()
        self._file.close()

    async def close(self) -> None:
        """Writes pending changes and closes the file. If the disk hangs, this times out, and the
        file is closed when the write finishes."""
        if self._timer is None:
            return
        self.detach()
        try:
            async with asyncio.timeout(limits.DISK_END_SECONDS):
                await self._wait_written()
                self._begin(self.snapshot.next_write(clock.monotonic(), at_once=True))
                await self._wait_written()
        except TimeoutError:
            text = "%s: the snapshot %s is not complete: the disk did not answer within %g s"
            _log.error(text, self._node, self._file.path, limits.DISK_END_SECONDS)
        finally:
            if self._writing is None:
                self._file.close()
            else:
                self._writing.add_done_callback(lambda _: self._file.close())

    async def _wait_written(self) -> None:
        if self._writing is not None:
            await asyncio.wait([self._writing])


def _cause_of(error: BaseException) -> str:
    if isinstance(error, FileNotFoundError):
        return "its folder does not exist: create it"
    return getattr(error, "strerror", None) or str(error) or type(error).__name__
