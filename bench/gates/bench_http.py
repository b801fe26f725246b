"""What a GET costs the agent beside a bare server on uvloop, and what its start costs."""

from __future__ import annotations

import os
import resource
import subprocess
import sys
from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection

import aiohttp  # noqa: F401 (the agent needs it)
import pytest

from bench.reports import consul_times
from bench.reports.consul_times import HOST, INSTANCES, PATIENCE, Agent
from bench.support.figures import Figures

ROUNDS = 4
SERVICE, KEY = "health/service/service-7", "kv/key-7"

BARE = """
import asyncio, sys, uvloop

size = int(sys.argv[1])
answer = b"HTTP/1.1 200 OK\\r\\nContent-Length: %d\\r\\n\\r\\n" % size + bytes(size)

class Bare(asyncio.Protocol):
    def connection_made(self, transport):
        self.write = transport.write

    def data_received(self, data):
        self.write(answer)

async def main():
    server = await asyncio.get_running_loop().create_server(Bare, "127.0.0.1", 0)
    print(server.sockets[0].getsockname()[1], flush=True)
    await server.serve_forever()

uvloop.run(main())
"""


class Bare(Agent):
    """Reads nothing, and answers each request with `size` bytes."""

    def __init__(self, size: int) -> None:
        self._engines = []
        self.process = subprocess.Popen(
            [sys.executable, "-c", BARE, str(size)], stdout=subprocess.PIPE
        )
        assert self.process.stdout is not None
        with closing(self.process.stdout) as output:
            self.client = HTTPConnection(HOST, int(output.readline()), timeout=PATIENCE)

    def end(self) -> None:
        self.client.close()
        self.process.kill()
        self.process.wait()


@pytest.fixture(scope="module")
def agent() -> Iterator[Agent]:
    with consul_times.pool(None, 1, 0) as [ours]:
        consul_times.fill(ours, INSTANCES)
        yield ours


@pytest.fixture
def bare(agent: Agent, path: str) -> Iterator[Agent]:
    """Its answer is as long as that of the agent."""
    server = Bare(len(agent.ask("GET", path)[0]))
    yield server
    server.end()


@pytest.mark.parametrize(("name", "path"), [("http_service", SERVICE), ("http_key", KEY)])
def test_a_get_whose_answer_is_as_before(
    figures: Figures, agent: Agent, bare: Agent, name: str, path: str
) -> None:
    cost = consul_times.repeated(path)
    ours, least = zip(*((cost(agent, n), cost(bare, n)) for n in range(ROUNDS)), strict=True)
    figures.put(name, min(ours) / min(least))


@pytest.mark.parametrize("path", [SERVICE])
def test_the_first_get_after_a_change(
    figures: Figures, agent: Agent, bare: Agent, path: str
) -> None:
    first = consul_times.after_change(Agent.register, "health/service/service")
    again = consul_times.repeated(path)
    ours, least = zip(*((first(agent, n), again(bare, n)) for n in range(ROUNDS)), strict=True)
    figures.put("http_changed", min(ours) / min(least))


@pytest.mark.parametrize("path", [KEY])
def test_a_wave_of_watchers(figures: Figures, bare: Agent, path: str) -> None:
    again = consul_times.repeated(path)
    turns = [(consul_times.first_wave(None, 1), again(bare, n)) for n in range(ROUNDS)]
    ours, least = zip(*turns, strict=True)
    figures.put("http_watcher", min(ours) / min(least))


def python(program: str) -> float:
    """Microseconds of processor time for a Python that runs only this program."""
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    compiled = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}
    subprocess.run([sys.executable, "-Pc", program], env=compiled, check=True)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    return 1e6 * (after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime)


def start() -> float:
    """The same for an agent, until it lists itself."""
    with consul_times.pool(None, 1, 1) as [ours]:
        return ours.processor_time()


def test_the_start(figures: Figures) -> None:
    ours, least = zip(*((start(), python("import asyncio")) for _ in range(3)), strict=True)
    figures.put("agent_start", min(ours) / min(least))


def test_the_start_of_a_node(figures: Figures) -> None:
    end = "; os._exit(0)"
    node = "asyncio.new_event_loop().run_until_complete(gossip.Node(bind='127.0.0.1:0').start())"
    programs = f"import asyncio, os, gossip; {node}{end}", f"import asyncio, os{end}"
    ours, least = zip(*(map(python, programs) for _ in range(7)), strict=True)
    figures.put("node_start", min(ours) / min(least))
