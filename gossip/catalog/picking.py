"""Chooses one of several instances: by weight, and among the near ones where that is asked."""

from __future__ import annotations

import math
from array import array
from bisect import bisect
from collections.abc import Callable, Sequence
from copy import copy
from itertools import accumulate
from random import Random, random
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

    __slots__ = ("_bounds", "_items", "_random", "_total")

    def __init__(self, items: Sequence[T], weight: Callable[[T], int]) -> None:
        weights = [float(weight(each)) for each in items]
        self._items = items
        self._bounds = list(accumulate(weights if any(weights) else [1.0] * len(items)))
        self._total = self._bounds[-1] if items else 0.0
        self._random = random

    def __copy__(self) -> Lots[T]:
        """For another thread: it shares no object with this one, nor the lock of `random`."""
        twin: Lots[T] = Lots([], lambda _: 0)
        twin._items = [*map(copy, self._items)]
        twin._bounds = array("d", self._bounds).tolist()
        twin._total = max(twin._bounds, default=0.0)
        twin._random = Random(random()).random
        return twin

    def draw(self) -> T | None:
        """One item; None if there is none."""
        items = self._items
        return items[bisect(self._bounds, self._random() * self._total)] if items else None


def nearest(items: Sequence[T], distance: Callable[[T], float | None]) -> list[T]:
    """The items that are about as near as the nearest. One whose distance is unknown is far."""
    distances = [math.inf if (found := distance(each)) is None else found for each in items]
    limit = min(distances, default=0.0) * NEAR_FACTOR + NEAR_SECONDS
    return [each for each, seconds in zip(items, distances, strict=True) if seconds <= limit]
