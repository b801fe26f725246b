"""Counts Python calls: a cost that does not depend on the machine or its load."""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from types import FrameType

import gossip


@contextmanager
def python_calls() -> Iterator[list[str]]:
    """Yields a list that gets the name of each function of the package that this thread calls."""
    calls: list[str] = []
    folder, before = str(Path(gossip.__file__).parent), sys.getprofile()

    def note(frame: FrameType, event: str, _: object) -> None:
        if event == "call" and frame.f_code.co_filename.startswith(folder):
            calls.append(frame.f_code.co_qualname)

    sys.setprofile(note)
    try:
        yield calls
    finally:
        sys.setprofile(before)
