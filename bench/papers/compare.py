"""Compares measured results with published ones, and formats the table cells."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from itertools import combinations
from math import isinf

from bench.papers.confidence_intervals import Estimate
from bench.papers.result import cell, ratio

# Counts below this are too noisy to compare by value.
FEW = 100

YES, BY_INTERVAL, NO = "✓", "~", "✗"

LEGEND = (
    "Each cell: ours / published ({relation}), and our 95 % confidence interval. "
    f"{YES} within {{band}}, {BY_INTERVAL} inconclusive, {NO} outside."
)


@dataclass(frozen=True)
class Comparison:
    """A measured and a published value. `band` is the tolerated range, as (lowest, highest)."""

    measured: Estimate
    published: float
    band: tuple[float, float]

    @property
    def verdict(self) -> str:
        low, high = self.band
        if low <= self.measured.value <= high:
            return YES
        meets = self.measured.low <= high and self.measured.high >= low
        return BY_INTERVAL if meets else NO

    def cell(self, digits: str = ".4g") -> str:
        """Formats the cell with the ratio of the two values; for counts, ratios and times."""
        return self.text(ratio(self.measured.value, self.published), digits)

    def cell_in_points(self) -> str:
        """Formats the cell with the difference in percentage points; for percentages."""
        return self.text(f"{self.measured.value - self.published:+.1f}", ".4g")

    def text(self, relation: str, digits: str) -> str:
        both = f"{self.measured.value:{digits}} / {self.published:{digits}}"
        return f"{both} ({relation}) {self.verdict}<br>{span(self.measured)}"


def span(measured: Estimate) -> str:
    if isinf(measured.high):
        if not measured.low:
            return "not bounded"
        return f"from {cell(measured.low)}"
    return f"{cell(measured.low)} to {cell(measured.high)}"


def within(measured: Estimate, published: float, part: float) -> Comparison:
    """Compares with a tolerance of the fraction `part` of the published value."""
    return Comparison(measured, published, ((1 - part) * published, (1 + part) * published))


def within_points(measured: Estimate, published: float, points: float) -> Comparison:
    return Comparison(measured, published, (published - points, published + points))


def within_or_few(measured: Estimate, published: float, part: float, events: float) -> Comparison:
    """Like `within`, but with fewer than `FEW` events only the confidence interval decides."""
    if events >= FEW:
        return within(measured, published, part)
    return Comparison(measured, published, (published, published))


@dataclass(frozen=True)
class Order:
    """Compares our ranking of several results with the published one.

    `reversed` lists the pairs in the opposite order, and `contradicted` those among them whose
    confidence intervals do not overlap.
    """

    pairs: int
    reversed: tuple[str, ...]
    contradicted: tuple[str, ...]

    def text(self, rows: str) -> str:
        """Describes the comparison. `rows` is a plural noun for the ranked things."""
        if not self.reversed:
            return f"Our results put the {rows} in the same order as the paper's results"
        right = self.pairs - len(self.reversed)
        if self.contradicted:
            apart = "; ".join(self.contradicted)
            overlap = f"Our 95 % confidence intervals do not overlap for {apart}"
        else:
            overlap = (
                "In each reversed pair, the 95 % confidence intervals of our two results overlap, "
                "so the reversal may be due to chance"
            )
        return (
            f"We compared the {rows} two at a time, and in {right} of the {self.pairs} pairs "
            "our results are in the same order as the paper's. "
            f"The order is reversed for {', '.join(f'({pair})' for pair in self.reversed)}. "
            f"{overlap}"
        )


def order(figures: Mapping[str, Comparison]) -> Order:
    reverse, contradicted = [], []
    pairs = list(combinations(figures.items(), 2))
    for (name, one), (other_name, other) in pairs:
        published = one.published - other.published
        if published * (one.measured.value - other.measured.value) >= 0:
            continue
        label = f"{name} and {other_name}"
        reverse.append(label)
        if one.measured.apart(other.measured):
            contradicted.append(label)
    return Order(len(pairs), tuple(reverse), tuple(contradicted))
