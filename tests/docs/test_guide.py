"""The pages for users and examples/ hold what they promise: every snippet and program is run."""

from __future__ import annotations

import ast
import asyncio
import codeop
import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
import urllib.request
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

import gossip
from gossip._core import suspicion_k, suspicion_min_ns
from tests.support.manual import ROOT, Block, block, blocks
from tests.support.nodes import next_of, own_loopback, serf_node
from tests.support.processes import running
from tests.support.snippets import PATIENCE, run

pytestmark = pytest.mark.sockets(runs=1)


PROGRAMS = blocks("python", "docs/keys.md", "docs/blocking.md")
# test_guide_counter.py runs the counter, which needs a web server.
PROGRAMS += [each for each in blocks("python", "docs/guide.md") if "@app." not in each.text]
# test_recipes.py runs the route for metrics, which needs a web service.
PROGRAMS += [each for each in blocks("python", "docs/monitoring.md") if "fastapi" not in each.text]
# test_pages.py runs the configurations, which name files.
PROGRAMS += [each for each in blocks("python", "docs/go-pools.md") if "NodeConfig" not in each.text]


@pytest.fixture
def shell(tmp_path: Path) -> dict[str, str]:
    """An environment in which `gossip` is the command under test."""
    command = tmp_path / "bin" / "gossip"
    command.parent.mkdir()
    command.write_text(f"#!{sys.executable}\nfrom gossip.cli.main import main\nmain()\n")
    command.chmod(0o755)
    return os.environ | {"PATH": f"{command.parent}:{os.environ['PATH']}"}


def test_a_shell_snippet_of_the_pages_runs(shell: dict[str, str], tmp_path: Path) -> None:
    text = block("docs/keys.md", "gossip keygen")
    subprocess.run(["sh", "-e"], input=text, text=True, env=shell, cwd=tmp_path, check=True)
    assert list(tmp_path.glob("*.key"))


@pytest.mark.parametrize("snippet", PROGRAMS, ids=str)
async def test_a_snippet_of_the_pages_runs(
    snippet: Block, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("GOSSIP_BIND", own_loopback())
    Path("gossip.key").write_text(gossip.encode_key(gossip.generate_key()))
    async with serf_node("web-1") as web, serf_node("web-2", web) as other:
        await next_of(web.events(gossip.MemberJoined), gossip.MembersSnapshot)
        names = {"gossip": gossip, "asyncio": asyncio, "node": web, "other": other}
        await run(snippet, names)
        for made in names.values():
            if isinstance(made, gossip.Memberlist):
                await made.close()
            elif isinstance(made, contextlib.ExitStack):
                await asyncio.to_thread(made.close)


@pytest.mark.parametrize("snippet", PROGRAMS, ids=str)
def test_a_snippet_of_the_pages_can_be_pasted_into_an_interactive_python(snippet: Block) -> None:
    compiled = codeop.CommandCompiler()
    compiled.compiler.flags |= ast.PyCF_ALLOW_TOP_LEVEL_AWAIT
    typed: list[str] = []
    for line in [*snippet.text.splitlines(), ""]:
        typed.append(line)
        if compiled("\n".join(typed)):
            typed = []
    assert not typed


def test_the_table_of_suspicions_holds_the_formulas() -> None:
    page = (ROOT / "docs/internals/failure-detection.md").read_text()
    rows = re.findall(r"^\| (\d+) \| ([\d.]+) s \| ([\d.]+) s \|$", page, re.M)
    assert len(rows) == 4
    lan = gossip.Config.lan()
    for members, low, high in rows:
        n = int(members)
        shortest = suspicion_min_ns(lan.suspicion_mult, n, round(lan.probe_interval * 1e9)) / 1e9
        confirmable = suspicion_k(lan.suspicion_mult, n) > 0
        longest = shortest * (lan.suspicion_max_timeout_mult if confirmable else 1)
        assert (float(low), float(high)) == (round(shortest, 1), round(longest, 1))


def test_the_manual_names_every_event_and_every_status() -> None:
    page = (ROOT / "docs/guide.md").read_text() + (ROOT / "docs/api/events.md").read_text()
    for name in (kind.__name__ for kind in gossip.Event.__args__):
        assert re.search(rf"^\| {name} \|", page, re.M), name
    for status in gossip.Status:
        assert re.search(rf"^\| {status} \|", page, re.M), status


# The programs.


class Program:
    """An example that runs until it is told to end."""

    def __init__(self, process: subprocess.Popen[str]) -> None:
        self._process = process

    def until(self, text: str) -> str:
        """Reads on to a line that has the text."""
        assert self._process.stdout is not None
        for line in self._process.stdout:
            if text in line:
                return line
        raise AssertionError(f"it ended without {text!r}")

    def end(self, number: signal.Signals) -> None:
        self._process.send_signal(number)
        out, _ = self._process.communicate(timeout=PATIENCE)
        assert self._process.returncode == 0
        assert "left" in out.splitlines()  # a thread of the program may print after that


Start = Callable[..., Program]


@pytest.fixture
def program() -> Iterator[Start]:
    """Starts examples, which end with the test."""
    with contextlib.ExitStack() as started:

        def start(module: str, *arguments: str) -> Program:
            command = (sys.executable, "-u", str(path_of(module)), *arguments)
            environment = {**os.environ, "GOSSIP_BIND": own_loopback()}
            return Program(started.enter_context(running(*command, env=environment)))

        yield start


def path_of(module: str) -> Path:
    return ROOT / f"{module.replace('.', '/')}.py"


def output_of(module: str) -> list[str]:
    command = [sys.executable, str(path_of(module))]
    done = subprocess.run(command, check=True, capture_output=True, text=True, timeout=PATIENCE)
    assert done.stderr == ""
    return done.stdout.splitlines()


@pytest.mark.slow
def test_two_nodes_join_talk_and_part() -> None:
    lines = [re.sub(r":\d+$", "", line) for line in output_of("examples.two_nodes")]
    assert lines[0] == "web-1: db-1 joined at 127.0.0.1"
    assert sorted(lines[1:3]) == [
        "web-1: db-1 has the tags {'role': 'db'}",
        "web-1: message 'hello'",
    ]
    assert lines[3:] == ["web-1: db-1 left"]


@pytest.mark.slow
def test_a_refresh_reaches_every_cache() -> None:
    assert output_of("examples.cache_refresh") == ["user:7 is gone from all 4 caches"]


@pytest.mark.slow
def test_the_examples_of_replicated_state_end_as_they_say() -> None:
    assert output_of("examples.feature_flags") == [
        "new-checkout is on in all 4 processes",
        "new-checkout is off in all 4 processes",
    ]
    assert output_of("examples.worker_registry") == [
        "the next image goes to worker-2, which has the fewest jobs",
        "worker-2 has left: it goes to worker-1",
        "nobody is left who resizes images",
    ]


@pytest.mark.slow
def test_watching_members_shows_who_comes_and_who_goes(program: Start) -> None:
    one = program("examples.watch_members")
    one.until("here: ")
    two = program("examples.watch_members")
    name = two.until(" at ").split()[0]
    one.until(f"here: {socket.gethostname()}, {name}")
    two.end(signal.SIGINT)
    one.until(f"- {name} left")
    one.end(signal.SIGINT)


@pytest.mark.slow
def test_a_service_leaves_the_pool_when_it_ends(program: Start) -> None:
    watcher = program("examples.watch_members")
    watcher.until("here: ")
    service = program("examples.service_lifespan", "0")
    url = service.until("http://").split(",")[0]
    with urllib.request.urlopen(url, timeout=PATIENCE) as answer:
        assert b'"health_score": 0' in answer.read()
    service.end(signal.SIGTERM)
    watcher.until("left")
    watcher.end(signal.SIGINT)


@pytest.mark.slow
def test_a_script_without_asyncio_follows_the_pool_and_leaves_it(program: Start) -> None:
    one = program("examples.blocking_script")
    one.until("here: ")
    two = program("examples.blocking_script")
    name = two.until(" at ").split()[0]
    two.until("here: ")
    one.until(f"+ {name}")
    two.end(signal.SIGINT)
    one.until(f"- {name} left")
    one.end(signal.SIGTERM)
