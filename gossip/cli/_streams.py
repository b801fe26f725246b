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


def drop_unwritable_output() -> None:
    """Discards unwritable output. Python would retry it at exit, and then exit with code 120."""
    for stream in filter(None, (sys.stdout, sys.stderr)):
        try:
            stream.flush()
        except OSError:
            os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
