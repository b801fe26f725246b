"""`SortedMembers`: an immutable list of members whose changed copies are cheap.

Copying a plain list updates the reference count of each member, and so does freeing the old one.
Among 10,000 members, which are not in the processor's cache, that takes up to 0.3 ms. So the
members are kept in chunks, and a changed copy shares the unchanged chunks with the original.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable
from functools import reduce
from itertools import accumulate
from operator import attrgetter, iadd

from gossip.members import Member

CHUNK = 256
"""The number of members in a new chunk. A chunk is split when it has twice as many. Small chunks
are not merged: they only make a change a few microseconds slower."""

name_of: Callable[[Member], str] = attrgetter("name")


def locate(members: list[Member], name: str) -> slice:
    """Returns the slice of `members`, which is sorted by name, that holds the member `name`.

    If there is no such member, the slice is empty and marks where to insert it.
    """
    at = bisect_left(members, name, key=name_of)
    return slice(at, at + (at < len(members) and members[at].name == name))


def _chunks_of(members: list[Member]) -> list[list[Member]]:
    return [members[at : at + CHUNK] for at in range(0, len(members), CHUNK)]


class SortedMembers:
    """Members, sorted by name. Any thread may read them."""

    __slots__ = ("_chunks", "_joined", "_last_names", "_starts")

    def __init__(self, chunks: list[list[Member]]) -> None:
        self._chunks = chunks or [[]]  # a chunk is empty only if there is no other
        self._starts = [*accumulate(map(len, self._chunks), initial=0)]
        self._last_names = [chunk[-1].name for chunk in self._chunks[:-1]]
        self._joined: list[Member] | None = None

    @classmethod
    def of(cls, members: list[Member]) -> SortedMembers:
        return cls(_chunks_of(sorted(members, key=name_of)))

    def __len__(self) -> int:
        return self._starts[-1]

    def as_list(self) -> list[Member]:
        """All members. The caller must not modify the list."""
        if self._joined is None:
            self._joined = reduce(iadd, self._chunks, [])
        return self._joined

    def at(self, index: int) -> Member:
        number = bisect_right(self._starts, index) - 1
        return self._chunks[number][index - self._starts[number]]

    def find(self, name: str) -> tuple[list[Member], slice]:
        """The member of this name, if there is one, and what `locate` gives for the whole list."""
        number, within, at = self._locate(name)
        return self._chunks[number][within], at

    def replaced(
        self, names: Iterable[str], current: Callable[[str], Member | None]
    ) -> tuple[SortedMembers, list[tuple[slice, list[Member]]]]:
        """A copy with the `current` member of each of these distinct names; None removes it. Also
        returns the assignments that, in their order, make the same changes in a plain list."""
        edited: dict[int, list[Member]] = {}
        assignments = []
        for name in sorted(names, reverse=True):  # so that no change moves the place of a later one
            number, within, at = self._locate(name)
            if number not in edited:
                edited[number] = self._chunks[number].copy()
            member = current(name)
            edited[number][within] = found = [] if member is None else [member]
            assignments.append((at, found))
        chunks = self._chunks.copy()
        for number, chunk in edited.items():  # again from the last to the first
            fits = 0 < len(chunk) < 2 * CHUNK
            chunks[number : number + 1] = [chunk] if fits else _chunks_of(chunk)
        return SortedMembers(chunks), assignments

    def _locate(self, name: str) -> tuple[int, slice, slice]:
        """The number of the name's chunk, its place in that chunk, and that in the whole list."""
        number = bisect_left(self._last_names, name)
        within, start = locate(self._chunks[number], name), self._starts[number]
        return number, within, slice(start + within.start, start + within.stop)
