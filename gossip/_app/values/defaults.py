"""Notices when decoding fills a missing field with a value that another run may make differently,
such as a new UUID. A stored entry must then be saved before a call returns that value."""

from __future__ import annotations

import threading
from collections.abc import Sized


class _Watch(threading.local):
    has_generated = False


watch = _Watch()
"""Clear its attribute before you decode, and read it afterwards."""


def note_default(value: object, constant: object) -> None:
    """Call it for each field that was missing. `constant` is the field's declared default."""
    is_empty = isinstance(value, Sized) and not len(value)
    if not (is_empty or value is constant or (value == constant) is True):
        watch.has_generated = True
