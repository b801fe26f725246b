"""Records the problems that a node has detected, for `gossip doctor`."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterable

from gossip._io import limits
from gossip._util.text import printable
from gossip.evidence import Problem

UNSTABLE = "%s is unstable: it misses pings again and again; look at its network and its load"

_PATH_CODES = "udp", "tcp", "transport", "label"
"""The codes of problems with a network path. `label` is included because a connection that a
sidecar proxy closes looks like one that a node with a different label closes."""


class Problems:
    """One node's problems. Each expires PROBLEM_SECONDS after it last occurred.

    Attributes:
        on_failed_path: called with the member's name or the host whenever a problem with a network
            path is recorded.
        dead_tasks: see `Tasks.dead`. Their problems do not expire.
        sources: functions that `recent` calls to get further problems. Replace the tuple to add a
            function, because other threads may be iterating over it.
    """

    def __init__(self, unstable: Callable[[], Iterable[str]] = tuple) -> None:
        """unstable: returns the names of the members that are unstable now."""
        self._unstable = unstable
        self.on_failed_path: Callable[[str], object] = bool
        self.dead_tasks: dict[str, str] = {}
        self.sources: tuple[Callable[[], Iterable[Problem]], ...] = ()
        self._known: dict[tuple[str, str], tuple[Problem, Callable[[], bool]]] = {}

    def note(
        self,
        code: str,
        where: str,
        text: str,
        is_refuted: Callable[[], bool] = bool,
        *,
        variant: str = "",
        addresses: tuple[str, ...] = (),
        public_text: str = "",
    ) -> None:
        """Records a problem. A repeat with the same `code` and `where` increments its count.

        is_refuted: returns whether the diagnosis has turned out wrong. Any thread may call it.
        """
        times = 1 if (known := self._recent(code, where)) is None else known.times + 1
        problems = self._known.copy()  # other threads may be reading it
        problems.pop((code, where), None)
        problem = Problem(
            time.time(), code, where, text, times, variant, addresses, public_text=public_text
        )
        problems[code, where] = problem, is_refuted
        if len(problems) > limits.PROBLEMS_MAX:
            del problems[next(iter(problems))]
        self._known = problems
        if code in _PATH_CODES and where:
            self.on_failed_path(where)

    def resolve(self, code: str, where: str) -> None:
        """Removes a problem that has ended."""
        if (code, where) in self._known:
            self._known = {key: each for key, each in self._known.items() if key != (code, where)}

    def recent(self) -> tuple[Problem, ...]:
        """Returns the unexpired problems, oldest first. Thread-safe."""
        found = [self._recent(*key) for key in self._known]
        for text in self.dead_tasks.copy().values():
            if not any(each and each.text == text for each in found):
                found.append(Problem(time.time(), "task", "", text))
        for name in self._unstable():
            found.append(Problem(time.time(), "unstable", name, UNSTABLE % printable(name)))
        for source in self.sources:
            found += source()
        return tuple(each for each in found if each is not None)

    def _recent(self, code: str, where: str) -> Problem | None:
        known, is_refuted = self._known.get((code, where), (None, bool))
        if known is None or time.time() - known.at > limits.PROBLEM_SECONDS:
            return None
        return None if is_refuted() else known
