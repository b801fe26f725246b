"""What was done, by whom, with which fence. SQLite stands for the database of your service.

It is the receiver that makes a fence worth something: it refuses one that is smaller than the
largest it has seen, so that a leader that hung and woke up too late changes nothing.
"""

import contextlib
import sqlite3
from collections.abc import Iterator
from pathlib import Path

BEGUN, DONE, UNFINISHED, MISSED = "begun", "done", "unfinished", "missed"


class Refused(Exception):
    """A newer leader has written meanwhile."""


class Ledger:
    """One row for each second. Any process may open it; only the newest fence may write."""

    def __init__(self, path: Path) -> None:
        self._path = path
        with self._open() as db:
            db.execute(
                "CREATE TABLE IF NOT EXISTS runs"
                " (second INTEGER PRIMARY KEY, state TEXT, fence INTEGER, by TEXT)"
            )

    @contextlib.contextmanager
    def _open(self) -> Iterator[sqlite3.Connection]:
        db = sqlite3.connect(self._path, timeout=30, isolation_level=None)
        try:
            yield db
        finally:
            db.close()

    @contextlib.contextmanager
    def _write(self, fence: int) -> Iterator[sqlite3.Connection]:
        with self._open() as db:
            db.execute("BEGIN IMMEDIATE")
            (largest,) = db.execute("SELECT coalesce(max(fence), 0) FROM runs").fetchone()
            if fence < largest:
                raise Refused(f"fence {fence} is older than {largest}")
            yield db
            db.execute("COMMIT")

    def take_over(self, now: int, fence: int, by: str) -> list[tuple[int, str]]:
        """Writes a line for each second that the leaders before left out; gives these."""
        with self._write(fence) as db:
            db.execute("UPDATE runs SET state = ? WHERE state = ?", (UNFINISHED, BEGUN))
            (last,) = db.execute("SELECT max(second) FROM runs").fetchone()
            missed = range(now if last is None else last + 1, now)
            rows = [(second, MISSED, fence, by) for second in missed]
            db.executemany("INSERT INTO runs VALUES (?, ?, ?, ?)", rows)
            return [(second, MISSED) for second in missed]

    def begin(self, second: int, fence: int, by: str) -> bool:
        """Claims a second; False if it was claimed before."""
        with self._write(fence) as db:
            row = (second, BEGUN, fence, by)
            return db.execute("INSERT OR IGNORE INTO runs VALUES (?, ?, ?, ?)", row).rowcount == 1

    def end(self, second: int, fence: int) -> None:
        with self._write(fence) as db:
            db.execute("UPDATE runs SET state = ? WHERE second = ?", (DONE, second))

    def rows(self) -> list[tuple[int, str, int, str]]:
        with self._open() as db:
            return db.execute(
                "SELECT second, state, fence, by FROM runs ORDER BY second"
            ).fetchall()
