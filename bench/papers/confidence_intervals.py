"""Estimates of published results from simulation runs, with 95 % intervals.

An experiment has a fixed grid of parameters, and each combination of them is a *cell*. Only the
variation between the runs of one cell is random, so the variance of a total is the sum of the
cells' unbiased variances. A bootstrap would underestimate it: with r runs per cell it sees only (r
- 1) / r of the variance, which is half for two runs and nothing for one. With one run per cell,
adjacent cells are pooled. Their real differences then count as noise, so the interval is too wide,
never too narrow.

False positives come in clusters: a run has many or none. Their count therefore varies far more than
a Poisson variable, and the dispersion is estimated from the runs.

An interval includes the sampling error of both our runs and the published ones (ten per cell). If
the published experiment were repeated 100 times, 95 of the results would fall within it.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from math import ceil, exp, inf, log, nan, sqrt
from statistics import variance

# Indexed by cell, then by run: one number per run, or its list of latencies.
Cells = Sequence[Sequence[float]]
Latencies = Sequence[Sequence[Sequence[float]]]

PUBLISHED_RUNS = 10
NORMAL = 1.959964  # the 97.5 % quantile of the standard normal distribution
FREEDOM_MIN = 2.0


@dataclass(frozen=True)
class Estimate:
    """A value with its interval. `high` is infinite if there is no upper bound."""

    value: float
    low: float
    high: float

    def times(self, factor: float) -> Estimate:
        return Estimate(self.value * factor, self.low * factor, self.high * factor)

    def percent_of(self, base: Estimate) -> Estimate:
        """Returns this estimate as a percentage of `base` (Zou and Donner's MOVER, on logarithms).

        It assumes independence; with shared seeds the true interval tends to be narrower.
        """
        down = sqrt(log(self.value / self.low) ** 2 + log(base.high / base.value) ** 2)
        up = sqrt(log(self.high / self.value) ** 2 + log(base.value / base.low) ** 2)
        share = 100 * self.value / base.value
        return Estimate(share, share * exp(-down), share * exp(up))

    def apart(self, other: Estimate) -> bool:
        return self.high < other.low or other.high < self.low


UNKNOWN = Estimate(nan, nan, nan)


def strata(cells: Sequence[Sequence[float]]) -> Iterator[Sequence[float]]:
    """Yields groups of runs treated as replicates. Cells with a single run are pooled in pairs."""
    single = [value for cell in cells for value in cell] if len(cells[0]) == 1 else []
    if len(single) < 2:
        yield from cells
        return
    for at in range(0, len(single) - 1, 2):
        yield single[at : at + 3 if at + 3 == len(single) else at + 2]


def sum_variance(cells: Cells) -> float:
    """Returns the variance of the sum of all runs, inflated if it is estimated from few runs.

    The inflation uses Student's t with Welch-Satterthwaite degrees of freedom.
    """
    parts = [(len(each) * variance(each), len(each) - 1) for each in strata(cells) if len(each) > 1]
    whole = sum(part for part, _ in parts)
    if not whole:
        return 0.0
    freedom = whole**2 / sum(part**2 / degrees for part, degrees in parts)
    return whole * (student(freedom) / NORMAL) ** 2


def published_variance_ratio(cells: Cells) -> float:
    """Returns the variance of the published result relative to ours, from the numbers of runs."""
    return len(cells[0]) / PUBLISHED_RUNS


def student(freedom: float) -> float:
    """Returns the 97.5 % quantile of Student's t (Cornish-Fisher expansion)."""
    z, n = NORMAL, max(freedom, FREEDOM_MIN)
    return z + (z**3 + z) / (4 * n) + (5 * z**5 + 16 * z**3 + 3 * z) / (96 * n**2)


def chi_square(freedom: float, normal: float) -> float:
    """Returns the chi-square quantile that matches a normal quantile (Wilson-Hilferty)."""
    if freedom <= 0:
        return 0.0
    part = 2 / (9 * freedom)
    return freedom * max(0.0, 1 - part + normal * sqrt(part)) ** 3


def count_interval(count: float, spread: float, least: float) -> Estimate:
    """Returns the interval for a count of events that come in clusters.

    The clusters are assumed to be Poisson distributed, which gives Garwood's interval for their
    number. The size of a cluster is estimated as the variance `spread` divided by the count. It is
    at least `least`, the size that applies if events do not cluster.
    """
    size = max(least, spread / count if count else 0.0)
    clusters = count / size
    low = chi_square(2 * clusters, -NORMAL) * size / 2
    return Estimate(count, low, chi_square(2 * clusters + 2, NORMAL) * size / 2)


def total(cells: Cells) -> Estimate:
    """Estimates the total number of events."""
    both = 1 + published_variance_ratio(cells)
    return count_interval(sum(map(sum, cells)), sum_variance(cells) * both, both)


def percent_of_total(cells: Cells, base: Cells) -> Estimate:
    """Estimates one event count as a percentage of another, from runs with the same seeds.

    Our runs are paired, so their shared variation cancels. The published runs were not paired.
    """
    mine, theirs = float(sum(map(sum, cells))), float(sum(map(sum, base)))
    if not theirs:
        return UNKNOWN
    share = mine / theirs
    rest = [
        [value - share * other for value, other in zip(cell, others, strict=True)]
        for cell, others in zip(cells, base, strict=True)
    ]
    published = published_variance_ratio(cells) * (
        sum_variance(cells) + share**2 * sum_variance(base)
    )
    least = 1 + published_variance_ratio(cells)
    if not mine:  # no events, so no cluster size: assume that of `base`
        least *= max(1.0, sum_variance(base) / theirs)
    return count_interval(mine, sum_variance(rest) + published, least).times(100 / theirs)


def quantile(cells: Latencies, percent: float) -> Estimate:
    """Estimates a latency percentile, with Woodruff's distribution-free interval.

    The upper bound is infinite if it lies beyond the largest sample.
    """
    ordered = sorted(value for cell in cells for run in cell for value in run)
    if not ordered:
        return UNKNOWN
    part, count = percent / 100, len(ordered)
    value = ordered[min(count - 1, int(count * part))]
    above = [
        [sum(each >= value for each in run) - (1 - part) * len(run) for run in cell]
        for cell in cells
    ]
    both = 1 + published_variance_ratio(above)
    beyond = count_interval(count * (1 - part), sum_variance(above) * both, part * both)
    low = ordered[max(0, count - ceil(beyond.high))]
    high = ordered[count - int(beyond.low)] if beyond.low >= 1 else inf
    return Estimate(value, min(low, value), max(high, value))
