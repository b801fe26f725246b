"""Lets threads of free-threaded Python read kept answers without slowing each other down.

Each use of an object writes to its reference count, so two processors that read the same object
wait for each other. So a thread that asks often gets a copy of the answer, and the objects on the
way to it are not counted (`uncount`).
"""

from __future__ import annotations

import sys
import threading
from collections.abc import Callable, Hashable
from copy import copy
from typing import TYPE_CHECKING, Any

from gossip._core import uncount
from gossip._kept import ANSWERS_MAX, Kept

COPY_EVERY = 256
"""A thread copies one in this many of the shared answers that it reads. A copy costs much more than
a read, and a thread that serves one request should not pay for it."""


class Version(int):
    """A version that threads read without counting references, which a plain int cannot be."""

    def next(self) -> Version:
        following = Version(self + 1)
        uncount(following)
        return following


class _Own(threading.local):
    """What one thread has copied."""

    def __init__(self) -> None:
        self.answers: dict[Hashable, tuple[int, Any]] = {}
        self.version = 0
        self.reads = 0


class Copying(Kept):
    """Keeps answers for all threads, and copies of them for each thread that asks often."""

    def __init__(self, version: Callable[[], int]) -> None:
        super().__init__(version)
        self._own = _Own()
        uncount(self, self._own, version)

    def known(self, question: Hashable) -> Any:
        version, own = self._version(), self._own
        try:
            of, known = own.answers[question]
            if of == version:
                return known
        except KeyError:
            pass
        except TypeError:  # it cannot be a key
            return None
        if version != own.version or len(own.answers) >= ANSWERS_MAX:
            own.answers, own.version, own.reads = {}, version, 0
        known = super().known(question)
        own.reads += 1
        if known and own.reads % COPY_EVERY == 0:
            known = [*map(copy, known)] if isinstance(known, list) else copy(known)
            own.answers[question] = int(version), known
        return known

    def drop(self) -> None:
        super().drop()
        self._own = _Own()
        uncount(self._own)


if TYPE_CHECKING or "t" in sys.abiflags:  # noqa: SIM108  # mypy takes no expression as a class
    KeptForThreads = Copying
else:
    KeptForThreads = Kept  # with a GIL, a copy gains nothing
