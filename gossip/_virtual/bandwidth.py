"""Limits the rate at which each host of a world sends and receives over TCP."""

from __future__ import annotations

import asyncio
import math
from collections import defaultdict, deque
from collections.abc import Callable

from gossip._virtual.host import SYSTEM_CONTEXT, Host

Segment = bytes | str
"""Data, or the name of a flag."""
Transmit = Callable[[Segment], None]

QUANTUM_SECONDS = 0.01
"""The connections of a host share its link in round-robin order, each for this long."""


class Bandwidth:
    """The links of all hosts. Each has the full rate in each direction."""

    def __init__(self) -> None:
        self.bytes_per_second = math.inf
        self._queues: dict[Transmit, deque[Segment]] = {}  # one for each busy connection
        self._sends_until: defaultdict[Host, float] = defaultdict(float)
        self._receives_until: defaultdict[Host, float] = defaultdict(float)

    def send(self, source: Host, target: Host, segment: Segment, transmit: Transmit) -> None:
        """Calls `transmit` with each part of the segment when that part has passed both links."""
        if transmit in self._queues:
            self._queues[transmit].append(segment)
        elif self.bytes_per_second == math.inf or source is target or isinstance(segment, str):
            transmit(segment)
        else:
            self._queues[transmit] = deque([segment])
            self._serve(source, target, transmit, [])

    def queued_bytes(self, transmit: Transmit) -> int:
        return sum(len(each) for each in self._queues.get(transmit, ()) if isinstance(each, bytes))

    def discard(self, transmit: Transmit) -> None:
        """Drops what a connection has queued."""
        if transmit in self._queues:
            self._queues[transmit].clear()

    def _serve(self, source: Host, target: Host, transmit: Transmit, passed: list[Segment]) -> None:
        for segment in passed:
            transmit(segment)
        if not self._queues[transmit]:
            del self._queues[transmit]
            return
        segments, size = _pop(self._queues[transmit], self.bytes_per_second * QUANTUM_SECONDS)
        loop = asyncio.get_running_loop()
        seconds = size / self.bytes_per_second
        self._sends_until[source] = max(self._sends_until[source], loop.time()) + seconds
        self._receives_until[target] = max(self._receives_until[target], loop.time()) + seconds
        done = max(self._sends_until[source], self._receives_until[target])
        loop.call_at(done, self._serve, source, target, transmit, segments, context=SYSTEM_CONTEXT)


def _pop(queue: deque[Segment], limit: float) -> tuple[list[Segment], int]:
    """Dequeues segments with up to `limit` bytes in all. Returns the segments and their size."""
    segments: list[Segment] = []
    size = 0
    while queue and size < limit:
        segment = queue.popleft()
        if isinstance(segment, bytes):
            end = math.ceil(min(len(segment), limit - size))
            if end < len(segment):
                queue.appendleft(segment[end:])
            segment = segment[:end]
            size += end
        segments.append(segment)
    return segments, size
