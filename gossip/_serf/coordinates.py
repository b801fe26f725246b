"""A network coordinate as users see it. The core computes it (`core/members/vivaldi.pxi`)."""

from __future__ import annotations

from dataclasses import dataclass
from math import isfinite, sqrt
from operator import mul, sub

DIMENSIONS = 8
ERROR_MAX = 1.5
HEIGHT_MIN = 1e-5


@dataclass(frozen=True, slots=True)
class Coordinate:
    """A Vivaldi network coordinate, used to estimate round-trip times. The unit is seconds.

    Attributes:
        vec: the position.
        error: the uncertainty of the position, from 0 to 1.5.
        adjustment: a correction that is added to each distance.
        height: the latency of the node's own network link.
    """

    vec: tuple[float, ...] = (0.0,) * DIMENSIONS
    error: float = ERROR_MAX
    adjustment: float = 0.0
    height: float = HEIGHT_MIN

    def distance(self, other: Coordinate) -> float:
        """The estimated round-trip time to another coordinate, in seconds."""
        raw = self.raw_distance(other)
        adjusted = raw + self.adjustment + other.adjustment
        seconds = adjusted if adjusted > 0 else raw
        return int(seconds * 1e9) / 1e9 if isfinite(seconds * 1e9) else seconds

    def raw_distance(self, other: Coordinate) -> float:
        """The distance without the adjustments, in seconds."""
        return _length(_difference(self.vec, other.vec)) + self.height + other.height

    @property
    def valid(self) -> bool:
        """Whether all values are finite numbers."""
        return all(map(isfinite, (*self.vec, self.error, self.adjustment, self.height)))


def _difference(a: tuple[float, ...], b: tuple[float, ...]) -> list[float]:
    if len(a) != len(b):
        raise ValueError("coordinates of different dimensions")
    return [*map(sub, a, b)]


def _length(vec: list[float]) -> float:
    return sqrt(sum(map(mul, vec, vec)))
