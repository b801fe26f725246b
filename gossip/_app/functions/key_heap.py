"""Keys in the order of their times."""

from __future__ import annotations

import heapq
from collections.abc import Iterator
from math import inf

_SPARE_ITEMS = 64
_MOVED_ITEMS = 3  # for each change of a key


class KeyHeap:
    """Each key has one time, and an item in the heap that is not later. So postponing or removing a
    key costs no work on the heap: `peek` corrects such an item when it has come first.

    When most items are outdated, the heap is replaced. In one step that would hold the event loop,
    so each change moves a few items to the new heap.
    """

    def __init__(self) -> None:
        self._times: dict[bytes, float] = {}
        self._heap: list[tuple[float, bytes]] = []
        self._old_heap: list[tuple[float, bytes]] = []
        self._moved: set[bytes] = set()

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
            return (self._first_heap() if self._old_heap else self._heap)[0][0]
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
            heap = self._first_heap() if self._old_heap else self._heap
            if heap[0][1] == key:
                heapq.heappop(heap)
            self._compact()

    def peek(self) -> bytes | None:
        """Returns the key whose time is `first`. If the first item is outdated, it corrects that
        one item and returns None, so that the caller can bound its work."""
        heap = self._first_heap() if self._old_heap else self._heap
        at, key = heap[0]
        if (moment := self._times.get(key)) == at:
            return key
        if moment is None:
            heapq.heappop(heap)
        else:
            heapq.heapreplace(heap, (moment, key))
        return None

    def _first_heap(self) -> list[tuple[float, bytes]]:
        old, new = self._old_heap, self._heap
        return old if not new or old[:1] < new[:1] else new

    def _compact(self) -> None:
        if not self._times:
            self._heap, self._old_heap = [], []
        elif self._old_heap:
            self._move_some()
        elif len(self._heap) > 2 * len(self._times) + _SPARE_ITEMS:
            self._old_heap, self._heap, self._moved = self._heap, [], set()

    def _move_some(self) -> None:
        for _ in range(min(len(self._old_heap), _MOVED_ITEMS)):
            _, key = self._old_heap.pop()  # without its last item, a heap is still a heap
            if key in self._times and key not in self._moved:
                self._moved.add(key)
                heapq.heappush(self._heap, (self._times[key], key))
        if not self._old_heap:
            self._moved.clear()
