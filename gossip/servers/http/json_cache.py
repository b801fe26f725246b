"""Caches the JSON of each instance and node, since a change to a list leaves most unchanged."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from typing import Any, TypeAlias, TypeVar

from gossip.catalog import Host, Instance

T = TypeVar("T", Instance, Host)

Serializer: TypeAlias = Callable[[T, str, int], dict[str, Any]]
"""Builds a JSON object from an instance or a node, the datacenter and the index of its list."""

BYTES_MAX = 16 << 20
"""The cache's size limit. An entry counts as its JSON plus `OVERHEAD_BYTES`."""

OVERHEAD_BYTES = 1024

# The index changes whenever any instance of the service does, so it cannot be part of the cached
# JSON. An instance is encoded with NaN as its index, and cached as the pieces around that
# placeholder. User data cannot forge the placeholder: quotes in strings are escaped, and the
# catalog rejects NaN.
_NO_INDEX: Any = math.nan
_BEFORE = b'Index":'
_PLACEHOLDER = _BEFORE + b"NaN"


class JsonCache:
    """The JSON of instances and nodes, keyed by serializer, datacenter, node and id."""

    def __init__(self, encode: Callable[[object], bytes]) -> None:
        self._encode = encode
        self._cache: dict[tuple[object, str, str, str], tuple[object, list[bytes], int]] = {}
        self._size = 0

    def encode_list(
        self, found: Iterable[T], shape: Serializer[T], datacenter: str, index: int
    ) -> bytes:
        """Encodes the instances or nodes as a JSON list."""
        index_field = b"%s%d" % (_BEFORE, index)
        rows = [index_field.join(self._pieces(each, shape, datacenter)) for each in found]
        return b"[%s]" % b",".join(rows)

    def _pieces(self, item: T, shape: Serializer[T], datacenter: str) -> list[bytes]:
        if isinstance(item, Host):
            key = shape, datacenter, item.name, ""
        else:
            key = shape, datacenter, item.host.name, item.service.id
        cached = self._cache.get(key)
        # Compare by identity, since the catalog reuses an instance until it changes. Equality would
        # miss a change from 1 to True, whose JSON differs.
        if cached is not None and cached[0] is item:
            return cached[1]
        text = self._encode(shape(item, datacenter, _NO_INDEX))
        pieces, size = text.split(_PLACEHOLDER), len(text) + OVERHEAD_BYTES
        self._cache[key] = item, pieces, size
        self._size += size - (0 if cached is None else cached[2])
        if self._size > BYTES_MAX:  # clearing also gets rid of deregistered instances
            self._cache.clear()
            self._size = 0
        return pieces
