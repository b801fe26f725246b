"""The figures of a run, and their verdicts against the targets and gates of targets.toml."""

from __future__ import annotations

import math
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from statistics import median
from typing import Any

TARGETS = tomllib.loads((Path(__file__).parents[1] / "targets.toml").read_text())
SUBJECTS: dict[str, str] = TARGETS["subjects"]
COUNT_TOLERANCE = 0.05


def rounded(value: float) -> str:
    """Three significant digits, without an exponent."""
    return f"{float(f'{value:.3g}'):,f}".rstrip("0").rstrip(".")


@dataclass(frozen=True)
class Limit:
    """The values that a target or a gate allows."""

    least: float = -math.inf
    most: float = math.inf

    @classmethod
    def parse(cls, text: str) -> Limit:
        sign, number = text.split()
        return cls(**{{">=": "least", "<=": "most"}[sign]: float(number)})

    def allows(self, value: float, tolerance: float = 0.0) -> bool:
        return self.least * (1 - tolerance) <= value <= self.most / (1 - tolerance)

    def __str__(self) -> str:
        if self.least == -math.inf:
            return f"<= {rounded(self.most)}"
        if self.most == math.inf:
            return f">= {rounded(self.least)}"
        return f"{rounded(self.least)} to {rounded(self.most)}"


@dataclass(frozen=True)
class Figure:
    """One row of targets.toml, which explains the fields."""

    name: str
    subject: str
    what: str
    unit: str = ""
    target: Limit | None = None
    gate: Limit | None = None
    timed: bool = True
    more_is_better: bool = False
    worse_because: str = ""
    readme: str = ""
    published: float | None = None

    @property
    def is_count(self) -> bool:
        return self.subject == "counts"

    @property
    def is_compared(self) -> bool:
        """Whether this figure is compared with the last release, instead of with a gate."""
        return self.timed and not self.gate


def _declared(subject: str, name: str, row: dict[str, Any]) -> Figure:
    limits = {key: Limit.parse(row[key]) for key in ("target", "gate") if key in row}
    return Figure(name, subject, **({"timed": subject != "counts"} | row | limits))


DECLARED = {
    name: _declared(subject, name, row)
    for subject in SUBJECTS
    for name, row in TARGETS[subject].items()
}


@dataclass(frozen=True)
class Result:
    """A measured figure. A verdict is None if the figure has no such limit."""

    figure: Figure
    value: float
    meets_target: bool | None
    meets_gate: bool | None


class Figures:
    """What was measured so far. Of a figure that was measured several times, the median counts.

    Args:
        counts: the expected counts of this build. Without them, no count is gated.
    """

    def __init__(self, counts: Mapping[str, float]) -> None:
        self.declared = dict(DECLARED)
        self.expect(counts)
        self.tolerance = 0.0  # the share by which a figure other than a count may miss its gate
        self.samples: dict[str, list[float]] = {}
        self.tests: dict[str, str] = {}
        self.test = ""  # the one that runs

    def expect(self, counts: Mapping[str, float]) -> None:
        for name, figure in DECLARED.items():
            if figure.is_count:
                self.declared[name] = _with_count(figure, counts)

    def put(self, name: str, value: float, reference_ns: float | None = None) -> None:
        """Records one figure. A figure in nanoseconds comes with the time of the reference loop in
        the same run."""
        assert (reference_ns is not None) == (self.declared[name].unit == "ns"), name
        if reference_ns is not None:
            value *= TARGETS["reference_ns"] / reference_ns
        self.tests[name] = self.test
        self.samples.setdefault(name, []).append(value)

    def result(self, name: str) -> Result:
        figure, value = self.declared[name], median(self.samples[name])
        tolerance = 0.0 if figure.is_count else self.tolerance
        meets_target = figure.target.allows(value) if figure.target else None
        meets_gate = figure.gate.allows(value, tolerance) if figure.gate else None
        return Result(figure, value, meets_target, meets_gate)

    def results(self) -> list[Result]:
        return [self.result(name) for name in self.declared if name in self.samples]

    def missed(self) -> list[Result]:
        """The results that miss their gates."""
        return [result for result in self.results() if result.meets_gate is False]

    def discard_missed_times(self) -> set[str]:
        """Forgets the times that miss their gates. Returns the tests that measure them again."""
        names = [result.figure.name for result in self.missed() if result.figure.timed]
        for name in names:
            del self.samples[name]
        return {self.tests[name] for name in names}

    def absent(self) -> list[str]:
        """The names of the figures that were not measured."""
        return [name for name in self.declared if name not in self.samples]


def _with_count(figure: Figure, counts: Mapping[str, float]) -> Figure:
    """A lower count fails, too: until it is renewed, the gate would hide a later regression."""
    if not counts:
        return replace(figure, gate=None)
    if figure.gate or figure.name not in counts:
        return figure
    count = counts[figure.name]
    return replace(figure, gate=Limit(count * (1 - COUNT_TOLERANCE), count * (1 + COUNT_TOLERANCE)))
