"""How benchmarks compare, and how a run is judged.

A ratio has its reference in the same run: another program, or a C loop that decodes a ping, looks
up its sender and encodes the ack. Figures in scaled ns refer to a machine where that loop takes the
`reference_ns` of targets.toml; a 2 GHz Xeon takes two to four times as long.

With the fixture `compare`, the programs run in turn, five times, and the best run of each counts. A
virtual machine's speed drifts, so throughput, rounds, encryption, and pings in the core or beside
the C server use `paired`: 21 short turns, of whose ratios the median counts.

A run exits 1 if a figure misses its gate, and 2 if a benchmark could not measure. A benchmark that
misses a timed gate runs once more, and the second figure counts. The repeat waits up to 30 s for
moments in which the reference loop runs near its best speed. The results are written to
build/bench/figures.json.
"""

from __future__ import annotations

import json
import os
import shutil
import sys
import time
from collections.abc import Callable, Generator
from dataclasses import asdict
from pathlib import Path
from statistics import median
from typing import Any

import pytest

ROOT = Path(__file__).resolve().parents[1]
if not any((ROOT / "gossip").glob("_core*.so")):  # see tests/conftest.py
    sys.path[:] = [each for each in sys.path if Path(each or ".").resolve() != ROOT]
sys.path.append(str(ROOT))  # for `tests.support`
from bench.support import children, counts, lab, packets, tables  # noqa: E402
from bench.support.figures import DECLARED, Figures  # noqa: E402

children.set_import_path()

ROUNDS, TURNS = 5, 21
DISTURBED = 1.2  # the reference loop's time over its best, from which a core counts as shared
WAIT_SECONDS = 30  # how long one repeated benchmark waits for a core that is not shared
CORE = "throughput_", "core_", "round_", "memory_", "turns_short"
"""With `-m core`, `--all-targets` asks for the figures whose names begin so, and for the counts."""
ABOUT_SUMMARY = """\
These are this host's own figures. Times are judged against a C program in the same run.
A target is what we aim for, and a gate is the limit at which CI fails."""
ABOUT_SCALE = "Figures in ns are scaled to a reference machine, by a C loop in the same run."
FIGURES = ROOT / "build" / "bench" / "figures.json"
_figures = Figures(counts.expected())
_headlines: dict[tuple[str, str], tables.Headline] = {}
_extra: dict[str, Any] = {}
_reference_times: list[float] = []

Measure = Callable[[], float]

KINSHIP = lab.BIN / "kinship-packets"
PEERS: dict[str, Path | str] = {
    "beside_go": lab.GO,
    "codec_of_the_library": lab.GO,
    "bench_swarm": lab.GO,
    "bench_member_events": lab.GO,
    "bench_kinship": KINSHIP,
    "bench_ring": KINSHIP,
    "bench_request_load": lab.BIN / "nats-server",
    "bench_blocking": "redis-server",
    "bench_limit": "redis-server",
    "bench_store": "redis-server",
    "bench_values": "redis-server",
    "beside_redis": "redis-server",
    "test_a_stored_call": Path("/usr/lib/postgresql"),
    "test_timers_in_postgres": Path("/usr/lib/postgresql"),
    "test_no_scene_holds": Path("/usr/lib/postgresql"),
    "bench_routes": ROOT / "build/engine/site",
    "bench_counts": "valgrind",
    "test_the_hot_paths": "strace",
}
"""The file or program that a benchmark needs, by a part of its ID."""


def pytest_addoption(parser: pytest.Parser) -> None:
    add = parser.addoption
    add("--all-targets", action="store_true", help="fail when a figure was not measured")
    add("--figures", type=Path, default=FIGURES, help="the file for the results")
    add("--tolerance", type=float, default=0.0, help="the share by which a gate may be missed")
    add("--skip-missing-peers", action="store_true", help="instead of failing")
    add("--summary", action="store_true", help="only the summary, unless benchmarks are selected")
    add("--renew-counts", action="store_true", help="set the expected counts of this build")


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "core: a benchmark of the core, which every change passes")
    config.addinivalue_line("markers", "summary: part of `python -m bench` without arguments")
    # Our plug-in gives a run of pytest a label, which the peers lack, and a quicker stop.
    for name in "GOSSIP_BIND", "GOSSIP_LABEL", "_GOSSIP_ISOLATED":
        os.environ.pop(name, None)
    options = config.option
    _figures.tolerance = options.tolerance
    selected = options.keyword or options.markexpr or options.file_or_dir
    if options.summary and not selected:
        options.markexpr, options.reportchars = "summary", "fE"  # no skip concerns the summary


class SkippingModule(pytest.Module):
    """A file of benchmarks, which is skipped if it imports a library that is not installed."""

    def collect(self) -> Any:
        try:
            return super().collect()
        except self.CollectError as error:
            cause = error.__cause__
            if not isinstance(cause, ModuleNotFoundError) or cause.name.startswith(OURS):
                raise
            words = self.config.option.keyword.split()
            if words and not any(word in self.path.stem for word in words):
                return []  # probably not wanted, so its message would only confuse
            pytest.skip(f"{self.path.name} needs {cause.name}: pip install '.[dev]'")


OURS = "gossip", "bench", "tests"


def pytest_pycollect_makemodule(module_path: Path, parent: pytest.Collector) -> Any:
    if parent.config.getoption("--skip-missing-peers"):
        return SkippingModule.from_parent(parent, path=module_path)
    return None


def pytest_runtest_setup(item: pytest.Item) -> None:
    if item.config.getoption("--skip-missing-peers"):
        for part, peer in PEERS.items():
            found = peer.exists() if isinstance(peer, Path) else shutil.which(peer)
            if part in item.nodeid and not found:
                pytest.skip(f"{item.path.name} needs {Path(peer).name}: sh bench/peers/build.sh")


@pytest.hookimpl(wrapper=True)
def pytest_runtestloop(session: pytest.Session) -> Generator[None, object, object]:
    """The repeats come last, when a short disturbance of the machine is over."""
    outcome = yield
    tests = _figures.discard_missed_times()
    for item in [item for item in session.items if item.nodeid in tests]:
        item.ihook.pytest_runtest_protocol(item=item, nextitem=None)
    return outcome


@pytest.hookimpl(wrapper=True)
def pytest_runtest_protocol(item: pytest.Item) -> Generator[None, object, object]:
    """Shows the progress, in place of pytest's dots."""
    items, is_repeat = item.session.items, item.nodeid in _figures.tests.values()
    step = "again" if is_repeat else f"{items.index(item) + 1}/{len(items)}"
    subject = item.path.stem.removeprefix("bench_")
    name = f"{subject}: {item.name.removeprefix('test_')}".replace("_", " ")
    if item.config.get_verbosity() < 0:
        item.config.get_terminal_writer().line(f"[{step}] {name}")
        item.config.get_terminal_writer().flush()
    return (yield)


def pytest_report_teststatus(report: pytest.TestReport, config: pytest.Config) -> Any:
    if config.get_verbosity() < 0 and (report.skipped or (report.passed and report.when == "call")):
        return report.outcome, "", ""
    return None


@pytest.fixture
def figures(request: pytest.FixtureRequest) -> Figures:
    _figures.test = request.node.nodeid
    return _figures


@pytest.fixture
def headline() -> Callable[..., None]:
    """Adds a row to the summary. Takes the fields of `Headline`."""

    def add(*fields: Any, **named: Any) -> None:
        row = tables.Headline(*fields, **named)
        _headlines[row.section, row.what] = row

    return add


@pytest.fixture
def extra() -> dict[str, Any]:
    """Series for docs/internals/benchmarks.md that have no target."""
    return _extra


@pytest.fixture
def compare(benchmark: Any) -> Callable[..., list[float]]:
    """Runs the subject and its peers in turn, five times: the best of each."""

    def run(subject: Measure, *others: Measure) -> list[float]:
        results: list[list[float]] = [[] for _ in (subject, *others)]

        def before() -> None:
            for other, taken in zip(others, results[1:], strict=True):
                taken.append(other())

        benchmark.pedantic(
            lambda: results[0].append(subject()), setup=before, rounds=ROUNDS, iterations=1
        )
        benchmark.extra_info["measured"] = results
        return [min(taken) for taken in results]

    return run


def wait_for_whole_core(reference: Measure, deadline: float) -> None:
    """A busy hyperthread, which may belong to another virtual machine, halves the speed of this
    one. The reference loop suffers less than the core, so even their ratio rises, by a third."""
    while time.monotonic() < deadline and reference() > DISTURBED * min(_reference_times):
        pass


@pytest.fixture
def paired(
    benchmark: Any, reference: Measure, request: pytest.FixtureRequest
) -> Callable[..., list[float]]:
    """Runs the subject and its peers in many short turns. Returns the subject's median, and for
    each peer that median times the median of its ratios to the subject.

    The speed of a virtual machine drifts. Within one turn it is nearly the same for all.
    """
    is_repeat = request.node.nodeid in _figures.tests.values()
    deadline = time.monotonic() + WAIT_SECONDS * is_repeat

    def run(subject: Measure, *others: Measure) -> list[float]:
        turns: list[list[float]] = []
        benchmark.pedantic(
            lambda: turns.append([each() for each in (subject, *others)]),
            setup=lambda: wait_for_whole_core(reference, deadline),
            rounds=TURNS,
        )
        benchmark.extra_info["measured"] = turns
        typical = median(turn[0] for turn in turns)
        return [typical * median(it[n] / it[0] for it in turns) for n in range(1 + len(others))]

    return run


@pytest.fixture(scope="session")
def reference() -> Measure:
    """One run of the reference loop: ns a ping."""
    library, batch = lab.reference(), packets.pings(256)
    joined, length, rounds = b"".join(batch), len(batch[0]), 1000

    def run() -> float:
        taken = library.reference_pings(joined, length, len(batch), rounds)
        assert taken > 0
        _reference_times.append(taken / (rounds * len(batch)))
        return _reference_times[-1]

    return run


def document() -> dict[str, Any]:
    """The results, as `--json` writes them."""
    return {
        "machine": tables.machine(),
        "build": counts.build(),
        "summary": [asdict(each) for each in _headlines.values()],
        "figures": {
            (figure := result.figure).name: {
                "subject": figure.subject,
                "what": figure.what,
                "unit": figure.unit and f"scaled {figure.unit}",
                "value": result.value,
                "samples": _figures.samples[figure.name],
                "target": figure.target and str(figure.target),
                "meets_target": result.meets_target,
                "gate": figure.gate and str(figure.gate),
                "meets_gate": result.meets_gate,
                "test": _figures.tests[figure.name],
            }
            for result in _figures.results()
        },
        "extra": _extra,
    }


@pytest.hookimpl(wrapper=True, tryfirst=True)
def pytest_sessionfinish(session: pytest.Session) -> Generator[None, None, None]:
    """Prints after pytest's own report, because CI's summary shows the last line."""
    yield
    given, write = session.config.getoption, session.config.get_terminal_writer().line
    absent = _figures.absent() if given("--all-targets") else []
    if given("markexpr") == "core":
        absent = [name for name in absent if name.startswith(CORE) or DECLARED[name].is_count]
    if session.exitstatus == 1 or (session.exitstatus == 0 and absent):
        session.exitstatus = 2
    if session.exitstatus == 0 and _figures.missed():
        session.exitstatus = 1
    if session.exitstatus == pytest.ExitCode.NO_TESTS_COLLECTED:
        write("no benchmark that can run matches; `python -m bench -k bench --co -v` lists them")
    if not (_figures.samples or _extra):
        if session.exitstatus == 0 and not given("--collect-only"):
            write("nothing was measured")
            session.exitstatus = 2
        return
    given("--figures").parent.mkdir(parents=True, exist_ok=True)
    given("--figures").write_text(json.dumps(document(), indent=1) + "\n")
    if given("markexpr") == "summary":
        lines = ["", *tables.summary(_headlines.values(), _figures), "", ABOUT_SUMMARY]
    else:
        lines = tables.for_terminal(tables.by_subject(_figures.results()))
        if any(each.figure.unit == "ns" for each in _figures.results()):
            lines += ["", ABOUT_SCALE]
    write("\n".join(["", tables.machine(), *lines, "", *notes(absent), *tables.verdict(_figures)]))


def notes(absent: list[str]) -> list[str]:
    """What the reader must know to judge the figures."""
    lines = [f"not measured: {', '.join(absent)}"] if absent else []
    if lab.ONE_CORE:
        lines.append("The node shares its one core with the load generator, and so seems slower.")
    if any(each.figure.is_count and not each.figure.gate for each in _figures.results()):
        lines.append(f"Counts are not gated for {counts.build()}; see `{counts.RENEW}`.")
    if any(each.figure.is_count for each in _figures.missed()):
        lines.append(f"If the change of a count is intended, run `{counts.RENEW}`.")
    if _figures.missed():
        lines.append(f"Measured {children.PACKAGE}.")
        lines.append("The gates need an optimised build and an idle machine.")
    return lines
