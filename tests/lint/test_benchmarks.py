"""The gates of the benchmarks hold what README.md publishes, and judge figures rightly."""

from __future__ import annotations

import fnmatch
import re
import tomllib
from dataclasses import replace

import pytest

from bench.methods import rows
from bench.reports.performance_page import FOR_CONTRIBUTORS, FOR_USERS
from bench.routes import rows as route_rows
from bench.routes.times import Timing
from bench.support import tables
from bench.support.figures import COUNT_TOLERANCE, DECLARED, Figures, Limit
from bench.turns.reasons import EXCUSES
from bench.turns.times import Play, Row, Time

from .source_tree import FILES

PUBLISHED = [each for each in DECLARED.values() if each.readme]
# A round has a wider gate than the other figures, because its time differs more between processors.
ROUND = "13 µs; p99 44 µs"
HELD_BY_TESTS = {
    "server: begin": (
        "tests/interop/test_killed_server.py",
        "a_killed_server_is_known_within_a_second",
    ),
    "0.47 s": ("tests/sim/test_silence.py", "a_lost_host_within_six_tenths_of_a_second"),
    "no wrong count": ("tests/large/checks.py", "wrong_counts"),
    "never": ("tests/interop/test_busy.py", "with_the_thread_driver_nobody_suspects_it"),
}
FIGURE = r"\b\d+(?:[,.]\d+)*(?: (?:[µm]?s|%)(?!\w))?"
# The text before each of README's figures in docs/performance.md, in README's order.
QUOTED = (
    *(
        rf"(?s)ping on AMD: begin.*?\| {node} \| [^|]* \| "
        for node in ("gossip-core", r"foca \(Rust\)", "Go, no compression")
    ),
    r"the same, among 10,000 members \| ",
    r"the same, among 10,000 members \| [^|]*; p99 ",
    r"an unused app inside[^|]* \| ",
    r"p99 latency of those requests[^|]* \| ",
    r"an unused app inside[^|]* \| [^|]*; ",
    r"(?s)crash: begin.*?\| 10 \| ",
)


def results_of_the_readme():
    section = FILES["README.md"].split("\n## Figures\n")[1].split("\n## ")[0]
    return re.findall(r"^\| .* \| (.*) \|$", section, re.M)[1:]


def test_the_figures_of_the_readme_are_those_of_the_performance_page():
    page = FILES["docs/performance.md"]
    measured = [re.findall(f"{before}({FIGURE})", page) for before in QUOTED]
    assert measured == [[each] for each in re.findall(FIGURE, "\n".join(results_of_the_readme()))]


def test_the_figures_that_open_the_readme_stand_in_its_table():
    opening = re.findall(FIGURE, FILES["README.md"].split("\n\n")[1])
    assert opening
    assert {*opening} <= {*re.findall(FIGURE, "\n".join(results_of_the_readme()))}


def test_each_figure_of_the_readme_has_a_gate():
    results = results_of_the_readme()
    held = {ROUND, *(figure.readme for figure in PUBLISHED)}
    assert [it for it in results if not any(words in it for words in held)] == []
    assert [words for words in held if not any(words in it for it in results)] == []
    assert DECLARED["round_p50_10000"].gate
    assert DECLARED["round_p99_10000"].gate


def test_the_main_figures_of_failures_have_a_test():
    assert [words for words in HELD_BY_TESTS if words not in FILES["docs/performance.md"]] == []
    assert [name for path, name in HELD_BY_TESTS.values() if name not in FILES[path]] == []


@pytest.mark.parametrize("figure", PUBLISHED, ids=lambda figure: figure.name)
def test_a_published_figure_cannot_fall_to_two_thirds(figure):
    assert figure.gate.allows(figure.published)
    assert figure.gate.most < figure.published * 1.5 or figure.gate.least > figure.published / 1.5


def test_only_counts_memory_the_core_and_the_readme_have_gates():
    for name, figure in DECLARED.items():
        is_core = name.startswith(("throughput_", "core_", "round_", "tick_", "reader_"))
        decides = not figure.timed or is_core or figure.published is not None
        assert decides == bool(figure.gate or figure.is_count), name
        assert decides or not figure.target, name


def test_each_public_method_has_a_row_in_the_benchmark_of_methods():
    methods = rows.public_methods(is_blocking=False) | rows.public_methods(is_blocking=True)
    timed = {*map(rows.method_of, rows.ROWS)}
    assert sorted(methods - timed) == [], "add a call of each to bench/methods/rows.py"
    assert sorted(timed - methods) == [], "delete these rows of bench/methods/rows.py"
    assert sorted({*rows.GROWS, *rows.LONG} - {*rows.ROWS}) == [], "delete these reasons"


def test_each_route_command_and_kind_of_query_has_a_row_in_the_benchmark_of_routes():
    subjects, timed = route_rows.subjects(), {*map(route_rows.subject_of, route_rows.ROWS)}
    missing = subjects - timed - {*route_rows.UNTIMED}
    assert sorted(missing) == [], "add a request for each to bench/routes/rows.py"
    assert sorted({*timed, *route_rows.UNTIMED} - subjects) == [], "delete these rows"
    reasons = {*route_rows.GROWS, *route_rows.LONG}
    assert sorted(reasons - {*route_rows.ROWS}) == [], "delete these reasons"


@pytest.mark.parametrize(
    ("row", "large_ms", "grows"),
    [
        ("GET kv/", 1.55, False),
        ("GET kv/", 1.65, True),
        ("GET snapshot", 1000, False),
        (route_rows.NEW_CONNECTION, 1.25, False),
        (route_rows.NEW_CONNECTION, 1.35, True),
    ],
)
def test_a_route_that_grows_without_a_reason_fails(row, large_ms, grows):
    assert Timing(row, 1.0, large_ms).grows == grows


def test_the_manual_has_each_reason_for_a_long_turn():
    rows = {f"| {each.what} | {each.reason.value} |" for each in EXCUSES}
    assert sorted(row for row in rows if row not in FILES["docs/performance.md"]) == []


@pytest.mark.parametrize(
    ("multiple", "step", "turn_ms", "gil_ms", "fails"),
    [
        (1, "it leaves", 1.9, 1.9, False),
        (1, "it leaves", 2.1, 0, True),
        (10, "it leaves", 50, 0, False),
        (10, "it leaves", 0, 2.1, True),
    ],
)
def test_a_reason_excuses_only_its_own_figure(multiple, step, turn_ms, gil_ms, fails):
    play = Play("entries", "asyncio", multiple)
    assert Row(play, step, Time(turn_ms, "", 2), Time(gil_ms, "", 2), 0).fails == fails


def test_the_figures_that_the_manual_shows_exist():
    patterns = FOR_USERS + FOR_CONTRIBUTORS
    assert [pattern for pattern in patterns if not fnmatch.filter(DECLARED, pattern)] == []


def test_no_figure_is_shown_twice():
    shown = [name for it in FOR_USERS + FOR_CONTRIBUTORS for name in fnmatch.filter(DECLARED, it)]
    assert sorted(shown) == sorted(set(shown))


def test_each_table_that_a_report_writes_has_its_place():
    reports = "\n".join(text for path, text in FILES.items() if path.startswith("bench/reports/"))
    places = re.findall(r'manual\.write\("(.+?)", "(.+?)"', reports)
    assert len(places) > 5
    assert [it for it in places if f"<!-- {it[1]}: begin -->" not in FILES[f"docs/{it[0]}"]] == []


def test_each_build_has_a_count_for_each_hot_path():
    paths = {name for name, figure in DECLARED.items() if figure.is_count and not figure.gate}
    builds = tomllib.loads(FILES["bench/counts.toml"])
    assert builds
    assert {name: set(counts) for name, counts in builds.items()} == dict.fromkeys(builds, paths)


def test_one_more_system_call_fails_its_gate():
    for counts in tomllib.loads(FILES["bench/counts.toml"]).values():
        most = max(count for name, count in counts.items() if name.endswith("_system_calls"))
        assert most * COUNT_TOLERANCE < 1


def measured(name, *values, counts=(), tolerance=0.0):
    figures = Figures(dict(counts))
    figures.tolerance = tolerance
    for value in values:
        figures.put(name, value)
    return figures


def test_a_missed_target_is_shown_and_fails_nothing():
    figure = DECLARED["throughput_ping"]
    figures = measured(figure.name, figure.gate.most)
    figures.declared[figure.name] = replace(figure, target=Limit(most=1))
    assert tables.cells(figures.result(figure.name))[3::2] == ("missed", "ok")
    assert tables.verdict(figures) == ["1 of 1 gates hold; 0 of 1 targets are met"]


def test_another_time_is_shown_without_a_verdict():
    figures = measured("call_int", 1000)
    assert tables.cells(figures.result("call_int"))[1:] == ("1,000", "", "", "", "")
    assert not figures.missed()


@pytest.mark.parametrize(("second", "verdict"), [(1.4, "1 of 1"), (1.6, "FAILED throughput")])
def test_of_a_time_that_missed_its_gate_the_second_run_counts(second, verdict):
    figures = measured("throughput_ping", 100)
    assert figures.discard_missed_times() == {figures.test}
    figures.put("throughput_ping", second)
    assert tables.verdict(figures)[0].startswith(verdict)


@pytest.mark.parametrize("name", ["ping_instructions", "record_memory"])
def test_counts_and_memory_get_no_second_run(name):
    figures = measured(name, 1e6, counts={"ping_instructions": 1000})
    assert not figures.discard_missed_times()
    assert figures.missed()


@pytest.mark.parametrize(
    ("count", "holds"), [(940, False), (960, True), (1040, True), (1060, False)]
)
def test_a_count_must_stay_within_5_percent_whatever_the_tolerance(count, holds):
    name = "ping_instructions"
    assert (
        measured(name, count, counts={name: 1000}, tolerance=0.3).result(name).meets_gate is holds
    )


@pytest.mark.parametrize("name", ["ping_instructions", "sealed_evp_instructions"])
def test_a_build_without_counts_is_only_reported(name):
    assert measured(name, 1e9).result(name).meets_gate is None
