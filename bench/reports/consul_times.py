"""What `gossip agent` costs beside Consul, with the same services and the same requests.

`python -m bench.reports.consul_times PATH/TO/consul --write` writes the first table of "An agent"
in docs/performance.md. It takes a minute, and two processor cores that nothing else uses.
`sh tests/interop/peers/consul.sh` builds Consul 1.14.11.

Both agents run at once, on loopback only, and are asked in turn. Each has 1,000 instances of 50
services. A cost is the processor time of the agent's process, all its threads; the time that its
clients take does not count. Each figure is the median of five rounds.

Consul is a server with its data folder in memory, and `gossip agent` runs without Raft. Only the
last three rows use `consul agent -dev`, because `-dev` indents all JSON, which makes responses cost
more.
"""

from __future__ import annotations

import argparse
import http.client
import json
import os
import platform
import re
import resource
import selectors
import socket
import struct
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

from bench.support import lab
from bench.support.figures import rounded

PAGE = Path(__file__).resolve().parents[2] / "docs/performance.md"
ENGINE = PAGE.parents[1] / "build/engine/site"  # of `sh tests/interop/peers/engine.sh`
HOST = "127.0.0.1"
FIRST_PORT = 21000
SERVICES, INSTANCES = 50, 1000
REQUESTS, WAITING, WAVE = 500, 1000, 4000
PATIENCE = 30.0
A, SRV = 1, 33
HEAD = "| | Consul 1.14.11 | `gossip agent` | ours over Consul's |", "|---|---|---|---|"

CONSUL = """
server = {server}
disable_update_check = true
enable_debug = false
log_level = "error"
connect {{ enabled = false }}
limits {{ http_max_conns_per_client = 5000 }}
ports {{
  http = {http} dns = {dns} serf_lan = {pool} server = {rpc}
  serf_wan = -1 https = -1 grpc = -1 grpc_tls = -1
}}
"""


class Agent:
    """A process that serves Consul's HTTP API and DNS."""

    token = ""

    def __init__(
        self,
        consul: Path | None,
        number: int,
        seed: Agent | None = None,
        *,
        dev: bool = True,
        raft: bool = False,
        options: Sequence[str] = (),
        token: str = "",
    ) -> None:
        """Ours if there is no `consul`. `number` decides the ports. With `dev`, Consul writes
        nothing to disk, but indents its JSON. With `raft`, ours is a Raft group of one.
        `options` are added to its command, and its clients send `token`."""
        self.http, self.dns, self.pool, self.rpc = range(
            FIRST_PORT + 4 * number, FIRST_PORT + 4 * number + 4
        )
        self.folder = tempfile.TemporaryDirectory(dir="/dev/shm")  # our agent needs no disk either
        self.name = name = f"node-{number}"
        self.is_consul = consul is not None
        self.token = token
        if consul:
            settings = CONSUL.format(
                server=json.dumps(seed is None),
                http=self.http,
                dns=self.dns,
                pool=self.pool,
                rpc=self.rpc,
            )
            command = [
                str(consul),
                "agent",
                "-dev" if dev else "-bootstrap",
                f"-node={name}",
                f"-bind={HOST}",
                "-hcl",
                settings,
            ]
            if seed:
                command.append(f"-retry-join={HOST}:{seed.pool}")
            if seed or not dev:  # only a server with `-dev` can run without a data folder
                command.append(f"-data-dir={self.folder.name}")
        else:
            command = [sys.executable, "-P", "-m", "gossip", "agent", "--name", name]
            command += ["--bind", f"{HOST}:{self.pool}", "--http", f"{HOST}:{self.http}"]
            command += ["--dns", f"{HOST}:{self.dns}", "--rpc-addr", f"{HOST}:{self.rpc}"]
            command += ["--join", f"{HOST}:{seed.pool}"] if seed else []
            command += ["--raft", f"{self.folder.name}/raft", "--raft-expect", "1"] if raft else []
        self._engines: list[int] = []
        self.client = http.client.HTTPConnection(HOST, self.http, timeout=PATIENCE)
        compiled = {**os.environ, "PYTHONDONTWRITEBYTECODE": ""}  # as an installed package is
        if raft:
            compiled["PYTHONPATH"] = os.pathsep.join(
                filter(None, [os.environ.get("PYTHONPATH"), str(ENGINE)])
            )
        self.process = subprocess.Popen(
            [*command, *options], stdout=subprocess.DEVNULL, env=compiled
        )

    def wait_for_nodes(self, count: int) -> None:
        end = time.monotonic() + PATIENCE
        while time.monotonic() < end:
            if code := self.process.poll():
                raise RuntimeError(f"{self.process.args!r} ended with {code}")
            with suppress(OSError, RuntimeError):
                if len(json.loads(self.ask("GET", "catalog/nodes")[0])) >= count:
                    return
            self.client.close()
            time.sleep(0.005)
        raise TimeoutError(f"{self.process.args!r} does not list {count} nodes")

    def wait_for_engine(self) -> None:
        """Waits until Raft serves. From then on, the engine's processor time counts too."""
        end = time.monotonic() + PATIENCE
        while self.ask("GET", "status/leader")[0] == b'""':
            if time.monotonic() > end:
                raise TimeoutError(f"{self.process.args!r} elects no leader")
            time.sleep(0.05)
        children = subprocess.check_output(["ps", "-o", "pid=", "--ppid", str(self.process.pid)])
        self._engines = [*map(int, children.split())]

    def ask(
        self, method: str, path: str, body: bytes = b"", status: int = 200
    ) -> tuple[bytes, str]:
        """The answer, and its index."""
        headers = {"X-Consul-Token": self.token} if self.token else {}
        self.client.request(method, f"/v1/{path}", body, headers)
        return self.answer(status)

    def answer(self, status: int = 200) -> tuple[bytes, str]:
        response = self.client.getresponse()
        text = response.read()
        if response.status != status:
            raise RuntimeError(f"{response.status}: {text.decode()}")
        return text, response.headers.get("X-Consul-Index", "")

    def watch_request(self, path: str) -> bytes:
        """A blocking query for the next change."""
        token = f"X-Consul-Token: {self.token}\r\n" if self.token else ""
        line = f"GET /v1/{path}?index={self.ask('GET', path)[1]}&wait=10m HTTP/1.1"
        return f"{line}\r\nHost: {HOST}:{self.http}\r\n{token}\r\n".encode()

    @contextmanager
    def watchers(self, requests: Iterable[bytes]) -> Iterator[list[socket.socket]]:
        """A connection for each request."""
        files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))
        with ExitStack() as stack:
            clients = []
            for request in requests:
                clients.append(stack.enter_context(socket.create_connection((HOST, self.http))))
                clients[-1].sendall(request)
            yield clients

    def register(self, number: int, port: int) -> None:
        """One of the instances. With another port it has changed."""
        service = {
            "ID": f"s{number}",
            "Name": f"service-{number % SERVICES}",
            "Address": f"10.0.{number // 250}.{number % 250}",
            "Port": port,
            "Tags": ["v1", "blue"],
            "Meta": {"zone": "1"},
        }
        self.ask("PUT", "agent/service/register", json.dumps(service).encode())

    def processor_time(self) -> float:
        """Microseconds so far."""
        return sum(map(lab.cpu_ns, [self.process.pid, *self._engines])) / 1000

    def settle(self) -> float:
        """Waits until the agent has nothing left to do; its processor time then."""
        end, before = time.monotonic() + PATIENCE, self.processor_time()
        while time.monotonic() < end:
            time.sleep(0.05)
            now = self.processor_time()
            if now - before < 1000:
                return now
            before = now
        raise TimeoutError(f"{self.process.args!r} does not come to rest")

    def time_asleep(self) -> float:
        """The processor time as soon as no thread runs. The kernel adds a running thread's time
        only now and then. Unlike `settle`, this leaves out the work that waits for a timer."""
        end, before = time.monotonic() + PATIENCE, None
        while time.monotonic() < end:
            is_running = any(map(lab.is_running, [self.process.pid, *self._engines]))
            now = None if is_running else self.processor_time()
            if now is not None and now == before:
                return now
            before = now
            time.sleep(0.0005)
        raise TimeoutError(f"{self.process.args!r} does not sleep")

    def megabytes(self) -> float:
        pages = Path(f"/proc/{self.process.pid}/statm").read_text().split()[1]
        return int(pages) * os.sysconf("SC_PAGE_SIZE") / 1e6

    def end(self) -> None:
        self.client.close()
        self.process.terminate()
        try:
            self.process.wait(PATIENCE)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        self.folder.cleanup()


def repeated(path: str) -> Callable[[Agent, int], float]:
    """The cost of a GET whose answer is as before."""

    def measure(agent: Agent, number: int) -> float:
        agent.ask("GET", path)
        before = agent.settle()
        for _ in range(REQUESTS):
            agent.ask("GET", path)
        return (agent.processor_time() - before) / REQUESTS

    return measure


def put_key(agent: Agent, number: int, value: int) -> None:
    agent.ask("PUT", f"kv/key-{number}", str(value).encode())


def after_change(
    change: Callable[[Agent, int, int], None], path: str
) -> Callable[[Agent, int], float]:
    """The cost of the first GET after a change, measured over many answers that have all
    changed."""

    def measure(agent: Agent, number: int) -> float:
        for each in range(SERVICES):
            change(agent, each, 10_000 + number)
        before = agent.settle()
        for each in range(SERVICES):
            agent.ask("GET", f"{path}-{each}")
        return (agent.processor_time() - before) / SERVICES

    return measure


def resolve(kind: int) -> Callable[[Agent, int], float]:
    """The cost of a DNS query that has three answers."""
    name = b"".join(
        bytes([len(part)]) + part for part in (b"service-7", b"service", b"consul", b"")
    )

    def measure(agent: Agent, number: int) -> float:
        with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as client:
            client.settimeout(PATIENCE)
            client.connect((HOST, agent.dns))
            before = agent.settle()
            for question in range(REQUESTS):
                client.send(
                    struct.pack(">6H", question, 0x100, 1, 0, 0, 0)
                    + name
                    + struct.pack(">2H", kind, 1)
                )
                found = struct.unpack_from(">4H", client.recv(4096))
                if found[0] != question or found[3] != 3:
                    raise RuntimeError(f"not three answers by DNS: {found}")
            return (agent.processor_time() - before) / REQUESTS

    return measure


def registration(agent: Agent, number: int) -> float:
    """The cost of a service that is registered again with another port."""
    before = agent.settle()
    for each in range(100):
        agent.register(each, 20_000 + number)
    return (agent.settle() - before) / 100


def is_whole(answer: bytearray) -> bool:
    """Whether the response is complete; it either has a length or comes in chunks."""
    head, _, body = answer.partition(b"\r\n\r\n")
    length = re.search(rb"(?i)\ncontent-length: *(\d+)", head)
    return len(body) >= int(length[1]) if length else body.endswith(b"\r\n0\r\n\r\n")


def wake(agent: Agent, number: int) -> tuple[float, float]:
    """Clients wait for a service, and it changes: the cost of each, and milliseconds until the last
    of them has its answer."""
    request = agent.watch_request("health/service/service-7")
    with selectors.DefaultSelector() as selector, agent.watchers([request] * WAITING) as clients:
        for client in clients:
            selector.register(client, selectors.EVENT_READ, (client, bytearray()))
        before, began = agent.settle(), time.monotonic()
        agent.register(7, 30_000 + number)
        while selector.get_map():
            for key, _ in selector.select(PATIENCE):
                client, answer = key.data
                piece = client.recv(1 << 20)
                if not piece:
                    raise ConnectionError(f"{agent.process.args!r} answered only {answer!r}")
                answer += piece
                if is_whole(answer):
                    selector.unregister(client)
        last = 1000 * (time.monotonic() - began)
        return (agent.settle() - before) / WAITING, last


def wave(agent: Agent) -> float:
    """The cost of each watcher of a key, when thousands connect at once, as after a restart."""
    put_key(agent, 0, 0)
    request = agent.watch_request("kv/key-0")
    before = agent.settle()
    with agent.watchers([request] * WAVE):
        return (agent.settle() - before) / WAVE


def first_wave(consul: Path | None, number: int = 0) -> float:
    """Later waves would find the memory that the first has left."""
    with pool(consul, 1, number, dev=False) as [agent]:
        return wave(agent)


def seen(agents: Sequence[Agent], count: int) -> list[float]:
    """Milliseconds from a registration at one agent until a client that waits at another knows."""
    _, writer, reader = agents
    times = []
    for number in range(count):
        path = "health/service/service-0"
        index = reader.ask("GET", path)[1]
        reader.client.request("GET", f"/v1/{path}?index={index}&wait=30s")
        time.sleep(0.02)
        began = time.monotonic()
        writer.register(0, 1 + number)
        reader.answer()
        times.append(1000 * (time.monotonic() - began))
    return times


@contextmanager
def pool(
    consul: Path | None, size: int, first: int, *, raft: bool = False, **more: Any
) -> Iterator[list[Agent]]:
    """Agents that know each other. more: further arguments of `Agent`."""
    with ExitStack() as stack:
        agents: list[Agent] = []
        for number in range(first, first + size):
            agents.append(Agent(consul, number, agents[0] if agents else None, raft=raft, **more))
            stack.callback(agents[-1].end)
            agents[-1].wait_for_nodes(len(agents))
        for agent in agents:
            agent.wait_for_nodes(size)
            if raft:
                agent.wait_for_engine()
        yield agents


def start(consul: Path | None, number: int) -> float:
    """Milliseconds until an agent that is alone lists itself."""
    began = time.monotonic()
    with pool(consul, 1, number):
        return 1000 * (time.monotonic() - began)


COSTS = {
    f"GET `health/service`, {INSTANCES // SERVICES} instances, as before": repeated(
        "health/service/service-7"
    ),
    "the first after a change of the service": after_change(
        Agent.register, "health/service/service"
    ),
    "GET `kv`, one key, as before": repeated("kv/key-7"),
    "the first after a change of the key": after_change(put_key, "kv/key"),
    "DNS, A, 3 answers": resolve(A),
    "DNS, SRV, 3 answers": resolve(SRV),
    "PUT `agent/service/register`, a service that has changed": registration,
}


def fill(agent: Agent, instances: int) -> None:
    for number in range(instances):
        agent.register(number, 80)
    for number in range(SERVICES):
        put_key(agent, number, 80)
    agent.settle()


class Figure(NamedTuple):
    what: str
    unit: str
    theirs: float
    ours: float

    def __str__(self) -> str:
        """A row of the table."""
        cells = [
            f"{value:,.{0 if value >= 100 else 1}f} {self.unit}"
            for value in (self.theirs, self.ours)
        ]
        is_noise = self.unit == "MB" and min(self.theirs, self.ours) < 1
        ratio = "" if is_noise else rounded(float(f"{self.ours / self.theirs:.2g}"))
        return f"| {self.what} | {' | '.join(cells)} | {ratio} |"


def middle(what: str, unit: str, pairs: Iterable[tuple[float, float]]) -> Figure:
    """The medians of both; each round measures Consul first."""
    theirs, ours = zip(*pairs, strict=True)
    return Figure(what, unit, median(theirs), median(ours))


def compare_single(consul: Path, rounds: int) -> Iterator[Figure]:
    """One agent of each kind, with the same services and keys."""
    with pool(consul, 1, 0, dev=False) as [theirs], pool(None, 1, 1) as [ours]:
        for agent in (theirs, ours):
            fill(agent, INSTANCES)
        memory = theirs.megabytes(), ours.megabytes()
        for what, cost in COSTS.items():
            yield middle(what, "us", [(cost(theirs, n), cost(ours, n)) for n in range(rounds)])
        woken = [(wake(theirs, n), wake(ours, n)) for n in range(rounds)]
    what = f"{WAITING:,} clients wait, and the service changes"
    yield middle(f"{what}: each", "us", [(one[0], other[0]) for one, other in woken])
    yield middle(
        "until the last has its answer", "ms", [(one[1], other[1]) for one, other in woken]
    )
    waves = [(first_wave(consul), first_wave(None)) for _ in range(rounds)]
    yield middle(f"{WAVE:,} watchers connect: each", "us", waves)
    yield Figure(f"memory with {INSTANCES:,} instances", "MB", *memory)
    starts = [(start(consul, 0), start(None, 0)) for _ in range(rounds)]
    yield middle("from the start to the first answer", "ms", starts)


def compare_pools(consul: Path, rounds: int) -> Iterator[Figure]:
    """Three agents of each kind."""
    theirs: list[float] = []
    ours: list[float] = []
    with pool(consul, 3, 0) as consuls, pool(None, 3, 3) as agents:
        for _ in range(rounds):
            theirs += seen(consuls, 40)
            ours += seen(agents, 40)
    yield Figure(
        "registered at one of 3 agents, known at another", "ms", median(theirs), median(ours)
    )
    late = len(ours) * 99 // 100
    yield Figure("99 % of them", "ms", sorted(theirs)[late], sorted(ours)[late])


def machine() -> str:
    model = Path("/proc/cpuinfo").read_text().partition("model name\t: ")[2].partition("\n")[0]
    return (
        f"Measured on {time.strftime('%Y-%m-%d')}: {model}, {os.cpu_count()} cores, "
        f"Linux {platform.release().split('-')[0]}, CPython {platform.python_version()}; "
        f"other work on it before the run: load {os.getloadavg()[0]:.1f}."
    )


def report(about: str, name: str, *comparisons: Callable[[Path, int], Iterator[Figure]]) -> None:
    """Runs the command that measures a table. name: in the comments around it on the page."""
    parser = argparse.ArgumentParser(description=about.partition("\n")[0])
    parser.add_argument("consul", type=Path, help="the program; the top of this file builds it")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--write", action="store_true", help="the table of docs/performance.md")
    given = parser.parse_args()
    lines = [*HEAD]
    files = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (files, files))  # both ends of waiting clients
    consul, conditions = given.consul.resolve(), machine()
    for compare in comparisons:
        for figure in compare(consul, given.rounds):
            lines.append(str(figure))
            print(figure, flush=True)
    if given.write:
        page, begin, end = PAGE.read_text(), f"<!-- {name}: begin -->", f"<!-- {name}: end -->"
        body = "\n\n".join([begin, conditions, "\n".join(lines), end])
        PAGE.write_text(page[: page.index(begin)] + body + page[page.index(end) + len(end) :])


if __name__ == "__main__":
    report(__doc__, "consul", compare_single, compare_pools)
