"""Counts the bad responses of one endpoint. No I/O, no clock."""

from __future__ import annotations

from collections import Counter
from dataclasses import dataclass

CHANCE = 0.0001
"""A streak is blamed on its endpoint if the probability of a coincidence is below this."""

LENGTH_MAX = 32
"""A share never reaches 1, so without this limit an endless streak would be unusual even if every
endpoint had one."""

KEY_ERRORS = 2
"""A request with a key skips an endpoint after this many errors in a row. A single error is not
enough, because the request itself may have caused it."""

FAILING_KEYS_MAX = 8
"""If this many keys fail without a success between them, the endpoint is at fault."""


@dataclass(slots=True)
class Streak:
    """The number of bad responses in a row, and their share of the recent responses."""

    length: int = 0
    share: float = 0.0

    def extend(self) -> None:
        self.length = min(self.length + 1, LENGTH_MAX)
        self.share += (1 - self.share) / 16

    def reset(self) -> None:
        self.length = 0
        self.share -= self.share / 16

    def unusual_length(self, usual_share: float) -> int:
        """Returns the length, or 0 if an endpoint with `usual_share` could have such a streak."""
        return self.length if usual_share**self.length < CHANCE else 0


class KeyErrors:
    """The errors of one streak, by the key of their requests. A key with repeated errors may be a
    user who is over a quota, so those errors move only that key."""

    def __init__(self) -> None:
        self._counts: Counter[bytes | None] = Counter()

    def add(self, key: bytes | None) -> None:
        if len(self._counts) < FAILING_KEYS_MAX:
            self._counts[key] += 1

    def should_move(self, key: bytes) -> bool:
        counts = self._counts
        of_endpoint = sum(n for each, n in counts.items() if each is None or n < KEY_ERRORS)
        return max(counts[key], of_endpoint) >= KEY_ERRORS or len(counts) == FAILING_KEYS_MAX
