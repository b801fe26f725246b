"""gossip-core changes nothing in its host's process but what docs/embedding.md lists.

One program runs with and without gossip-core, and the changes of its process are compared.
"""

import json
import os
import platform
import re
import socket
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

import gossip.blocking
from tests.support.processes import need

pytestmark = pytest.mark.skipif(
    platform.libc_ver()[0] != "glibc" or "LD_PRELOAD" in os.environ,
    reason="it reads the structures of glibc",
)

ROOT = Path(__file__).parents[2]
PROGRAM = "tests.host.hosted_program"
SERVERS = {
    "uvicorn": f"uvicorn --fd {{}} --log-level error {PROGRAM}:app",
    "gunicorn": f"gunicorn --bind fd://{{}} --timeout 90 --log-level error {PROGRAM}:app",
}

# A pattern of "host stage change", and the words with which the page lists that change.
LISTED = {
    r"exit-hook gossip\._host\.interpreter_exit$": "one `atexit` handler",
    r"fork-hook gossip\._host\.preloading$": "one hook for forks",
    r"(running|closed) exit-hook (gossip.*\.threads|weakref|concurrent\..*)$": "for the exit",
    r"(running|closed) fork-hook (gossip|concurrent)\.": "hooks for [forks]",
    r"(running|closed) log-guard gossip\b": "loggers under `gossip` get a guard",
    r"(running|closed) sigaction SIG(INT|TERM)$": "`sigaction`",
    r"running sigaction SIGHUP$": "handlers in C for SIGTERM and SIGHUP",
    r"(running|closed) thread (gossip \w+)": r"`\2`",
    r"gunicorn running signal SIGTERM$": "gunicorn's handler of SIGTERM",
    r"corn running callable (uvicorn|gunicorn|werkzeug)\..*\.(\w+\.\w+)$": r"`\2`",
}


def section(page, heading):
    return (
        (ROOT / "docs" / page).read_text().partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    )


def is_listed(change):
    text = section("embedding.md", "What changes in your process")
    text += section("internals/servers.md", "Methods that gossip-core wraps")
    matches = ((re.search(pattern, change), words) for pattern, words in LISTED.items())
    return any(match and match.expand(words) in text for match, words in matches)


def make_a_large_call(node):
    site = gossip.blocking.App("site")

    @site.function(timeout=60, handover=gossip.Entries[str, int](), serial=False)
    def size(key: str, value: bytes) -> int:
        raise AssertionError("this member does not serve")

    with site.run(node, serve=False):
        assert size.at_owner("photo", bytes(600_000)) == 600_000


def run_program(host, folder, node):
    with ExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        arguments = SERVERS.get(host, PROGRAM).format(listener.fileno()).split()
        variables = {
            "HOST": host,
            "SEED": str(node.address) if node else "",
            "HOME": str(folder),
            "PYTHONPATH": f"{Path(gossip.__file__).parents[1]}{os.pathsep}{ROOT}",
        }
        child = subprocess.Popen(
            [sys.executable, "-m", *arguments],
            cwd=folder,
            env=os.environ | variables,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            pass_fds=[listener.fileno()],
        )
        stack.enter_context(child)
        stack.callback(child.terminate)
        client = stack.enter_context(socket.create_connection(listener.getsockname(), 60))
        client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert child.stdout.readline() == b"serving\n"
        if node:
            make_a_large_call(node)
        child.stdin.close()
        if host in SERVERS:
            assert b" 200 " in client.recv(100)
        else:
            assert child.wait(60) == 0


def changes(host, folder, node=None):
    """What differs at each stage from the state before the import, with the new value."""
    folder.mkdir()
    run_program(host, folder, node)
    stages = {file.stem: json.loads(file.read_text()) for file in folder.glob("*.json")}
    before = stages.pop("before")
    for stage, after in stages.items():
        for name in before | after:
            value = after.get(name)
            is_new_callable = name.startswith("callable ") and name not in before
            if value != before.get(name) and (not is_new_callable or value.startswith("gossip")):
                yield f"{host} {stage} {name}", value


@pytest.mark.parametrize(
    "host",
    ["asyncio", *(pytest.param(each, marks=pytest.mark.slow) for each in ("blocking", *SERVERS))],
)
def test_the_manual_lists_each_change_to_the_process(host, tmp_path):
    if host == "gunicorn":
        need("gunicorn", "flask")
    with gossip.blocking.Node(bind="127.0.0.1:0", key=bytes(range(32))) as node:
        found = set(changes(host, tmp_path / "with", node))
    found -= set(changes(host, tmp_path / "without"))
    assert found
    assert {change: value for change, value in found if not is_listed(change)} == {}
