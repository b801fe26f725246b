"""docs/web.md and the examples that it names run as they are: workers enter a pool and leave it.

They need what the extra `examples` installs; without it they are skipped. With
GOSSIP_REQUIRE_EXAMPLES=1 that is a failure.
"""

from __future__ import annotations

import asyncio
import json
import os
import re
import signal
import socket
import subprocess
import sys
import urllib.error
import urllib.request
from collections.abc import Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import pytest

import gossip
from gossip.blocking import Node, Subscription
from tests.support.blocking_program import PATIENT
from tests.support.manual import block
from tests.support.nodes import own_loopback
from tests.support.processes import need, running
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


EXAMPLES = Path(__file__).resolve().parents[2] / "examples"
PATIENCE = 120.0

Joins = gossip.MemberJoined | gossip.MemberLeft | gossip.MemberFailed


def path_of(module: str) -> str:
    return str(EXAMPLES / f"{module.removeprefix('examples.')}.py")


@pytest.fixture
def _needs_example_packages() -> None:
    need("celery")


class Pool:
    """A member that sees who comes and goes, and is the seed of the programs started here."""

    def __init__(self, witness: Node, folder: Path) -> None:
        self.address = witness.address
        self._folder = folder
        self._events: Subscription[Joins] = witness.events(
            gossip.MemberJoined, gossip.MemberLeft, gossip.MemberFailed
        )

    def program(self, *command: str) -> AbstractContextManager[subprocess.Popen[str]]:
        """A Python program in a process group of its own, none of which survives the block."""
        return running(
            *(sys.executable, "-W", "ignore", *command),
            cwd=EXAMPLES,
            env=self._environment(),
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )

    def _environment(self) -> dict[str, str]:
        paths = [str(Path(gossip.__file__).parents[1]), str(EXAMPLES), str(self._folder)]
        return os.environ | {
            "HOME": str(self._folder),
            "POOL_FOLDER": str(self._folder),
            "GOSSIP_BIND": self.address.host,
            "PYTHONPATH": os.pathsep.join(paths),
        }

    def joined(self, count: int) -> set[str]:
        """Waits for so many members."""
        return self._seen(gossip.MemberJoined, count)

    def left(self, count: int) -> set[str]:
        """Waits until so many have said goodbye."""
        return self._seen(gossip.MemberLeft, count)

    def _seen(self, kind: type[Any], count: int) -> set[str]:
        names: set[str] = set()
        while len(names) < count:
            event = self._events.get(timeout=PATIENCE)
            if isinstance(event, kind):
                names.add(event.member.name)
        return names


@pytest.fixture
def pool(tmp_path: Path) -> Iterator[Pool]:
    with Node("witness", **{**PATIENT, "bind": f"{own_loopback()}:7946"}) as witness:
        yield Pool(witness, tmp_path)


def url_of(server: subprocess.Popen[str]) -> str:
    assert server.stdout is not None
    for line in server.stdout:
        found = re.search(r"(?:Listening at:|running on) (http://[\d.:]+)", line)
        if found is not None:
            return found[1]
    raise AssertionError("the server ended")


def listens(url: str) -> bool:
    host, port = url.removeprefix("http://").split(":")
    with socket.socket() as client:
        return client.connect_ex((host, int(port))) == 0


def end(program: subprocess.Popen[str]) -> str:
    """Asks it to end; gives what it has printed."""
    program.send_signal(signal.SIGTERM)
    out, _ = program.communicate(timeout=PATIENCE)
    print(out)  # is shown when what follows fails
    assert program.returncode == 0
    assert "Traceback" not in out
    return out


STORAGE = """
import limits, gossip.contrib.limits
storage = limits.storage.storage_from_string("gossip://")

async def app(scope, receive, send): ...

if __name__ == "__main__":
    import uvicorn
    uvicorn.run(app, port=0, lifespan="off")
"""


@pytest.mark.slow
@pytest.mark.parametrize(
    "command", ["-m uvicorn --port 0 --lifespan off service:app", "-m service"]
)
def test_the_node_of_a_storage_leaves_with_uvicorn(
    pool: Pool, tmp_path: Path, command: str
) -> None:
    (tmp_path / "service.py").write_text(STORAGE)
    with pool.program(*command.split()) as server:
        url_of(server)
        names = pool.joined(1)
        server.terminate()
        assert pool.left(1) == names


@pytest.mark.slow
def test_a_worker_with_a_process_node_is_one_member(pool: Pool, tmp_path: Path) -> None:
    before = """
import gossip, socketio
from fastapi import FastAPI
from gossip.contrib.socketio import AsyncGossipManager
site = gossip.App("site")
"""
    after = """
sio = socketio.AsyncServer(async_mode="asgi", client_manager=manager)
app = FastAPI()

@app.get("/")
async def index():
    manager.initialize()
    await manager.start()
    await sio.emit("said", "hello")
    return [len(node.get().members()), *node.get().stats().apps]
"""
    (tmp_path / "service.py").write_text(before + block("docs/web.md", "ProcessNode(") + after)
    with pool.program("-m", "uvicorn", "--port", "0", "service:app") as server:
        with urllib.request.urlopen(url_of(server), timeout=PATIENCE) as reply:
            assert json.load(reply) == [2, "site"]
        names = pool.joined(1)
        server.terminate()
        assert pool.left(1) == names
        said = server.communicate(timeout=PATIENCE)[0]
        assert "Traceback" not in said
        assert "unexpected" not in said


@pytest.mark.slow
def test_each_worker_of_the_service_of_the_page_is_a_member(pool: Pool, tmp_path: Path) -> None:
    (tmp_path / "service.py").write_text(block("docs/web.md", "greet("))
    with pool.program("-m", "uvicorn", "--port", "0", "--workers", "2", "service:app") as server:
        url = url_of(server)
        names = pool.joined(2)
        asyncio.run(until(lambda: listens(url), PATIENCE))  # the app starts after its node
        with pytest.raises(urllib.error.HTTPError, match="404") as refused:
            urllib.request.urlopen(f"{url}/members", timeout=PATIENCE)
        refused.value.close()
        with urllib.request.urlopen(f"{url}/hello/ada", timeout=PATIENCE) as reply:
            assert re.fullmatch(r"hello, ada, from process \d+", json.load(reply))
        end(server)
        assert pool.left(2) == names


@pytest.mark.slow
def test_the_program_of_the_page_hears_its_own_topic(pool: Pool) -> None:
    program = block("docs/topics.md", "room:7")
    with pool.program("-c", program) as child:
        assert child.communicate(timeout=PATIENCE)[0].splitlines()[-1] == "b'hello'"
        assert child.returncode == 0


@pytest.mark.slow
@pytest.mark.usefixtures("_needs_example_packages")
def test_each_pool_process_of_a_celery_worker_is_a_member(pool: Pool) -> None:
    options = ("--concurrency", "2", "--without-gossip", "--without-mingle", "--without-heartbeat")
    command = ("-m", "celery", "--app", "celery_pool", "worker", *options)
    with pool.program(*command) as worker:
        names = pool.joined(2)
        with pool.program(path_of("examples.celery_pool")) as client:
            out, _ = client.communicate(timeout=PATIENCE)
            assert client.returncode == 0, out
        assert "witness alive" in out.splitlines()
        end(worker)
        assert pool.left(2) == names
