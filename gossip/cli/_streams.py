"""Standard streams that may have become unwritable."""

from __future__ import annotations

import os
import stat
import sys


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
