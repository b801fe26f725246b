"""Schedules and caches the simulation runs behind Tables IV to VII of the Lifeguard paper.

A *cell* is one combination of an experiment's parameters: the number of slow members, the length of
an anomaly, and the gap between anomalies. A run is identified by its settings, scenario, cell and
seed, not by the name of its configuration, so tables share runs. Finished runs can be saved to a
file, so that a long experiment can be interrupted and resumed. The key omits the core's version:
use a new file after changing the core.

With the same cell and seed, two configurations behave identically until a setting in which they
differ takes effect. In half of all runs that never happens, and the result is copied from another
run (see `implies`).
"""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import nullcontext
from dataclasses import asdict, dataclass, field
from functools import cache, cached_property
from hashlib import sha256
from itertools import product
from pathlib import Path
from typing import Any, NamedTuple

from bench.papers.effort import Effort, map_as_completed
from bench.papers.lifeguard import SCENARIO, Outcome, interval, threshold
from gossip.sim.pool import AS_MEMBERLIST

Settings = tuple[tuple[str, int], ...]

# In quick mode, how often the Threshold experiment is run for each combination of parameters. It
# can be repeated more often than the Interval experiment, because a run takes a tenth of the time.
QUICK_DETECTIONS = 4


class Key(NamedTuple):
    """The cache key of a finished run. `physics` is a digest of the settings and the scenario."""

    experiment: str
    physics: str
    slow: int
    duration_ms: int
    gap_ms: int
    run: int
    seed: int


@dataclass(frozen=True)
class Task:
    """One run of one experiment. A `gap_ms` of 0 means the Threshold experiment, any other value
    the Interval experiment."""

    settings: Settings
    slow: int
    duration_ms: int
    gap_ms: int
    run: int
    seed: int
    configuration: str = field(compare=False)

    @property
    def cell(self) -> tuple[int, int, int]:
        return self.slow, self.duration_ms, self.gap_ms

    @cached_property
    def key(self) -> Key:
        experiment = "interval" if self.gap_ms else "threshold"
        return Key(experiment, physics(self.settings), *self.cell, self.run, self.seed)


@dataclass(frozen=True)
class Grid:
    """The runs of some configurations over all combinations of parameters. With `gaps` they belong
    to the Interval experiment, otherwise to the Threshold experiment."""

    configurations: Mapping[str, Mapping[str, int]]
    gaps: bool

    def passes(self, effort: Effort) -> int:
        """Returns the number of runs per cell."""
        few = effort.quick and not self.gaps
        runs: int = QUICK_DETECTIONS if few else grid_parameters(effort)["runs"]
        return runs if effort.runs is None else min(runs, effort.runs)

    def tasks(self, effort: Effort, run: int) -> Iterator[Task]:
        """Yields one run for each cell and configuration.

        The seed depends only on the cell and the run's number: all configurations share it, and it
        does not change with the number of runs requested.
        """
        full = Grid(self.configurations, self.gaps).passes(Effort(effort.quick))
        shape = grid_parameters(effort)
        waits = shape["gaps_ms"] if self.gaps else [0]
        named = [(name, tuple(sorted(each.items()))) for name, each in self.configurations.items()]
        cells = product(shape["slow"], shape["durations_ms"], waits)
        for number, (slow, duration, gap) in enumerate(cells):
            for name, settings in named:
                seed = number * full + run + 1
                yield Task(settings, slow, duration, gap, run, seed, name)


def grid_parameters(effort: Effort) -> dict[str, Any]:
    chosen: dict[str, Any] = SCENARIO["quick" if effort.quick else "full"]
    return chosen


@cache
def physics(settings: Settings) -> str:
    """Returns a digest of everything that determines a run, except its cell and its seed."""
    numbers = {name: each for name, each in SCENARIO.items() if not isinstance(each, dict)}
    chosen = {**AS_MEMBERLIST, **dict(settings)}
    text = json.dumps([chosen, numbers], sort_keys=True)
    return sha256(text.encode()).hexdigest()[:16]


def perform(task: Task) -> Outcome:
    settings = dict(task.settings)
    if task.gap_ms:
        return interval(settings, task.slow, task.duration_ms, task.gap_ms, task.seed)
    return threshold(settings, task.slow, task.duration_ms, task.seed)


def timeout_multipliers(settings: Mapping[str, int]) -> tuple[int, int]:
    """Returns the multipliers of the minimum and the maximum suspicion timeout."""
    shortest = settings["suspicion_mult"]
    return shortest, shortest * settings["suspicion_max_timeout_mult"]


def implies(task: Task, outcome: Outcome, other: Task) -> bool:
    """Whether a run's outcome also holds for `other`, which has the same cell and seed.

    If no member was suspected, the settings that differ had no effect. If no suspicion expired,
    none would with longer timeouts. If every expired suspicion was fully confirmed, it used the
    minimum timeout, so the outcome holds if that minimum is the same.
    """
    if outcome.worst == "alive":
        return True
    if outcome.worst == "dead":
        return False
    mine, theirs = dict(task.settings), dict(other.settings)
    (shortest, longest), (their_shortest, their_longest) = (
        timeout_multipliers(mine),
        timeout_multipliers(theirs),
    )
    if shortest > their_shortest or longest > their_longest:
        return False
    if outcome.worst == "confirmed" and shortest != their_shortest:
        return False
    rest = mine.keys() - {"suspicion_mult", "suspicion_max_timeout_mult"}
    return all(mine[name] == theirs[name] for name in rest)


def line_of(task: Task, outcome: Outcome) -> str:
    """Encodes a finished run as a line of JSON. The configuration's name is only informative."""
    values = {"configuration": task.configuration, **task.key._asdict(), "outcome": asdict(outcome)}
    return json.dumps(values) + "\n"


def read_line(text: str) -> tuple[Key, Outcome]:
    values = json.loads(text)
    pairs = values["outcome"].items()
    found: dict[str, Any] = {
        name: tuple(each) if isinstance(each, list) else each for name, each in pairs
    }
    return Key(*(values[name] for name in Key._fields)), Outcome(**found)


def read(path: Path) -> dict[Key, Outcome]:
    """Loads the runs saved in a file. Truncates the file if its last line is incomplete."""
    if not path.exists():
        return {}
    data = path.read_bytes()
    whole = data.rfind(b"\n") + 1
    if whole < len(data):
        with path.open("r+b") as file:
            file.truncate(whole)
    return dict(map(read_line, data[:whole].decode().splitlines()))


class Runs:
    """The cache of finished runs, from this process and from loaded files."""

    def __init__(self, function: Callable[[Task], Outcome] = perform) -> None:
        self.function = function
        self.done: dict[Key, Outcome] = {}
        self.files: set[Path] = set()

    def gather(self, grids: Sequence[Grid], effort: Effort) -> None:
        """Performs the missing runs. Each pass adds one run to every cell of every grid, so the
        results are balanced even if the experiment is stopped early."""
        if effort.keep is not None and effort.keep not in self.files:
            self.done.update(read(effort.keep))
            self.files.add(effort.keep)
        with effort.keep.open("a", buffering=1) if effort.keep else nullcontext() as file:

            def finish(task: Task, outcome: Outcome) -> None:
                if file is not None:
                    file.write(line_of(task, outcome))
                self.done[task.key] = outcome

            missing = self.missing(grids, effort, finish)
            for task, outcome in map_as_completed(self.function, missing, effort.jobs):
                finish(task, outcome)

    def missing(
        self, grids: Sequence[Grid], effort: Effort, finish: Callable[[Task, Outcome], None]
    ) -> Iterator[Task]:
        """Yields each run that must be performed, once.

        Runs whose result follows from an earlier one are finished here instead. The shortest
        timeouts go first, because their results imply the most others.
        """
        for run in range(max(grid.passes(effort) for grid in grids)):
            wanted = {task.key: task for grid in grids if run < grid.passes(effort)
                      for task in grid.tasks(effort, run)}  # fmt: skip
            alike: dict[tuple[int, ...], list[Task]] = {}
            for task in wanted.values():
                alike.setdefault((*task.cell, task.seed), []).append(task)
            for task in sorted(
                wanted.values(), key=lambda each: timeout_multipliers(dict(each.settings))
            ):
                if task.key in self.done:
                    continue
                known = self.implied_outcome(task, alike[*task.cell, task.seed])
                if known is None:
                    yield task
                else:
                    finish(task, known)

    def implied_outcome(self, task: Task, alike: Sequence[Task]) -> Outcome | None:
        for other in alike:
            outcome = self.done.get(other.key)
            if outcome is not None and implies(other, outcome, task):
                return outcome
        return None

    def collect(self, grid: Grid, effort: Effort) -> Iterator[tuple[Task, Outcome]]:
        """Yields all runs of a grid in a fixed order, after performing the missing ones."""
        self.gather([grid], effort)
        for run in range(grid.passes(effort)):
            for task in grid.tasks(effort, run):
                yield task, self.done[task.key]
