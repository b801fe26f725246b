"""Remembers the lasting problems that a node has noticed about itself, for `gossip doctor`."""

from __future__ import annotations

import time

from gossip._io import bounds
from gossip.evidence import Problem


class Problems:
    """The problems of one node, each for PROBLEM_SECONDS after it was last noticed."""

    def __init__(self) -> None:
        self._known: dict[tuple[str, str], Problem] = {}

    def note(self, code: str, where: str, text: str) -> None:
        """Records a problem. The same problem at the same place increases its count."""
        times = 1 if (known := self._recent(code, where)) is None else known.times + 1
        problems = self._known.copy()  # other threads may be reading it
        problems.pop((code, where), None)
        problems[code, where] = Problem(time.time(), code, where, text, times)
        if len(problems) > bounds.PROBLEMS_MAX:
            del problems[next(iter(problems))]
        self._known = problems

    def recent(self) -> tuple[Problem, ...]:
        """The oldest first. From any thread."""
        found = (self._recent(*key) for key in self._known)
        return tuple(each for each in found if each is not None)

    def _recent(self, code: str, where: str) -> Problem | None:
        known = self._known.get((code, where))
        if known is None or time.time() - known.at > bounds.PROBLEM_SECONDS:
            return None
        return known
