"""Tables IV to VII of Lifeguard, from runs of its two experiments over the grid of the scenario."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field
from operator import attrgetter

from bench.papers import confidence_intervals
from bench.papers.compare import (
    LEGEND,
    NO,
    Comparison,
    order,
    span,
    within,
    within_or_few,
    within_points,
)
from bench.papers.confidence_intervals import Estimate
from bench.papers.effort import Effort
from bench.papers.lifeguard import CONFIGURATIONS, Outcome, tuned
from bench.papers.lifeguard_published import (
    FIGURE_2,
    FIGURE_2_RUNS,
    FIGURE_2_SLOW,
    TABLE_IV,
    TABLE_IV_RUNS,
    TABLE_V,
    TABLE_VII,
)
from bench.papers.lifeguard_runs import Grid, Runs, Task
from bench.papers.result import Result, chart, ratio, table

# Tolerances. RATIO_BAND applies to the ratios of Tables IV and VII, and MEDIAN_BAND and TAIL_BAND
# to the latencies of Table V; these three are fractions of the published value. LOAD_POINTS applies
# to the load, in percentage points of SWIM's value.
RATIO_BAND = 0.30
MEDIAN_BAND = 0.05
TAIL_BAND = 0.10
LOAD_POINTS = 5

SECONDS = 1e-9
PERCENTS = (50, 99, 99.9)
LATENCIES = ("median first", "99 % first", "99.9 % first", "median full", "99 % full",
             "99.9 % full")  # fmt: skip

# What each column shows, for the sentences under a table.
MEANINGS = {
    "FP": "counts false positives (healthy members that were marked as failed)",
    "FP at healthy": "counts how often one healthy member wrongly marked another as failed",
    "messages": "counts the messages that the nodes sent",
    "bytes": "counts the bytes that the nodes sent",
    **{
        f"{column} {until}": f"shows the {statistic} time until {who} detected a blocked member"
        for until, who in (("first", "one healthy node has"), ("full", "all healthy nodes have"))
        for column, statistic in (
            ("median", "median"),
            ("99 %", "99th percentile of the"),
            ("99.9 %", "99.9th percentile of the"),
        )
    },
}

INTERVAL_GRID = Grid(CONFIGURATIONS, gaps=True)
THRESHOLD_GRID = Grid(CONFIGURATIONS, gaps=False)

Cell = tuple[int, int, int]


def pairs_of(quick: bool) -> list[tuple[int, int]]:
    return [(2, 2), (2, 6), (4, 6), (5, 6)] if quick else list(TABLE_VII)


def sweep_grids(quick: bool) -> tuple[Grid, Grid]:
    named = {f"{alpha}/{beta}": tuned(alpha, beta) for alpha, beta in pairs_of(quick)}
    both = {"SWIM": CONFIGURATIONS["SWIM"], **named}
    return Grid(both, gaps=True), Grid(both, gaps=False)


@dataclass
class Tally:
    """All runs of one configuration, grouped by their combination of parameters (their cell)."""

    cells: dict[Cell, list[Outcome]] = field(default_factory=dict)

    def add(self, task: Task, outcome: Outcome) -> None:
        self.cells.setdefault(task.cell, []).append(outcome)

    def runs(self) -> int:
        return sum(map(len, self.cells.values()))

    def each(self, of: Callable[[Outcome], int]) -> list[list[int]]:
        """Returns one metric of every run, grouped by cell."""
        return [[of(outcome) for outcome in runs] for runs in self.cells.values()]

    def count(self, of: Callable[[Outcome], int], among: Iterable[Cell] | None = None) -> int:
        cells = self.cells if among is None else among
        return sum(of(outcome) for cell in cells for outcome in self.cells[cell])

    def latencies(self) -> list[Estimate]:
        """Returns the latency percentiles in seconds, in the order of Table V."""
        first = [[each.first_ns for each in runs] for runs in self.cells.values()]
        full = [[each.full_ns for each in runs] for runs in self.cells.values()]
        return [
            confidence_intervals.quantile(cells, percent).times(SECONDS)
            for cells in (first, full)
            for percent in PERCENTS
        ]


false_positive_count = attrgetter("false_positives")
at_healthy = attrgetter("at_healthy")
messages = attrgetter("messages")
sent_bytes = attrgetter("sent_bytes")
COUNTS = {"FP": false_positive_count, "FP at healthy": at_healthy}

# The papers of one command share their runs.
RUNS = Runs()


def prepare(names: Collection[str], effort: Effort) -> None:
    """Performs the runs of several tables in shared passes, so that all progress evenly."""
    grids = [grid for name in names for grid in grids_of(name, effort.quick)]
    if grids:
        RUNS.gather(grids, effort)


def grids_of(name: str, quick: bool) -> tuple[Grid, ...]:
    if name == "lifeguard-sweep":
        return sweep_grids(quick)
    by_name = {
        "lifeguard-fp": INTERVAL_GRID,
        "lifeguard-load": INTERVAL_GRID,
        "lifeguard-latency": THRESHOLD_GRID,
    }
    return (by_name[name],) if name in by_name else ()


def tallies(grid: Grid, effort: Effort) -> dict[str, Tally]:
    found = {name: Tally() for name in grid.configurations}
    for task, outcome in RUNS.collect(grid, effort):
        found[task.configuration].add(task, outcome)
    return found


def legend(band: str, grid: Grid, effort: Effort, relation: str = "their ratio") -> str:
    """Returns the text under a table: how to read it, and how many runs it is based on."""
    count = grid.passes(effort)
    part = "selected combinations" if effort.quick else "every combination"
    runs = f"We made {count} {'run' if count == 1 else 'runs'} for {part} of parameters."
    return f"{LEGEND.format(band=band, relation=relation)}\n{runs}"


def judge(
    result: Result,
    columns: Mapping[str, Mapping[str, Comparison]],
    effort: Effort,
    rows: str = "protocol variants",
) -> None:
    """Reports whether each column ranks its rows as the paper does, and records mismatches.

    Two rows in the opposite order are always a mismatch if their confidence intervals do not
    overlap. Individual values must agree only in full mode, because quick mode runs other
    combinations of parameters than the paper.
    """
    lines = [
        "For each column of results, this list says whether we rank the rows as the paper does:"
    ]
    for what, figures in columns.items():
        found = order(figures)
        lines.append(f'* The column "{what}" {MEANINGS[what]}. {found.text(rows)}.')
        for pair in found.contradicted:
            result.demand(False, f"{result.title}: {what}: {pair} stand the other way round")
        for name, each in figures.items():
            result.demand(
                effort.quick or each.verdict != NO,
                f"{result.title}: {what}: {name}: {each.measured.value:.4g} "
                f"({span(each.measured)}), published {each.published:.4g}",
            )
    result.tables.append("\n".join(lines))


def ratios(
    found: Mapping[str, Tally], of: Callable[[Outcome], int], published: Mapping[str, float],
    events: Mapping[str, float],
) -> dict[str, Comparison]:  # fmt: skip
    """Compares counts as percentages of SWIM's. `events` holds the published absolute counts."""
    base = found["SWIM"]
    return {
        name: within_or_few(
            confidence_intervals.percent_of_total(found[name].each(of), base.each(of)),
            part,
            RATIO_BAND,
            min(events[name], found[name].count(of)),
        )
        for name, part in published.items()
    }


def parts_of_swim(column: int) -> dict[str, float]:
    """Returns a column of Table IV as percentages of SWIM's value, without SWIM itself."""
    base = TABLE_IV["SWIM"][column]
    return {name: 100 * row[column] / base for name, row in TABLE_IV.items() if name != "SWIM"}


def false_positives(effort: Effort) -> Result:
    """Reproduces Table IV and Figure 2, and shows which cells cause the false positives."""
    result = Result("Lifeguard, Table IV: false positives")
    found = tallies(INTERVAL_GRID, effort)
    columns = {}
    for column, (what, of) in enumerate(COUNTS.items()):
        events = {name: row[column] for name, row in TABLE_IV.items()}
        columns[what] = ratios(found, of, parts_of_swim(column), events)
    header = ["configuration", *(f"{what} counted" for what in COUNTS),
              *(f"{what}, % of SWIM" for what in COUNTS)]  # fmt: skip
    rows = []
    for name, tally in found.items():
        parts = ["100", "100"] if name == "SWIM" else [each[name].cell() for each in
                                                       columns.values()]  # fmt: skip
        rows.append([name, *(tally.count(of) for of in COUNTS.values()), *parts])
    result.tables += [table(header, rows), legend("30 %", INTERVAL_GRID, effort)]
    judge(result, columns, effort)
    swim, lifeguard = (
        found["SWIM"].count(false_positive_count),
        found["Lifeguard"].count(false_positive_count),
    )
    result.demand(
        lifeguard < 0.25 * swim, f"lifeguard-fp: Lifeguard {lifeguard}, SWIM {swim} false positives"
    )
    result.tables.append(origins(found))
    if not effort.quick:
        result.tables += [absolute(found), figure_2(found)]
    result.pictures["lifeguard-fp"] = figure_2_chart(found, effort)
    return result


def absolute(found: Mapping[str, Tally]) -> str:
    """Returns the table of absolute counts, scaled to the paper's runs. They are not judged."""
    rows = []
    for name, tally in found.items():
        cells = []
        for column, of in enumerate(COUNTS.values()):
            measured = confidence_intervals.total(tally.each(of)).times(
                TABLE_IV_RUNS / tally.runs()
            )
            published = TABLE_IV[name][column]
            related = ratio(measured.value, published)
            cells.append(f"{measured.value:,.0f} / {published:,} ({related})<br>{span(measured)}")
        rows.append([name, *cells])
    return (
        "The next table compares our numbers of false positives (FP) with the paper's, each for a "
        f"total of {TABLE_IV_RUNS:,} runs:\n\n" + table(["configuration", *COUNTS], rows)
    )


def origins(found: Mapping[str, Tally]) -> str:
    """Returns the table of mean false positives by anomaly length and gap."""
    cells = list(found["SWIM"].cells)
    durations = sorted({duration for _, duration, _ in cells})
    gaps = sorted({gap for _, _, gap in cells})
    rows = []
    for name, tally in found.items():
        for duration in durations:
            means = []
            for gap in gaps:
                among = [cell for cell in cells if cell[1:] == (duration, gap)]
                runs = sum(len(tally.cells[cell]) for cell in among)
                means.append(f"{tally.count(false_positive_count, among) / runs:.3g}")
            rows.append([name, duration, *means])
    return (
        "The next table shows the mean number of false positives per run. In a run, some "
        "members are blocked again and again.\nEach row is for one length of the blocked periods "
        '("anomaly"), and each column for one gap between them, both in milliseconds.\n'
        "Each mean covers all runs with that length and gap, however many members were blocked:\n\n"
        + table(["configuration", "anomaly", *(f"gap {gap}" for gap in gaps)], rows)
    )


def by_slow(tally: Tally) -> dict[int, float]:
    """Returns false positives by the number of slow members, scaled to the paper's runs."""
    counts = {}
    for slow in sorted({cell[0] for cell in tally.cells}):
        among = [cell for cell in tally.cells if cell[0] == slow]
        runs = sum(len(tally.cells[cell]) for cell in among)
        counts[slow] = tally.count(false_positive_count, among) * FIGURE_2_RUNS / runs
    return counts


def figure_2(found: Mapping[str, Tally]) -> str:
    rows = []
    for name, published in FIGURE_2.items():
        mine = by_slow(found[name])
        theirs = dict(zip(FIGURE_2_SLOW, published, strict=True))
        rows.append([name, *(f"{count:,.0f} / {theirs[slow]:,} ({ratio(count, theirs[slow])})"
                             for slow, count in mine.items())])  # fmt: skip
    slow_ones = by_slow(found["SWIM"])
    return (
        "The next table repeats Figure 2 of the paper. Each column is for one number of slow "
        f"(blocked) members, and counts the false\npositives in {FIGURE_2_RUNS} runs. The "
        "published counts are approximate, because we read them off the figure:\n\n"
        + table(["configuration", *(f"{slow} slow" for slow in slow_ones)], rows)
    )


def figure_2_chart(found: Mapping[str, Tally], effort: Effort) -> str:
    """Draws Figure 2. Quick mode omits the published curves, which cover the whole grid."""
    measured = {name: list(by_slow(tally).items()) for name, tally in found.items()}
    published = {name: list(zip(FIGURE_2_SLOW, counts, strict=True))
                 for name, counts in FIGURE_2.items()}  # fmt: skip
    return chart(
        "False positives by slow members" + ("" if effort.quick else " (dashed: published)"),
        "slow members", f"failure events in {FIGURE_2_RUNS} runs", measured,
        beside={} if effort.quick else published, logarithmic=True,
    )  # fmt: skip


def load(effort: Effort) -> Result:
    """Table VI. Byte counts cannot match: the paper's include Consul's and Serf's own messages."""
    result = Result("Lifeguard, Table VI: load")
    found = tallies(INTERVAL_GRID, effort)
    columns = {}
    for column, (what, of) in enumerate({"messages": messages, "bytes": sent_bytes}.items(), 2):
        base = found["SWIM"].each(of)
        columns[what] = {
            name: within_points(
                confidence_intervals.percent_of_total(found[name].each(of), base), part, LOAD_POINTS
            )
            for name, part in parts_of_swim(column).items()
        }  # fmt: skip
    rows = []
    for name, tally in found.items():
        parts = ["100", "100"]
        if name != "SWIM":
            parts = [each[name].cell_in_points() for each in columns.values()]
        rows.append([name, tally.count(messages), *parts])
    header = ["configuration", "messages", *(f"{what}, % of SWIM" for what in columns)]
    result.tables += [
        table(header, rows),
        legend(f"{LOAD_POINTS} percentage points", INTERVAL_GRID, effort, "their difference"),
    ]
    judge(result, columns, effort)
    for name, each in columns["messages"].items():
        part = each.measured.value
        result.demand(50 < part < 200, f"lifeguard-load: {name}: {part:.0f} % of SWIM")
    return result


def latency(effort: Effort) -> Result:
    """Table V."""
    result = Result("Lifeguard, Table V: seconds until a slow member is detected, and known to all")
    found = tallies(THRESHOLD_GRID, effort)
    rows = []
    for name, tally in found.items():
        figures = {
            what: within(mine, theirs, MEDIAN_BAND if what.startswith("median") else TAIL_BAND)
            for what, mine, theirs in zip(LATENCIES, tally.latencies(), TABLE_V[name], strict=True)
        }
        detected = tally.count(lambda outcome: len(outcome.first_ns))
        rows.append([name, detected, *(each.cell(".2f") for each in figures.values())])
        for what, each in figures.items():
            required = not effort.quick or what.startswith("median")
            result.demand(
                not required or each.verdict != NO,
                f"lifeguard-latency: {name}: {what}: {each.measured.value:.2f} s "
                f"({span(each.measured)}), published {each.published:.2f} s",
            )
    result.tables += [
        table(["configuration", "detected", *LATENCIES], rows),
        legend("5 % (medians) or 10 % (tails)", THRESHOLD_GRID, effort),
    ]
    result.pictures["lifeguard-latency"] = chart(
        "First detection", "seconds", "% of the detected",
        {name: percentiles(tally) for name, tally in found.items()},
    )  # fmt: skip
    return result


def percentiles(tally: Tally) -> list[tuple[float, float]]:
    times = sorted(at * SECONDS for runs in tally.cells.values() for outcome in runs
                   for at in outcome.first_ns)  # fmt: skip
    return [(times[len(times) * at // 100], float(at)) for at in range(100)]


def sweep(effort: Effort) -> Result:
    """Table VII."""
    result = Result("Lifeguard, Table VII: alpha and beta, % of SWIM")
    wrong_grid, slow_grid = sweep_grids(effort.quick)
    names = {f"{alpha}/{beta}": TABLE_VII[alpha, beta] for alpha, beta in pairs_of(effort.quick)}
    figures = {
        **sweep_of_latencies(tallies(slow_grid, effort), names),
        **sweep_of_counts(tallies(wrong_grid, effort), names),
    }
    rows = [[name, *(figures[what][name].cell() for what in figures)] for name in names]
    counts = len(figures) - len(LATENCIES)
    result.tables += [
        table(["alpha/beta", *LATENCIES], [row[:-counts] for row in rows]),
        legend("30 %", slow_grid, effort),
        table(["alpha/beta", *list(figures)[-counts:]], [[row[0], *row[-counts:]] for row in rows]),
        f"Runs per combination of parameters in the table above: {wrong_grid.passes(effort)}.",
    ]
    judge(result, figures, effort, "alpha/beta settings")
    for name, each in figures[LATENCIES[0]].items():
        near = abs(each.measured.value - each.published) < 15
        result.demand(near, f"lifeguard-sweep: {name}: median first {each.measured.value:.1f} %")
    return result


def sweep_of_latencies(
    found: Mapping[str, Tally], published: Mapping[str, tuple[float, ...]]
) -> dict[str, dict[str, Comparison]]:
    times = {name: tally.latencies() for name, tally in found.items()}
    return {
        what: {
            name: within(times[name][at].percent_of(times["SWIM"][at]), row[at], RATIO_BAND)
            for name, row in published.items()
        }
        for at, what in enumerate(LATENCIES)
    }


def sweep_of_counts(
    found: Mapping[str, Tally], published: Mapping[str, tuple[float, ...]]
) -> dict[str, dict[str, Comparison]]:
    figures = {}
    for column, (what, of) in enumerate(COUNTS.items()):
        parts = {name: row[len(LATENCIES) + column] for name, row in published.items()}
        events = {name: part / 100 * TABLE_IV["SWIM"][column] for name, part in parts.items()}
        figures[what] = ratios(found, of, parts, events)
    return figures
