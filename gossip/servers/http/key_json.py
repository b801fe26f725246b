"""Caches the JSON of each key of a folder, since a change leaves most of them unchanged."""

from __future__ import annotations

import json
from functools import lru_cache
from itertools import islice

BYTES_MAX = 16 << 20
"""The cache's size limit. An entry counts as its key and its JSON, plus `OVERHEAD_BYTES`."""

OVERHEAD_BYTES = 256

EVICTION_STEP = 32
"""A full cache evicts one key in so many. If it evicted the oldest ones, a folder that is a little
too large would lose each key just before its next read."""

INDENTED_MAX = 8
"""Number of parts of streamed folders that are kept for `?pretty`."""


class KeyJson:
    """At most one version of each key's JSON.

    Attributes:
        find: returns the JSON for the index of a record, or None. Each write has a new index, so
            nothing is ever stale, and a whole folder is looked up without a line of Python.
        indent: indents the joined JSON of some keys, once for all watchers of their folder.
    """

    def __init__(self) -> None:
        self._texts: dict[int, bytes] = {}
        self._indexes: dict[bytes, int] = {}
        self._size = 0
        self.find = self._texts.get
        self.indent = lru_cache(INDENTED_MAX)(_indent)

    def store(self, key: bytes, index: int, text: bytes) -> None:
        if key in self._indexes:
            self._size -= len(self._texts.pop(self._indexes[key]))
        else:
            self._size += len(key) + OVERHEAD_BYTES
        self._indexes[key] = index
        self._texts[index] = text
        self._size += len(text)
        while self._size > BYTES_MAX:  # in time, this also gets rid of deleted keys
            for each in [*islice(self._indexes, 0, None, EVICTION_STEP)]:
                evicted = self._texts.pop(self._indexes.pop(each))
                self._size -= len(each) + len(evicted) + OVERHEAD_BYTES


def _indent(text: bytes) -> bytes:
    return json.dumps(json.loads(b"[%s]" % text), indent=4).encode()[1:-1].rstrip()
