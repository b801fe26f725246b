"""Reports a step of the machine's clock that the node has not followed."""

from __future__ import annotations

import time
from collections.abc import Iterator

from gossip._io import clock
from gossip.evidence import Problem

_DIFFERENCE_SECONDS = 5.0

_PATIENCE_SECONDS = 60.0
"""The node first asks other members about a step. And a test may freeze the time for a while."""


class IgnoredClockStep:
    """Create it when the records read the wall clock."""

    def __init__(self) -> None:
        self._followed_offset = clock.wall_offset()
        self._ahead = 0.0
        self._differs_since: float | None = None

    def check(self, *, has_followed: bool) -> None:
        offset = clock.wall_offset()
        if has_followed:
            self._followed_offset = offset
        self._ahead = self._followed_offset - offset
        if abs(self._ahead) < _DIFFERENCE_SECONDS:
            self._differs_since = None
        elif self._differs_since is None:
            self._differs_since = clock.monotonic()

    def problems(self) -> Iterator[Problem]:
        """Thread-safe."""
        ahead, since = self._ahead, self._differs_since
        if since is not None and clock.monotonic() > since + _PATIENCE_SECONDS:
            text = (
                f"the node dates its records {abs(ahead):.0f} s "
                f"{'ahead of' if ahead > 0 else 'behind'} its machine's clock, because the other "
                "members do not confirm a step of that clock: correct the clock, or restart the "
                "process if the clock is right"
            )
            yield Problem(time.time(), "clock", "", text)
