"""Counts the bad responses of one endpoint. No I/O, no clock."""

from __future__ import annotations

from dataclasses import dataclass

CHANCE = 0.0001
"""A streak is blamed on its endpoint if the probability of a coincidence is below this."""

LENGTH_MAX = 32
"""A share never reaches 1, so without this limit an endless streak would be unusual even if every
endpoint had one."""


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
