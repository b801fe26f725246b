"""Empties a stored dict after a stop, before the next run of an app in this process uses it.

A stop does not wait for the calls that it cancels. They may still use their entries, and save their
progress. So the dict keeps its entries until the last of them ends, the store closes, or a new run
starts.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable, MutableMapping
from typing import Any

_pending: dict[int, PendingClear] = {}
"""By the ID of each dict that the cancelled calls or tasks of a stopped run still use."""


class PendingClear:
    """Lets a stopped run change `values` until `run`."""

    def __init__(self, values: MutableMapping[Any, Any], clear: Callable[[], None]) -> None:
        self._values = values
        self._clear: Callable[[], None] | None = clear
        self._lock = threading.RLock()  # the new run may have another thread
        _pending[id(values)] = self

    def clear_early(self) -> None:
        """Empties the dict now. Unlike after `run`, `discard` still works."""
        with self._lock:
            if self._clear is not None:
                self._clear()
                self._clear = lambda: None  # frees the stopped run and its former entries

    def discard(self, keys: Iterable[object]) -> None:
        """Removes entries that could not be saved, which the next run would take for defaults."""
        with self._lock:
            if self._clear is not None:
                for key in keys:
                    self._values.pop(key, None)

    def run(self) -> None:
        """Returns when `clear` has run. The dict then belongs to the next run."""
        with self._lock:
            if (clear := self._clear) is not None:
                self._clear = None
                clear()
                _pending.pop(id(self._values), None)


def clear_if_pending(values: object) -> None:
    if (pending := _pending.get(id(values))) is not None:
        pending.run()
