"""`gossip demo` as a user runs it: real clusters, in processes of their own, side by side."""

from __future__ import annotations

import functools
import json
import re
import resource
import signal
import subprocess
import sys
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from itertools import pairwise
from typing import Any

import pytest
from click.testing import CliRunner

import gossip
from gossip.cli.demo import scenario as demo_scenario
from gossip.cli.demo.scenario import Step
from gossip.cli.demo.view import PROGRAM as PROGRAM_SHOWN
from gossip.cli.main import main
from tests.support.demo_process import (
    SECONDS_MAX,
    Run,
    demo,
    on_terminal,
)
from tests.support.processes import running

pytestmark = pytest.mark.sockets


STEPS = ["start", "join", "update", "event", "query", "call", "fail", "failover", "leave"]


def piped(*options: str, **given: Any) -> Run:
    with demo(*options, **given) as process:
        out, err = process.communicate(timeout=2 * SECONDS_MAX)
    return Run(process.returncode, out, err)


def with_a_reader_that_goes() -> Run:
    with demo("--nodes", "3") as process:
        assert process.stdout is not None
        assert process.stderr is not None
        first = process.stdout.readline()
        process.stdout.close()
        err = process.stderr.read()
        return Run(process.wait(timeout=SECONDS_MAX), first, err)


def interrupted(*options: str, number: signal.Signals = signal.SIGINT) -> Run:
    """The signal comes when the first step is told."""
    with demo(*options) as process:
        assert process.stdout is not None
        lines = []
        for line in process.stdout:
            lines.append(line)
            if line.startswith("start"):
                process.send_signal(number)
        _, err = process.communicate(timeout=SECONDS_MAX)
    return Run(process.returncode, "".join(lines), err)


def few_files() -> None:
    resource.setrlimit(resource.RLIMIT_NOFILE, (40, 40))


KINDS: dict[str, Callable[[], Run]] = {
    "json": lambda: piped("--json"),
    "lines": lambda: piped("--nodes", "3"),
    "terminal": lambda: on_terminal(rows=50),
    "ascii": lambda: on_terminal("--nodes", "4", rows=20, PYTHONIOENCODING="ascii"),
    "reader gone": with_a_reader_that_goes,
    "interrupted": lambda: interrupted("--nodes", "3"),
    "ended": lambda: interrupted("--nodes", "3", number=signal.SIGTERM),
    "few files": lambda: piped("--nodes", "60", preexec_fn=few_files),
}
HUNDRED = pytest.param("hundred", marks=pytest.mark.slow)


@pytest.fixture(scope="module")
def runs() -> dict[str, Future[Run]]:
    """All at once: they mostly wait."""
    with ThreadPoolExecutor(len(KINDS)) as pool:
        return {kind: pool.submit(run) for kind, run in KINDS.items()}


@pytest.fixture(scope="module")
def hundred() -> Run:
    return piped("--nodes", "100", "--json")


@pytest.fixture
def run(request: pytest.FixtureRequest) -> Callable[[str], Run]:
    """The slow tests start only the large demo, and the other tests only the small ones."""
    fixture = request.getfixturevalue
    return lambda kind: fixture(kind) if kind == "hundred" else fixture("runs")[kind].result()


@pytest.mark.parametrize("kind", [HUNDRED, "json", "lines", "terminal", "ascii"])
def test_it_ends_by_itself_with_0(run: Callable[[str], Run], kind: str) -> None:
    assert run(kind).code == 0, run(kind)
    assert run(kind).err == ""


def test_it_takes_less_than_30_seconds_or_says_which_step_did() -> None:
    assert demo_scenario.SECONDS_MAX < 30


@pytest.mark.parametrize("kind", [HUNDRED, "json"])
def test_every_step_is_measured_and_told_in_order(run: Callable[[str], Run], kind: str) -> None:
    done = run(kind).of("step_done")
    assert [record["step"] for record in done] == STEPS
    assert all(0 < record["seconds"] <= record["time"] for record in done)
    assert all(one["time"] <= other["time"] for one, other in pairwise(run(kind).records))
    (last,) = run(kind).of("done")
    assert last == run(kind).records[-1]
    assert last["nodes"] == {"hundred": 100, "json": 10}[kind]


@pytest.mark.slow
def test_each_node_has_a_port_of_its_own(run: Callable[[str], Run]) -> None:
    ports = run("hundred").of("step_done")[0]["ports"]
    assert len(ports) == len(set(ports.values())) == 100


def test_the_timers_told_are_the_stock_ones(run: Callable[[str], Run]) -> None:
    told, stock = run("json").records[0], gossip.Config.lan()
    assert told["event"] == "began"
    for name in ("probe_interval", "probe_timeout", "gossip_interval", "push_pull_interval"):
        assert told[name] == getattr(stock, name)
    assert told["gossip_nodes"] == stock.gossip_nodes
    assert (told["suspicion_min"], told["suspicion_max"], told["confirmations"]) == (4.0, 24.0, 2)


@pytest.mark.parametrize("kind", [HUNDRED, "json"])
def test_the_failure_is_told_with_who_suspected_who_confirmed_and_who_held_it_failed(
    run: Callable[[str], Run], kind: str
) -> None:
    count = run(kind).records[0]["nodes"]
    notes = [record for record in run(kind).of("noted") if record["step"] == "fail"]
    victim = notes[0]["node"]
    verbs = [note.get("verb") for note in notes]
    assert {note["node"] for note in notes} == {victim}
    assert verbs[1] == "suspects"
    accusers = [note["by"] for note in notes if "verb" in note]
    assert len(set(accusers)) == len(accusers)
    assert victim not in accusers
    first = next(note for note in notes if "suspect_for" in note)
    assert len(accusers) >= 1 + first["confirmations"]
    assert first["cause"] == "crashed"
    assert len(notes[-1]["failed_at"]) == count - 1
    assert victim not in notes[-1]["failed_at"]


@pytest.mark.parametrize("kind", [HUNDRED, "json"])
def test_a_call_reaches_a_new_owner_after_the_crash(run: Callable[[str], Run], kind: str) -> None:
    done = {record["step"]: record for record in run(kind).of("step_done")}
    assert done["call"]["key"] == done["failover"]["key"]
    assert done["call"]["owner"] == done["fail"]["node"]
    assert done["failover"]["owner"] in list(done["start"]["ports"])[:2]


def test_lines_in_a_pipe_are_plain_ascii_with_a_line_a_step(run: Callable[[str], Run]) -> None:
    out = run("lines").out
    assert out.isascii()
    assert "\x1b" not in out
    lines = out.splitlines()
    assert lines[0] == "gossip demo: 3 nodes on 127.0.0.1 form a cluster, and survive a crash"
    told = [line.split()[0] for line in lines if re.match(r"\w+ +\d+\.\d\d s  ", line)]
    assert told == [*STEPS, "ok"]
    assert "silent gets 4 s" in lines[2], "three nodes need no confirmation"


def test_a_terminal_shows_what_each_member_knows(run: Callable[[str], Run]) -> None:
    out = run("terminal").out
    assert "Traceback" not in out
    frames = re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]", "", out)
    assert re.search(r"node-01 ( \N{BULLET}){10}\r", frames)
    assert re.search(r"node-01 ( \N{BULLET}){8} - \N{MULTIPLICATION SIGN}\r", frames)
    assert re.search(r"ok +\d+\.\d\d s  all 9 steps", frames)


@pytest.mark.parametrize("kind", ["lines", "terminal"])
def test_it_ends_with_a_program_of_three_lines_that_runs(
    run: Callable[[str], Run], kind: str
) -> None:
    shown = re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]", "", run(kind).out).replace("\r", "")
    assert PROGRAM_SHOWN in shown
    assert shown.endswith("docs/guide.md\n")
    assert len(PROGRAM_SHOWN.splitlines()) == 3
    program = PROGRAM_SHOWN.replace('"web-1"', '"web-1", bind="127.0.0.1:0"')
    with running(sys.executable, "-u", "-c", program, stderr=subprocess.PIPE) as member:
        assert member.stdout is not None
        assert "name='web-1'" in member.stdout.readline()
        member.send_signal(signal.SIGINT)
        assert member.communicate(timeout=SECONDS_MAX) == ("", "")
        assert member.returncode == 0


@pytest.mark.slow
def test_the_way_of_the_event_is_told(run: Callable[[str], Run]) -> None:
    (event,) = (done for done in run("hundred").of("step_done") if done["step"] == "event")
    assert len(event["heard_at"]) == 100
    assert event["heard_at"][event["node"]] == min(event["heard_at"].values())
    assert max(event["heard_at"].values()) <= event["seconds"]


def test_a_terminal_without_utf8_gets_ascii(run: Callable[[str], Run]) -> None:
    assert run("ascii").out.isascii()
    assert "Traceback" not in run("ascii").out
    assert "node-1  o o - x" in re.sub(r"\x1b\[[0-9;?]*[a-zA-Z]", "", run("ascii").out)


def test_a_reader_that_goes_away_ends_it_without_a_word(run: Callable[[str], Run]) -> None:
    assert run("reader gone").out.startswith("gossip demo: ")
    assert run("reader gone").code == 1
    assert run("reader gone").err == ""


@pytest.mark.parametrize(("kind", "code"), [("interrupted", 130), ("ended", 143)])
def test_a_signal_ends_it_cleanly(run: Callable[[str], Run], kind: str, code: int) -> None:
    assert run(kind).code == code
    assert run(kind).err == ""
    *lines, last = run(kind).out.splitlines()
    # The demo goes on while the signal is sent. It arrives at the end of a step, or in the next.
    done = sum(line.partition(" ")[0] in STEPS for line in lines)
    assert last.endswith(tuple(f"interrupted in step {it!r}" for it in STEPS[done - 1 : done + 1]))


def test_a_step_that_cannot_be_done_is_named_with_its_cause(run: Callable[[str], Run]) -> None:
    assert run("few files").code == 1
    assert run("few files").err == ""
    last = run("few files").out.splitlines()[-1]
    assert re.match(r"FAILED +\d+\.\d\d s  step 'start' failed: .*too many open files", last)


def test_a_step_that_does_not_come_to_pass_is_named_with_who_was_waited_for(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    silently = functools.partial(gossip.NodeConfig.lan, crash_evidence=False)
    monkeypatch.setattr(gossip.NodeConfig, "lan", silently)
    monkeypatch.setattr(
        "gossip.cli.demo.scenario.Step",
        lambda key, aim, limit, run: Step(key, aim, 0.5 if key == "fail" else limit, run),
    )
    result = CliRunner().invoke(main, ["demo", "--nodes", "3", "--json"])
    assert result.exit_code == 1
    *_, step, last = map(json.loads, result.stdout.splitlines())
    assert (step["event"], step["step"]) == ("step_failed", "fail")
    assert step["waited_for"] == ["node-1", "node-2"]
    assert (last["event"], last["failed_step"]) == ("failed", "fail")
    assert "not within" in last["text"]


@pytest.mark.parametrize("nodes", ["2", "101", "x"])
def test_the_number_of_nodes_is_checked(nodes: str) -> None:
    assert CliRunner().invoke(main, ["demo", "--nodes", nodes]).exit_code == 2
