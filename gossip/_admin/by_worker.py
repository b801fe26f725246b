"""Collects what many workers report of one declaration, so that combining it takes little time.

A report may come from another release, so any field of it may be missing or have another type.
"""

from __future__ import annotations

import math
from collections import Counter, defaultdict
from collections.abc import Mapping

from gossip._runtime.remote.report_request import Fields, number


class ByWorker:
    """`fields` has what each worker has reported."""

    def __init__(self, fields: Mapping[str, Fields] | None = None) -> None:
        self.fields: dict[str, Fields] = {}
        self._names: set[str] = set()
        self._texts: dict[str, Counter[str]] = defaultdict(Counter)
        self._numbers: dict[str, dict[str, float]] = {}
        self._histograms: dict[str, dict[tuple[str, ...], dict[str, float]]] = {}  # by their bounds
        for worker, each in (fields or {}).items():
            self.add(worker, each)

    def add(self, worker: str, fields: Fields) -> None:
        self.fields[worker] = fields
        self._names.update(fields)
        for name, value in fields.items():
            if isinstance(value, dict):
                sums = self._histograms.setdefault(name, {}).setdefault((*value,), {})
                for bound, count in value.items():
                    sums[bound] = sums.get(bound, 0) + (number(count) or 0)
            elif isinstance(value, str):
                self._texts[name][value] += 1
            elif (found := number(value)) is not None:
                self._numbers.setdefault(name, {})[worker] = found

    def has(self, field: str) -> bool:
        return field in self._names

    def numbers(self, field: str) -> Mapping[str, float]:
        """By worker."""
        return self._numbers.get(field, {})

    def texts(self, field: str) -> Mapping[str, int]:
        """How many workers report each."""
        return self._texts.get(field, {})

    def sum(self, field: str) -> float:
        return sum(self.numbers(field).values())

    def highest(self, field: str) -> float | None:
        return max(self.numbers(field).values(), default=None)

    def latency(self, field: str) -> Fields | None:
        """A percentile is the upper bound of its bucket; None if it is above `highest_bound`."""
        histograms = self._histograms.get(field, {}).values()
        if not (count := sum(each.get("+Inf", 0) for each in histograms)):
            return None
        # Workers may differ in their bounds. Each counts the calls that it knows to be within one.
        own_buckets = [*map(_buckets, histograms)]
        buckets = [
            (bound, sum(max((n for at, n in own if at <= bound), default=0) for own in own_buckets))
            for bound in sorted({bound for own in own_buckets for bound, _ in own})
        ]

        def percentile(share: float) -> float | None:
            return next((bound for bound, below in buckets if below >= share * count), None)

        return {
            "mean": sum(each.get("sum", 0) for each in histograms) / count,
            "p50": percentile(0.5),
            "p99": percentile(0.99),
            "highest_bound": buckets[-1][0] if buckets else 0.0,
        }


def _buckets(histogram: Mapping[str, float]) -> list[tuple[float, float]]:
    return [
        (float(bound), count)
        for bound, count in histogram.items()
        if bound.isascii() and bound.replace(".", "", 1).isdigit() and math.isfinite(float(bound))
    ]
