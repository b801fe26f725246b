"""Chooses one of several instances: by weight, and among the near ones where that is asked."""

from __future__ import annotations

import math
from bisect import bisect
from collections.abc import Callable, Sequence
from itertools import accumulate
from random import random
from typing import Generic, TypeVar

T = TypeVar("T")

NEAR_FACTOR, NEAR_SECONDS = 1.5, 0.002
"""An instance is near if its round trip takes at most the shortest one times the factor, plus these
seconds. Estimates differ that much within one room."""

DISTANCES_SECONDS = 10
"""For how long a choice of near instances is used again. No event tells when distances change."""


class Lots(Generic[T]):
    """Items to draw from, each as often as its weight says. If no item has a weight, all have the
    same."""

    __slots__ = ("_bounds", "_items", "_total")

    def __init__(self, items: Sequence[T], weight: Callable[[T], int]) -> None:
        weights = [float(weight(each)) for each in items]
        self._items = items
        self._bounds = list(accumulate(weights if any(weights) else [1.0] * len(items)))
        self._total = self._bounds[-1] if items else 0.0

    def draw(self) -> T | None:
        """One item; None if there is none."""
        return self._items[bisect(self._bounds, random() * self._total)] if self._items else None


def nearest(items: Sequence[T], distance: Callable[[T], float | None]) -> list[T]:
    """The items that are about as near as the nearest. One whose distance is unknown is far."""
    distances = [math.inf if (found := distance(each)) is None else found for each in items]
    limit = min(distances, default=0.0) * NEAR_FACTOR + NEAR_SECONDS
    return [each for each, seconds in zip(items, distances, strict=True) if seconds <= limit]
