"""Empties a stored dict after a stop, before the next run of an app in this process uses it.

A stop does not wait for the calls that it cancels. They may still use their entries, and save their
progress. So the dict keeps its entries until the last of them ends, the store closes, or a new run
starts.
"""

from __future__ import annotations

import threading
from collections.abc import Callable

_pending: dict[int, PendingClear] = {}
"""By the ID of each dict that still has the entries of a stopped run."""


class PendingClear:
    """`clear` must hold a reference to `values`, so that no other dict gets its ID."""

    def __init__(self, values: object, clear: Callable[[], None]) -> None:
        self._id = id(values)
        self._clear: Callable[[], None] | None = clear
        self._lock = threading.RLock()  # the new run may have another thread
        _pending[self._id] = self

    def run(self) -> None:
        """Returns when `clear` has run, which it does only once."""
        with self._lock:
            if (clear := self._clear) is not None:
                self._clear = None
                clear()
                _pending.pop(self._id, None)


def clear_if_pending(values: object) -> None:
    if (pending := _pending.get(id(values))) is not None:
        pending.run()
