"""`gossip connect` as a process: its three forms, its exit codes, and its options."""

from __future__ import annotations

import asyncio
import os
import re
import shlex
import signal
import subprocess
import sys
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import pytest
from click.testing import CliRunner

import gossip
from gossip.agent.config.merge_sources import load_settings
from gossip.cli import connect
from gossip.cli.main import main
from tests.support.agent_process import PROGRAM, run
from tests.support.manual import block
from tests.support.mesh_pool import agent, program, proxy, rule, said, url_of
from tests.support.nodes import own_loopback

LOOPS = ["asyncio"]
ROOT = Path(__file__).resolve().parents[2]
DB = gossip.Address(own_loopback(), 5432)

JOB = f"""
import socket, sys
with socket.create_connection({tuple(DB)}) as db:
    db.sendall(b"hi")
    print(db.recv(2).decode())
sys.exit(7)
"""


@asynccontextmanager
async def command(at, *arguments: str) -> AsyncIterator[asyncio.subprocess.Process]:
    process = await asyncio.create_subprocess_exec(
        *(*PROGRAM, "connect", "--http", url_of(at), *arguments),
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        start_new_session=True,
    )
    try:
        yield process
    finally:
        if process.returncode is None:
            os.killpg(process.pid, signal.SIGKILL)
        await process.communicate()


async def line_with(stream: asyncio.StreamReader, text: str) -> str:
    while text not in (line := (await stream.readline()).decode()):
        assert line, f"it ended without {text!r}"
    return line


@pytest.mark.slow
async def test_it_takes_calls_and_leads_calls_and_deregisters_at_a_signal() -> None:
    async with (
        agent() as a,
        program() as local,
        command(a, "db", "--local", str(local.port), "--upstream", f"db:{DB}") as both,
    ):
        await line_with(both.stdout, f"ready: db is at {DB}")
        assert await said(DB) == b"hi"
        both.terminate()
        assert await both.wait() == 0
        assert (await a.ask("health/connect/db")).json == []


@pytest.mark.slow
async def test_a_program_starts_when_its_upstream_answers_and_gives_its_exit_code() -> None:
    async with agent() as a, program() as local, proxy(a, "db", local=local):
        await rule(a, "deny")
        async with command(a, "web", f"--upstream=db:{DB}", "--", sys.executable, "-c", JOB) as web:
            await line_with(web.stderr, "web may not call db")
            await rule(a, "allow")
            assert await web.stdout.read() == b"hi\n"
            assert await web.wait() == 7


@pytest.mark.slow
async def test_a_program_gets_signals_and_does_not_start_in_vain() -> None:
    waiting = "sh", "-c", "echo started; exec tail -f /dev/null"
    async with agent() as a, program() as local, proxy(a, "db", local=local):
        async with command(a, "web", f"--upstream=db:{DB}", "--", *waiting) as web:
            await line_with(web.stdout, "started")
            web.send_signal(signal.SIGUSR1)
            assert await web.wait() == 128 + signal.SIGUSR1
        await rule(a, "deny", "evil")
        async with command(a, "evil", f"--upstream=db:{DB}", "--wait=0", "--", *waiting) as evil:
            output, errors = await evil.communicate()
        assert (evil.returncode, output) == (1, b"")
        assert b"Error: evil may not call db" in errors


@pytest.mark.slow
async def test_a_gateway_needs_only_a_token_of_its_own(tmp_path: Path) -> None:
    for name in ("all", "own"):
        (tmp_path / name).write_text(f"the token {name}")
    tokens = {"http_service_token_file": [f"mesh-gateway={tmp_path / 'own'}"]}
    async with (
        agent(http_token_file=tmp_path / "all", **tokens) as a,
        command(a, "--gateway", "--wan=127.0.0.1", f"--token-file={tmp_path / 'own'}") as gateway,
    ):
        line = await line_with(gateway.stdout, "ready")
        [entry] = (await a.ask("health/service/mesh-gateway", X_Consul_Token="the token all")).json
        assert line.endswith(f"other datacenters at {entry['Service']['Meta']['wan']}\n")


@pytest.mark.slow
async def test_without_an_agent_or_a_key_it_says_what_to_do() -> None:
    options = "connect", "web", f"--upstream=db:{DB}", "--wait=0", "--http"
    code, _, errors = await run(*options, f"http://{DB.host}:1")
    assert (code, "start `gossip agent`" in errors) == (3, True)
    async with agent(key=None) as a:
        code, _, errors = await run(*options, url_of(a))
    assert (code, "--key-file" in errors) == (1, True)


@pytest.mark.slow
def test_the_process_leaves_no_core_dump() -> None:
    code = (
        "import atexit, ctypes, gossip_command\n"
        "atexit.register(lambda: print(ctypes.CDLL(None).prctl(3)))  # PR_GET_DUMPABLE\n"
        "gossip_command.main()"
    )
    options = "connect", "web", "--upstream=db:1", "--wait=0", f"--http={DB.host}:1"
    done = subprocess.run([sys.executable, "-c", code, *options], capture_output=True, check=False)
    assert (done.returncode, done.stdout) == (3, b"0\n")


@pytest.mark.parametrize(
    ("arguments", "text"),
    [
        ("", "name a service"),
        ("web", "give --local or --upstream"),
        ("web --upstream db", "has no port"),
        ("web --upstream a.b.c:1", "is not a service"),
        ("web --upstream db:70000", "port"),
        ("web --upstream db:1 --proxy-protocol", "need --local"),
        ("web --upstream db:1 --local 1", "circles"),
        ("web --upstream db:1 --user nobody-at-all", "no user"),
        ("web --upstream db:1 --http ftp://host", "http://127.0.0.1:8500"),
        ("web --upstream db:1 --token-file /nowhere", "--token-file"),
        ("web --upstream db:1 -- no-such-program", "there is no program"),
        ("web.v2 --upstream db:1", "dot"),
        ("web --local 1 --wan 127.0.0.1", "need --gateway"),
        ("web --gateway", "a gateway cannot also be a service"),
        ("--gateway --wan 0.0.0.0:8443", "--wan-advertise"),
        ("--gateway --allow-network pods", "network"),
    ],
)
def test_wrong_options_are_named(arguments: str, text: str) -> None:
    result = CliRunner().invoke(main, ["connect", *arguments.split()])
    assert result.exit_code == 2
    assert text in result.output


def test_the_commands_of_the_manual_and_of_the_manifest_can_be_used() -> None:
    pages = "".join(each.read_text() for each in [ROOT / "README.md", *ROOT.glob("docs/*.md")])
    lines = re.findall(r"^gossip connect (.*)", pages, re.MULTILINE)
    found = [shlex.split(line, comments=True) for line in lines]
    manifest = (ROOT / "examples/kubernetes/calls.yml").read_text()
    lists = re.findall(r"command: \[gossip, connect, (.*?)\]", manifest, re.DOTALL)
    assert lines
    assert lists
    for arguments in found + [re.findall(r'[^\s,"]+', each) for each in lists]:
        given = connect.command.make_context("connect", [x for x in arguments if x != "&"]).params
        connect._check(given | {"argv": ()})


def test_the_patch_gives_the_agents_the_token_of_the_sidecar() -> None:
    patch = (ROOT / "examples/kubernetes/agents-for-pods.yml").read_text()
    variables = dict(re.findall(r'name: (GOSSIP_\w+), value: "(.*?)"', patch))
    own = load_settings({"data_dir": "off"}, environment=variables).agent  # as in gossip.yml
    assert list(own.http_service_token_file) == ["web=/etc/gossip/tokens/web.token"]
    assert (own.http, own.http_plaintext) == ("0.0.0.0:8500", True)


@pytest.mark.slow
def test_the_program_of_the_manual_runs() -> None:
    environment = {**os.environ, "GOSSIP_BIND": own_loopback()}
    arguments = sys.executable, "-W", "error", "-c", block("docs/mesh.md", "asyncio.run")
    assert subprocess.check_output(arguments, env=environment, timeout=60) == b"b'hello web'\n"
