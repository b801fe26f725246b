"""The keys whose tasks cannot start until their former owner releases them. It has no I/O."""

from __future__ import annotations

from itertools import islice

from gossip._app import limits


class WaitingKeys:
    """A queue of keys for each former owner.

    A former owner's release covers all its keys, so one slow task would delay them all. To avoid
    that, the keys at the front of each queue are requested one by one.
    """

    def __init__(self) -> None:
        self._members: dict[bytes, str] = {}
        self._queues: dict[str, dict[bytes, None]] = {}

    def __len__(self) -> int:
        return len(self._members)

    def all(self) -> list[bytes]:
        return [*self._members]

    def add(self, key: bytes, member: str) -> None:
        if self._members.get(key) != member:
            self.discard(key)
            self._members[key] = member
            self._queues.setdefault(member, {})[key] = None

    def discard(self, key: bytes) -> None:
        if (member := self._members.pop(key, None)) is not None:
            del self._queues[member][key]
            if not self._queues[member]:
                del self._queues[member]

    def fronts(self) -> list[tuple[str, bytes]]:
        """Returns the first keys of each queue, as (member, key) pairs."""
        queues = self._queues.items()
        return [(name, key) for name, keys in queues for key in islice(keys, limits.TASK_ASKS)]

    def rotate(self) -> None:
        """Moves the first keys of each queue to its end, so that keys which are not released do not
        block the others."""
        for member, key in self.fronts():
            self.discard(key)
            self.add(key, member)
