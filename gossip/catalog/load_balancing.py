"""Load balancing: weighted random choice, optionally among the nearest instances."""

from __future__ import annotations

import math
from array import array
from bisect import bisect
from collections.abc import Callable, Sequence
from copy import copy
from itertools import accumulate
from random import Random
from typing import Generic, TypeVar

from gossip._io.randomness import rng

T = TypeVar("T")

NEAR_FACTOR, NEAR_SECONDS = 1.5, 0.002
"""An instance is near if its RTT is at most `NEAR_FACTOR` times the shortest RTT, plus
`NEAR_SECONDS`. RTT estimates vary by about this much within one site."""

DISTANCES_SECONDS = 10
"""How long the set of near instances is cached. Distance changes raise no event."""


class WeightedChoice(Generic[T]):
    """Draws items at random in proportion to their weights, or uniformly if all weights are 0."""

    __slots__ = ("_cumulative_weights", "_items", "_random", "_total")

    def __init__(self, items: Sequence[T], weight: Callable[[T], int]) -> None:
        weights = [*map(float, map(weight, items))]
        self._items = items
        self._cumulative_weights = list(accumulate(weights if any(weights) else [1.0] * len(items)))
        self._total = self._cumulative_weights[-1] if items else 0.0
        self._random = rng.random

    def __copy__(self) -> WeightedChoice[T]:
        """Returns a copy for another thread. It shares no object, not even the random generator."""
        clone: WeightedChoice[T] = WeightedChoice([], lambda _: 0)
        clone._items = [*map(copy, self._items)]
        clone._cumulative_weights = array("d", self._cumulative_weights).tolist()
        clone._total = max(clone._cumulative_weights, default=0.0)
        clone._random = Random(rng.random()).random
        return clone

    def draw(self) -> T | None:
        """Returns a random item, or None if there are no items."""
        items = self._items
        return (
            items[bisect(self._cumulative_weights, self._random() * self._total)] if items else None
        )


def nearest(items: Sequence[T], distance: Callable[[T], float | None]) -> list[T]:
    """Returns the items about as near as the nearest. An unknown distance counts as infinite."""
    distances = [math.inf if (found := distance(each)) is None else found for each in items]
    limit = min(distances, default=0.0) * NEAR_FACTOR + NEAR_SECONDS
    return [each for each, seconds in zip(items, distances, strict=True) if seconds <= limit]
