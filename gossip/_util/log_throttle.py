"""Limits how often a repeated message is logged."""

from __future__ import annotations

import math
from collections.abc import Hashable


class LogThrottle:
    """Allows one message for each key in `seconds`. Beyond `keys_max` keys, it forgets the key
    whose last message is the oldest."""

    def __init__(self, seconds: float, keys_max: int = 1) -> None:
        self._seconds = seconds
        self._keys_max = keys_max
        self._logged_at: dict[Hashable, float] = {}  # oldest first

    def allow(self, now: float, key: Hashable = None) -> bool:
        """Returns whether the message may be logged, and if so records the time."""
        if now < self._logged_at.get(key, -math.inf) + self._seconds:
            return False
        self._logged_at.pop(key, None)
        self._logged_at[key] = now
        if len(self._logged_at) > self._keys_max:
            del self._logged_at[next(iter(self._logged_at))]
        return True
