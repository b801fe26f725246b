"""A token bucket rate limiter. The caller passes in the time."""

from __future__ import annotations


class TokenBucket:
    """A token bucket: `burst` at once, then `per_second`; counts what it refuses."""

    __slots__ = ("_burst", "_per_second", "_refilled", "_tokens", "refused")

    def __init__(self, burst: int, per_second: float) -> None:
        self._burst = float(burst)
        self._per_second = per_second
        self._tokens = float(burst)
        self._refilled: float | None = None
        self.refused = 0

    def take(self, now: float) -> bool:
        """Consumes a token, and returns whether one was available."""
        if self._refilled is not None:
            gained = (now - self._refilled) * self._per_second
            self._tokens = min(self._burst, self._tokens + gained)
        self._refilled = now
        if self._tokens < 1.0:
            self.refused += 1
            return False
        self._tokens -= 1.0
        return True

    def pause(self, now: float) -> float:
        """The seconds until a token is available."""
        passed = 0.0 if self._refilled is None else now - self._refilled
        return max(0.0, (1.0 - self._tokens) / self._per_second - passed)

    def take_refused(self) -> int:
        """Returns the number of refusals since the last call, and resets it."""
        refused, self.refused = self.refused, 0
        return refused
