"""Tracks the received requests or queries that the application may still answer, so that a node
that stops can wait for the answers."""

from __future__ import annotations

import math
from collections.abc import Callable
from weakref import ref

from gossip._io import clock

Answer = Callable[[bytes], None]


class Unanswered:
    """Is true while the application holds an event that it has not answered, and whose sender
    still waits. Any thread may answer.

    The references are weak: many programs ignore most queries, and an event that was dropped cannot
    be answered any more.

    Attributes:
        answered_at: the `time.monotonic` of the latest answer.
    """

    def __init__(self) -> None:
        self._deadlines: dict[ref[Answer], float] = {}
        self.answered_at = -math.inf

    def track(self, send: Answer, deadline: float = math.inf) -> Answer:
        """Returns the function to put into the event in place of `send`. `deadline` is a time of
        `time.monotonic`."""

        def answer(payload: bytes) -> None:
            send(payload)
            self.answered_at = clock.monotonic()
            self._forget(key)

        key: ref[Answer] = ref(answer, self._forget)
        self._deadlines[key] = deadline
        return answer

    def _forget(self, key: ref[Answer]) -> None:
        self._deadlines.pop(key, None)

    def __bool__(self) -> bool:
        return max(self._deadlines.copy().values(), default=-math.inf) > clock.monotonic()
