"""Calls on both event loops, with the caller and the server each in a new process.

pytest's own process has freed large blocks, after which glibc keeps more memory. A caller there
would not show the page faults of a new worker.
"""

from __future__ import annotations

import sys
from pathlib import Path
from statistics import median
from typing import Any, NamedTuple

import grpc  # noqa: F401 (the peers need it)
import pytest
import redis

from bench.peers.fresh_echo import CALLS
from bench.reports.topic_times import redis_server
from bench.support import lab
from bench.support.figures import Figures

ROUNDS = 21

pytestmark = pytest.mark.parametrize("loop", ["asyncio", "uvloop"])


class Cost(NamedTuple):
    ns: int
    page_faults: int


def start(module: str, *arguments: Any) -> lab.Node:
    return lab.Node([sys.executable, "-P", "-m", f"bench.peers.{module}", *arguments])


def cost_so_far(*pids: int) -> Cost:
    stats = (Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split() for pid in pids)
    return Cost(sum(map(lab.cpu_ns, pids)), sum(int(fields[7]) for fields in stats))


def cost_of_round(caller: lab.Node, server_pid: int) -> Cost:
    before = cost_so_far(caller.pid, server_pid)
    caller.counters()
    after = cost_so_far(caller.pid, server_pid)
    return Cost(after.ns - before.ns, after.page_faults - before.page_faults)


def compare_with(
    peer: str, port: int, pid: int, loop: str, security: str, size: str
) -> tuple[float, float]:
    """Returns our processor time over the peer's, and the page faults of one of our calls."""
    with (
        lab.running(server := start("fresh_echo", loop, security)),
        lab.running(ours := start("fresh_echo", loop, security, "gossip", server.port, size)),
        lab.running(theirs := start("fresh_echo", loop, security, peer, port, size)),
    ):
        for caller in ours, theirs:
            lab.pin(caller.pid, {lab.LOAD_CORE})
        rounds = [
            (cost_of_round(ours, server.pid), cost_of_round(theirs, pid)) for _ in range(ROUNDS)
        ]
    ratio = median(own.ns / other.ns for own, other in rounds)
    return ratio, median(own.page_faults for own, _ in rounds) / CALLS[size]


def test_a_small_call_beside_redis(loop: str, benchmark: Any, figures: Figures) -> None:
    with redis_server() as port, redis.Redis(host="127.0.0.1", port=port) as client:
        lab.pin(pid := client.info("server")["process_id"], {lab.NODE_CORE})
        ratio, faults = benchmark.pedantic(compare_with, ("redis", port, pid, loop, "tls", "int"))
    figures.put(f"fresh_int_{loop}", ratio)
    if loop == "asyncio":
        figures.put("page_faults_int", faults)


@pytest.mark.parametrize("security", ["plain", "tls"])
def test_a_large_call_beside_grpcio(
    loop: str, security: str, benchmark: Any, figures: Figures
) -> None:
    with lab.running(server := start("message_server", "grpc", security)):
        arguments = "grpc", server.port, server.pid, loop, security, "1mb"
        ratio, faults = benchmark.pedantic(compare_with, arguments)
    figures.put(f"fresh_1mb_{security}_{loop}", ratio)
    if loop == "asyncio":
        figures.put(f"page_faults_1mb_{security}", faults)
