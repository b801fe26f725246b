"""Caches the JSON of each key of a folder, since a change leaves most of them unchanged."""

from __future__ import annotations

BYTES_MAX = 16 << 20
"""The cache's size limit. An entry counts as its key and its JSON, plus `OVERHEAD_BYTES`."""

OVERHEAD_BYTES = 256


class KeyJson:
    """At most one version of each key's JSON.

    Attributes:
        find: returns the JSON for the index of a record, or None. Each write has a new index, so
            nothing is ever stale, and a whole folder is looked up without a line of Python.
    """

    def __init__(self) -> None:
        self._texts: dict[int, bytes] = {}
        self._indexes: dict[bytes, int] = {}
        self._size = 0
        self.find = self._texts.get

    def store(self, key: bytes, index: int, text: bytes) -> None:
        if key in self._indexes:
            self._size -= len(self._texts.pop(self._indexes[key]))
        else:
            self._size += len(key) + OVERHEAD_BYTES
        self._indexes[key] = index
        self._texts[index] = text
        self._size += len(text)
        if self._size > BYTES_MAX:  # clearing also gets rid of deleted keys
            self._texts.clear()
            self._indexes.clear()
            self._size = 0
