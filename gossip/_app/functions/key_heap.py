"""Keys in the order of their times."""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from math import inf

_SPARE_ITEMS = 64


class KeyHeap:
    """Each key has one time, and an item in the heap that is not later. So postponing or removing a
    key costs no work on the heap: `peek` corrects such an item when it has come first."""

    def __init__(self) -> None:
        self._times: dict[bytes, float] = {}
        self._heap: list[tuple[float, bytes]] = []

    def __len__(self) -> int:
        return len(self._times)

    def __iter__(self) -> Iterator[bytes]:
        return iter(self._times)

    def __contains__(self, key: bytes) -> bool:
        return key in self._times

    @property
    def first(self) -> float:
        """No key has an earlier time. It is infinite if there is no key. Any thread may read it."""
        try:
            return self._heap[0][0]
        except IndexError:
            return inf

    def set(self, key: bytes, moment: float) -> None:
        former = self._times.get(key, inf)
        self._times[key] = moment
        if moment < former:
            heapq.heappush(self._heap, (moment, key))
            self._compact()

    def discard(self, key: bytes) -> None:
        if self._times.pop(key, None) is not None:
            if self._heap[0][1] == key:
                heapq.heappop(self._heap)
            self._compact()

    def peek(self) -> bytes | None:
        """Returns the key whose time is `first`. If the first item is outdated, it corrects that
        one item and returns None, so that the caller can bound its work."""
        at, key = self._heap[0]
        if (moment := self._times.get(key)) == at:
            return key
        if moment is None:
            heapq.heappop(self._heap)
        else:
            heapq.heapreplace(self._heap, (moment, key))
        return None

    def _compact(self) -> None:
        if len(self._heap) > 2 * len(self._times) + _SPARE_ITEMS or not self._times:
            heap = [*zip(self._times.values(), self._times, strict=True)]
            heapq.heapify(heap)
            self._heap = heap
