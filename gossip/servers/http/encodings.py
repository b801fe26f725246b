"""Keeps the JSON of each instance: when a service changes, most of its instances do not. Pure."""

from __future__ import annotations

import math
from collections.abc import Callable, Iterable
from typing import Any, TypeAlias

from gossip.catalog import Instance

Shape: TypeAlias = Callable[[Instance, str, int], dict[str, Any]]
"""Makes the object of an instance from it, the datacentre and the index of its service."""

BYTES_MAX = 16 << 20
"""Of all that is kept, where an instance counts as its JSON and `OVERHEAD_BYTES` more."""

OVERHEAD_BYTES = 1024

# The index changes with every instance of a service, so the JSON is kept in the pieces around it.
# No user can fake that place: a quote in a text is escaped, and the catalogue refuses NaN.
_NO_INDEX: Any = math.nan
_BEFORE = b'Index":'
_PLACE = _BEFORE + b"NaN"


class Encodings:
    """The JSON of instances, by shape, node and id."""

    def __init__(self, encode: Callable[[object], bytes]) -> None:
        self._encode = encode
        self._known: dict[tuple[Shape, str, str, str], tuple[Instance, list[bytes], int]] = {}
        self._size = 0

    def listed(self, found: Iterable[Instance], shape: Shape, datacenter: str, index: int) -> bytes:
        """The JSON of a list of these instances."""
        place = b"%s%d" % (_BEFORE, index)
        rows = [place.join(self._pieces(each, shape, datacenter)) for each in found]
        return b"[%s]" % b",".join(rows)

    def _pieces(self, instance: Instance, shape: Shape, datacenter: str) -> list[bytes]:
        key = shape, datacenter, instance.host.name, instance.service.id
        known = self._known.get(key)
        if known is not None and known[0] == instance:
            return known[1]
        text = self._encode(shape(instance, datacenter, _NO_INDEX))
        pieces, size = text.split(_PLACE), len(text) + OVERHEAD_BYTES
        self._known[key] = instance, pieces, size
        self._size += size - (0 if known is None else known[2])
        if self._size > BYTES_MAX:  # this also drops those that are gone
            self._known.clear()
            self._size = 0
        return pieces
