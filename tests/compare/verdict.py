"""Decides where the checkout is worse than the release.

Any change of the code gives a seed another course, so the two builds' runs are independent samples.
A row is worse if its mean has grown by more than the noise, and by some standard errors on top.
"""

import math
import tomllib
from dataclasses import dataclass
from fnmatch import fnmatchcase
from pathlib import Path
from statistics import fmean, variance

ORDERED = Path(__file__).with_name("ordered.toml")
AGED = Path(__file__).with_name("aged.toml")

RELATIVE_NOISE = 0.2
"""The noise of a row is this share of the release's mean, plus the amount of its measure below."""
NOISE = {
    "failed gets": 2,
    "failed takes": 2,
    "failed writes": 2,
    "failed reads": 2,
    "failed small calls": 2,
    "failed large calls": 2,
    "lost writes": 0.25,
    "lost messages": 0.25,
    "slots run twice": 0.5,
    "slots not run": 0.5,
    "takes beyond the limit": 0.5,
    "threads": 4,
    "gaps": 0.5,
    "overtaken calls": 0.5,
    "time of a call, ms": 0,
    "wrong exit codes": 0,
    "time to the exit, s": 1,
    "lost entries": 0,
    "failed requests": 1,
    "wrong members in the ring": 0,
    "empty lookups": 2,
    "empty lookups with a filter": 2,
    "lookups with a critical node": 2,
    "lookups without a healthy instance": 2,
    "lookups with under half of the instances": 2,
    "lookups with an ended instance": 2,
    "healthy members out of use, s": 1,
    "healthy members failed, %": 1,
    "healthy members failed by affected ones, %": 10,
    "usable members out of use, %": 2,
    "unusable members in use, %": 5,
    "time until ended members are failed, s": 5,
    "time until normal, s": 5,
}
STANDARD_ERRORS = {6: 5, 18: 2.5}
"""By the number of seeds. Among a thousand rows, a few seeds would often agree by chance."""


@dataclass(frozen=True)
class Row:
    """One measure of one trouble, with a value for each seed."""

    trouble: str
    measure: str
    release: list[float]
    checkout: list[float]

    @property
    def noise(self):
        return NOISE[self.measure] + RELATIVE_NOISE * fmean(self.release)

    @property
    def excess(self):
        """By how much the mean has grown beyond the noise."""
        return fmean(self.checkout) - fmean(self.release) - self.noise

    @property
    def is_worse(self):
        seeds = len(self.release)
        errors = [each for least, each in STANDARD_ERRORS.items() if seeds >= least]
        if not errors:
            return False
        standard_error = math.sqrt((variance(self.release) + variance(self.checkout)) / seeds)
        return self.excess > min(errors) * standard_error


@dataclass(frozen=True)
class OrderedDifference:
    """An entry of ordered.toml, which explains the fields."""

    troubles: list[str]
    measures: list[str]
    up_to: float
    reason: str

    def covers(self, row):
        return (
            any(fnmatchcase(row.trouble, pattern) for pattern in self.troubles)
            and row.measure in self.measures
            and fmean(row.checkout) <= self.up_to
        )


def ordered_differences(path=ORDERED):
    entries = tomllib.loads(path.read_text()).get("difference", [])
    return [OrderedDifference(**entry) for entry in entries]


def rows_of(trouble, release_runs, checkout_runs):
    for measure in release_runs[0]:
        values = ([run[measure] for run in runs] for runs in (release_runs, checkout_runs))
        yield Row(trouble, measure, *values)


def compare(release, checkout, troubles, seeds, ordered):
    """Returns all rows. Troubles with a row in doubt are played again with more seeds."""
    rows = {}
    for count in seeds, *(more for more in STANDARD_ERRORS if more > seeds):
        old, new = (build.play(troubles, range(1, count + 1)) for build in (release, checkout))
        for trouble in troubles:
            rows[trouble] = [*rows_of(trouble, old[trouble], new[trouble])]
        troubles = [trouble for trouble in troubles if is_in_doubt(rows[trouble], ordered)]
    return [row for its_rows in rows.values() for row in its_rows]


def is_in_doubt(rows, ordered):
    """Whether a row has grown beyond the noise, but possibly by chance."""
    return any(row.excess > 0 and not row.is_worse and not reason_for(row, ordered) for row in rows)


def reason_for(row, ordered):
    return next((each.reason for each in ordered if each.covers(row)), None)
