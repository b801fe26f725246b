"""Standard streams that may have become unwritable."""

from __future__ import annotations

import io
import os
import stat
import sys
from typing import Any


def is_output_a_pipe() -> bool:
    try:
        return stat.S_ISFIFO(os.fstat(sys.stdout.fileno()).st_mode)
    except (OSError, ValueError, AttributeError):
        return False  # standard output is closed or missing


def is_output_a_journal() -> bool:
    """Whether standard output is the socket of a log service: systemd names it, or standard error
    shares it. Some parents, such as Node.js, use a socket for each stream instead of a pipe."""
    try:
        output = os.fstat(sys.stdout.fileno())
        is_named = os.environ.get("JOURNAL_STREAM") == f"{output.st_dev}:{output.st_ino}"
        return stat.S_ISSOCK(output.st_mode) and (is_named or os.path.samestat(output, os.fstat(2)))
    except (OSError, ValueError, AttributeError):
        return False


def drop_unwritable_output() -> None:
    """Discards unwritable output. Python would retry it at exit, and then exit with code 120."""
    for stream in filter(None, (sys.stdout, sys.stderr)):
        try:
            stream.flush()
        except OSError:
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


class _WriteAllFile(io.FileIO):
    """An unbuffered file whose `write` writes all data, or raises OSError."""

    def write(self, data: Any) -> int:
        view = memoryview(data).cast("B")
        written = 0
        while written < len(view):
            written += super().write(view[written:])
        return written


def fail_on_short_writes() -> None:
    """Makes standard output raise OSError if the disk fills in the middle of a write. With
    PYTHONUNBUFFERED, Python drops the rest of that write without an error."""
    output = sys.stdout
    is_unbuffered = isinstance(getattr(output, "buffer", None), io.FileIO)
    if is_unbuffered and stat.S_ISREG(os.fstat(output.fileno()).st_mode):
        file = _WriteAllFile(output.fileno(), "w", closefd=False)
        sys.stdout = io.TextIOWrapper(file, output.encoding, output.errors, write_through=True)
