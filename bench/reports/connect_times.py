"""What `gossip connect` costs beside Consul's built-in proxy.

    python -m bench.reports.connect_times PATH/TO/consul --write

bench/reports/consul_times.py says how to build Consul. Both pairs of proxies run at once, at one of
our agents, and are measured in turn. The path is client, proxy, mutual TLS, proxy, server, all on
loopback. Processor time and memory are those of both proxies of a pair together.

Our proxies run on uvloop. Each figure is the median of five rounds, except the memory, which is
measured once. The ratios of processor time are the most reliable.
"""

from __future__ import annotations

import argparse
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from statistics import median

import gossip
from bench.reports.consul_times import PATIENCE
from bench.support import manual
from gossip.mesh.os_checks import raise_file_limit

HOST, FIRST_PORT = "127.0.0.1", 22000
GOSSIP = sys.executable, "-P", "-m", "gossip"
ROUND_TRIPS, MEGABYTES, NEW_CALLS, IDLE_CALLS = 2000, 256, 400, 1000
CALLERS = 4
"""Threads that make new calls."""

# An echo server. If a connection begins with a zero, it only counts the bytes.
SERVER = """
import asyncio, sys, uvloop

class Talk(asyncio.Protocol):
    def connection_made(self, transport):
        self.transport, self.left = transport, 0

    def data_received(self, data):
        if not self.left and data[0] == 0:
            self.left = int(sys.argv[2]) << 20
        if not self.left:
            self.transport.write(data)
        elif (left := self.left - len(data)) > 0:
            self.left = left
        else:
            self.transport.write(b".")

async def main():
    server = await asyncio.get_running_loop().create_server(Talk, sys.argv[3], int(sys.argv[1]))
    await server.serve_forever()

uvloop.run(main())
"""


@contextmanager
def running(*command: object) -> Iterator[int]:
    """Runs a process for the duration of a block, and yields its id."""
    quiet = {"stdout": subprocess.DEVNULL, "stderr": subprocess.DEVNULL}
    with subprocess.Popen([str(each) for each in command], **quiet) as process:
        try:
            yield process.pid
        finally:
            process.kill()


class Pair:
    """Two proxies, and the port at which a client finds the server through them."""

    def __init__(self, port: int, *processes: int) -> None:
        self.port, self.processes = port, processes
        end = time.monotonic() + 4 * PATIENCE
        while time.monotonic() < end:
            with suppress(OSError):
                self.call().close()
                return
            time.sleep(0.1)
        raise TimeoutError(f"no call passes at port {port}")

    def call(self) -> socket.socket:
        """A new call that has been answered once."""
        with ExitStack() as stack:
            sock = stack.enter_context(socket.create_connection((HOST, self.port), PATIENCE))
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            exchange(sock)
            stack.pop_all()
        return sock

    def seconds(self) -> float:
        """Processor time so far."""
        return sum(time.clock_gettime(~each << 3 | 2) for each in self.processes)

    def megabytes(self) -> float:
        pages = (Path(f"/proc/{each}/statm").read_text().split()[1] for each in self.processes)
        return sum(map(int, pages)) * os.sysconf("SC_PAGE_SIZE") / 1e6


def exchange(sock: socket.socket) -> None:
    sock.sendall(b"x" * 64)
    if len(sock.recv(64)) != 64:
        raise ConnectionError("the call has ended")


def idle(pair: Pair) -> dict[str, float]:
    before = pair.megabytes()
    with ExitStack() as stack:
        for _ in range(IDLE_CALLS):
            stack.enter_context(pair.call())
        more = pair.megabytes() - before
    return {"memory at first, MB": before, f"more for {IDLE_CALLS:,} idle calls, MB": more}


def round_trips(pair: Pair) -> dict[str, float]:
    with pair.call() as sock:
        before, times = pair.seconds(), []
        for _ in range(ROUND_TRIPS):
            began = time.perf_counter()
            exchange(sock)
            times.append(time.perf_counter() - began)
        used = (pair.seconds() - before) / ROUND_TRIPS
    return {
        "64 bytes there and back, us": median(times) * 1e6,
        "its processor time, us": used * 1e6,
    }


def throughput(pair: Pair) -> dict[str, float]:
    with pair.call() as sock:
        before, began, piece = pair.seconds(), time.perf_counter(), bytes(1 << 20)
        for _ in range(MEGABYTES):
            sock.sendall(piece)
        if sock.recv(1) != b".":
            raise ConnectionError("the call has ended")
        took, used, size = time.perf_counter() - began, pair.seconds() - before, MEGABYTES << 20
    return {"MB a second": size / took / 1e6, "processor time a GB, s": used * 1e9 / size}


def new_calls(pair: Pair) -> dict[str, float]:
    before, began = pair.seconds(), time.perf_counter()
    with ThreadPoolExecutor(CALLERS) as threads:
        list(threads.map(lambda _: pair.call().close(), range(NEW_CALLS)))
    took, used = time.perf_counter() - began, (pair.seconds() - before) / NEW_CALLS
    return {"new calls a second": NEW_CALLS / took, "processor time for one, ms": used * 1e3}


def allow_all(agent: str) -> None:
    """Waits for the agent, which may still be starting."""
    create = *GOSSIP, "intention", "create", f"--http={agent}", "*", "*"
    deadline = time.monotonic() + 60
    while subprocess.run(create, capture_output=True, check=time.monotonic() > deadline).returncode:
        time.sleep(0.1)


@contextmanager
def pairs(consul: Path | None) -> Iterator[list[Pair]]:
    """Ours, and Consul's if it is given."""
    server, http, ours, theirs, taker = range(FIRST_PORT, FIRST_PORT + 5)
    with ExitStack() as stack:

        def start(*command: object) -> int:
            return stack.enter_context(running(*command))

        key = stack.enter_context(tempfile.NamedTemporaryFile("w", buffering=1))
        print(gossip.encode_key(gossip.generate_key()), file=key)
        start(sys.executable, "-c", SERVER, server, MEGABYTES, HOST)
        options = f"--bind={HOST}:0", f"--key-file={key.name}", "--serve=off"
        start(*GOSSIP, "agent", f"--http={HOST}:{http}", *options)
        allow_all(f"{HOST}:{http}")
        connect = *GOSSIP, "connect", f"--http={HOST}:{http}"
        db = start(*connect, "db", f"--local={HOST}:{server}")
        made = [Pair(ours, db, start(*connect, "web", f"--upstream=db:{HOST}:{ours}"))]
        if consul is not None:
            proxy = consul, "connect", "proxy", f"-http-addr={HOST}:{http}"
            local = f"-service-addr={HOST}:{server}", f"-listen={HOST}:{taker}"
            db = start(*proxy, "-service=db2", *local, "-register")
            made += [Pair(theirs, db, start(*proxy, "-service=web", f"-upstream=db2:{theirs}"))]
        yield made


def measure(consul: Path | None, rounds: int) -> dict[str, list[float]]:
    """The median of each figure, for each pair."""
    found: dict[str, dict[Pair, list[float]]] = {}
    with pairs(consul) as both:
        # Memory comes first, and once: a process keeps what it has needed before.
        for figure in (idle, *[round_trips, throughput, new_calls] * rounds):
            for pair in both:
                for what, value in figure(pair).items():
                    found.setdefault(what, {}).setdefault(pair, []).append(value)
    return {what: [*map(median, values.values())] for what, values in found.items()}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.partition("\n")[0])
    parser.add_argument("consul", type=Path, help="the program")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--write", action="store_true", help="the table of docs/performance.md")
    given = parser.parse_args()
    raise_file_limit()
    rows = (
        (what, f"{ours:,.1f}", f"{theirs:,.1f}", f"{ours / theirs:.2f}")
        for what, (ours, theirs) in measure(given.consul.resolve(), given.rounds).items()
    )
    text = manual.table(
        ("", "`gossip connect`", "`consul connect proxy`", "ours over Consul's"), rows
    )
    print(text)
    if given.write:
        manual.write("performance.md", "proxies", text)


if __name__ == "__main__":
    main()
