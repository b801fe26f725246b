"""A large pool on real sockets, beside one of HashiCorp's memberlist.

    python -m bench.reports.large_pool --nodes 200 --killed 50 --rate 15 --write

forms each pool in turn, lets it rest, sends events, kills some nodes at once, and writes a table
of docs/performance.md. It needs an idle machine, `unshare`, and `sh bench/peers/build.sh`.

Our nodes also run Serf's layer, heartbeats and crash detection, and the packets include those of
TCP. The Go nodes run without compression, and forward an event as Serf does. Each figure is from
one run, except the time of an event at rest, which is the median of five. All nodes share the
cores, so the times are longer than on separate machines. From about 300 nodes, those of Go overload
two cores while they join.

With `--services --nodes 100 --each 1 --killed 10`, it measures how soon a change of a record
reaches 100 real processes.

Many nodes share a process (`bench/peers/gossip_pool.py`, `bench/peers/go/pool.go`). A process takes
its settings as JSON, and then the lines `start`, `event`, `write` and `report`. It answers each
with what its nodes have seen so far: for each kind a count, and the time of the last one.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import ExitStack
from datetime import date
from pathlib import Path
from statistics import median

from bench.reports.propagation_times import ALONE
from bench.support import lab, manual
from bench.support.tables import machine

OURS, GO = "`gossip.Node`", "Go's memberlist"
COMMANDS = {
    OURS: (sys.executable, "-m", "bench.peers.gossip_pool"),
    GO: (str(lab.BIN / "memberlist-bench"), "pool"),
}
POLL_SECONDS = 0.25
ROUNDS = 5
REST_BYTES, REST_BYTES_A_MEMBER = 2000, 4
"""A pool is at rest when a node sends fewer bytes a second. Its push/pulls grow with the pool."""


def host(number: int) -> str:
    return f"127.1.{number // 250}.{number % 250 + 1}"


def loopback() -> tuple[int, int]:
    """The bytes and packets sent in this network namespace so far."""
    lines = Path("/proc/net/dev").read_text().splitlines()
    counters = next(line.split(":")[1].split() for line in lines if line.strip().startswith("lo:"))
    return int(counters[0]), int(counters[1])


class Pool:
    """The processes of one pool. The last ones have the nodes that will be killed."""

    def __init__(self, command: Sequence[str], options: argparse.Namespace, stack: ExitStack):
        self.options = options
        self.processes: list[subprocess.Popen[str]] = []
        count = options.nodes // options.each
        self.survivors = count - options.killed // options.each
        for index in range(count):
            prefix = "node" if index < self.survivors else "victim"
            settings = {
                "nodes": [
                    {"name": f"{prefix}-{n:05}", "host": host(n), "delay": n / options.rate}
                    for n in range(index, options.nodes, count)
                ],
                "seeds": [f"{host(0)}:7946"],
                "size": options.nodes,
                "services": options.services,
                "probe_interval": options.probe_interval,
            }
            process = subprocess.Popen(
                [*command, json.dumps(settings)],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                env=os.environ | {"GOMAXPROCS": "1"},
            )
            self.processes.append(stack.enter_context(process))
            stack.callback(process.kill)

    def ask(self, command: str, count: int | None = None) -> list[dict[str, dict[str, float]]]:
        """Sends a line to the first `count` processes, or to all, and returns their answers."""
        processes = self.processes[:count]
        for process in processes:
            print(command, file=process.stdin, flush=True)
        lines = [process.stdout.readline() for process in processes]
        if not all(lines):
            raise SystemExit("a process of the pool has ended")
        return [json.loads(line) for line in lines]

    def seen(self, kind: str) -> tuple[int, float]:
        """How often the nodes have seen this, and when for the last time."""
        tallies = [answer[kind] for answer in self.ask("report") if kind in answer]
        last = max((each["last"] for each in tallies), default=0)
        return sum(int(each["count"]) for each in tallies), last

    def wait(self, kind: str, count: int, began: float) -> float:
        """Seconds from `began` until the nodes have seen this so often; infinite on a timeout."""
        while time.time() < began + self.options.timeout:
            time.sleep(POLL_SECONDS)
            seen, last = self.seen(kind)
            if seen >= count:
                return last - began
        return float("inf")

    def spread(self, kind: str) -> float:
        """Sends an event or writes a record, and returns the seconds until every node has it."""
        before = self.seen(kind)[0]
        sent = self.ask(kind, 1)[0]["sent"]["last"]
        return self.wait(kind, before + self.options.nodes, sent)

    def spread_at_rest(self, kind: str) -> float:
        times = []
        for _ in range(ROUNDS):
            times.append(self.spread(kind))
            time.sleep(1)  # the last copies
        return median(times)

    def wait_for_rest(self) -> bool:
        nodes, deadline = self.options.nodes, time.monotonic() + self.options.timeout
        while time.monotonic() < deadline:
            before = loopback()[0]
            time.sleep(1)
            if (loopback()[0] - before) / nodes < REST_BYTES + REST_BYTES_A_MEMBER * nodes:
                return True
        return False

    def cpu(self) -> float:
        return sum(lab.cpu_ns(process.pid) for process in self.processes) / 1e9

    def megabytes(self) -> float:
        sizes = (Path(f"/proc/{each.pid}/statm").read_text().split() for each in self.processes)
        return sum(int(size[1]) for size in sizes) * resource.getpagesize() / 1e6


def measure(pool: Pool) -> dict[str, str]:
    """Returns the cells of one column, by the names of their rows."""
    options, nodes = pool.options, pool.options.nodes
    cells: dict[str, str] = {}

    def put(row: str, value: float, digits: int) -> None:
        late = f"over {options.timeout:.0f} s"
        cells[row] = late if value == float("inf") else f"{value:,.{digits}f}"
        print(f"  {row}: {cells[row]}", file=sys.stderr)

    pool.ask("report")  # every process has started
    empty, cpu, began = pool.megabytes(), pool.cpu(), time.time()
    pool.ask("start")
    formed = pool.wait("formed", nodes, began)
    put("from the first start until all know all, s", formed, 1)
    if formed == float("inf"):
        return cells
    put("an event reaches all right after that, ms", pool.spread("event") * 1e3, 0)
    rests = pool.wait_for_rest()
    put("until the pool is at rest, s", time.time() - began if rests else float("inf"), 0)
    put("processor time until then, us for each pair", (pool.cpu() - cpu) / nodes**2 * 1e6, 0)

    cpu, packets = pool.cpu(), loopback()[1]
    time.sleep(options.rest)
    node_seconds = nodes * options.rest
    put("a node at rest: processor time, ms a second", (pool.cpu() - cpu) / node_seconds * 1e3, 2)
    put("its packets a second", (loopback()[1] - packets) / node_seconds, 1)
    put("its memory, MB", (pool.megabytes() - empty) / nodes, 2)
    put("an event reaches all, ms", pool.spread_at_rest("event") * 1e3, 0)
    if options.services:
        put("a change of state reaches all, ms", pool.spread_at_rest("write") * 1e3, 0)

    victims = pool.processes[pool.survivors :]
    del pool.processes[pool.survivors :]
    early, began = pool.seen("killed")[0], time.time()
    for process in victims:
        process.kill()
    wanted = early + options.killed * (nodes - options.killed)
    put(f"all know that {options.killed} were killed, s", pool.wait("killed", wanted, began), 1)
    put("wrong failures, summed over the other nodes", early + pool.seen("wrong")[0], 0)
    return cells


def table(options: argparse.Namespace, columns: dict[str, dict[str, str]]) -> str:
    lines = [
        f"Measured on {date.today()} ({machine()}): {options.nodes:,} nodes, "
        f"{options.each} in a process, {options.rate:g} starts a second, a probe interval of "
        f"{options.probe_interval:g} s, and a gossip interval of "
        f"{options.probe_interval / 5:g} s.",
        "",
        f"| | {' | '.join(columns)} |",
        "|---" * (len(columns) + 1) + "|",
    ]
    for row in max(columns.values(), key=len):
        lines.append(f"| {row} | {' | '.join(cells.get(row, '') for cells in columns.values())} |")
    return "\n".join(lines)


def parse_options() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    add = parser.add_argument
    add("--nodes", type=int, default=1000)
    add("--each", type=int, default=50, help="nodes in a process; only 64 get a packet thread")
    add("--killed", type=int, default=100, help="nodes that are killed at once")
    add("--rate", type=float, default=50, help="starts a second")
    add("--probe-interval", type=float, default=1, help="seconds; scales the timers of gossip, too")
    add("--rest", type=float, default=10, help="seconds in which the cost at rest is measured")
    add("--timeout", type=float, default=300, help="seconds that each step may take")
    add("--services", action="store_true", help="each node has state and a service; without Go")
    add("--write", action="store_true", help="put the table into the manual")
    add("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if options.nodes % options.each or options.killed % options.each:
        parser.error("--nodes and --killed must be multiples of --each")
    if not 0 < options.killed < options.nodes:
        parser.error("--killed must be above 0 and below --nodes")
    if not options.services and not Path(COMMANDS[GO][0]).exists():
        parser.error("the Go program is not built: sh bench/peers/build.sh")
    return options


def main() -> None:
    options = parse_options()
    if not options.inside:
        os.execvp(ALONE[0], [*ALONE, *sys.orig_argv, "--inside"])
    most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    columns = {}
    for name in [OURS] if options.services else COMMANDS:
        print(name, file=sys.stderr)
        with ExitStack() as stack:
            columns[name] = measure(Pool(COMMANDS[name], options, stack))
    text = table(options, columns)
    print(text)
    if options.write:
        manual.write("performance.md", "pool", text)


if __name__ == "__main__":
    main()
