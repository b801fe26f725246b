"""Reads of one node from one thread and from two, on free-threaded Python.

    python -m bench.reports.thread_times    # needs two idle processors; takes half a minute

The goal: two threads read at least 1.7 times as often as one. The first row shares nothing, and
shows what the machine allows. "busy" is how many processors the two threads really had: well below
2, other programs were in the way. Exits with 1 if a read misses the goal.
"""

from __future__ import annotations

import argparse
import logging
import sys
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any, NamedTuple

import gossip
from bench.gates.bench_lookups import INSTANCES, MEMBERS, RECORDS, TAGS, alive
from gossip.catalog.blocking import Services

GOAL = 1.7
ROUND_SECONDS = 0.05
WARM_UP = 2000
NOTHING_SHARED = "sum(range(20))"
READS = (
    NOTHING_SHARED,
    'node.member("node-7")',
    'node.alive(role="web")',
    "node.members()",
    'services.find("web", passing=True)',
    'services.pick("web")',
    'state["key/7"]',
    'state.find("key/")',
    'ring.owner("user:42")',
)

Loop = Callable[..., None]


class Round(NamedTuple):
    reads_a_second: float
    busy: float


def loop_of(read: str) -> Loop:
    """A function that repeats the read, with nothing else in its loop."""
    made: dict[str, Any] = {}
    exec(f"def loop(count, node, services, state, ring):\n for _ in range(count):\n  {read}", made)
    return made["loop"]  # type: ignore[no-any-return]


def one_round(
    pool: ThreadPoolExecutor, threads: int, loop: Loop, count: int, things: tuple[Any, ...]
) -> Round:
    together = threading.Barrier(threads)

    def work() -> tuple[float, float, float]:
        loop(WARM_UP, *things)
        together.wait()
        begun, used = time.perf_counter(), time.thread_time()
        loop(count, *things)
        return begun, time.perf_counter(), time.thread_time() - used

    runs = [pool.submit(work) for _ in range(threads)]
    begun, ended, used = zip(*(run.result() for run in runs), strict=True)
    seconds = max(ended) - min(begun)
    return Round(threads * count / seconds, sum(used) / seconds)


def measure(read: str, rounds: int, things: tuple[Any, ...]) -> tuple[Round, Round]:
    """One thread and two in turn. Of each the best round counts: others only take time away."""
    loop = loop_of(read)
    with ThreadPoolExecutor(2) as pool:
        first = one_round(pool, 1, loop, WARM_UP, things)
        count = round(first.reads_a_second / first.busy * ROUND_SECONDS)
        pairs = [[one_round(pool, n, loop, count, things) for n in (1, 2)] for _ in range(rounds)]
    return max(pair[0] for pair in pairs), max(pair[1] for pair in pairs)


def fill(node: gossip.blocking.Node, services: Services) -> None:
    for number in range(INSTANCES):
        services.register("web", id=str(number))
    for number in range(RECORDS):
        node.state[f"key/{number}"] = b"value"
    driver = node._node._require_started()
    packets = [(alive(number), bytes([127, 0, 0, 1]), 7946) for number in range(1, MEMBERS)]
    driver.call_and_pump(lambda: driver.core.receive(packets, time.monotonic_ns()))
    node.wait_for(MEMBERS, timeout=30)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=20)
    rounds = parser.parse_args().rounds
    if getattr(sys, "_is_gil_enabled", lambda: True)():
        parser.error("this Python has its GIL on")
    logging.getLogger("gossip").setLevel(logging.CRITICAL)
    # The members are made up: the node must not call them, nor find out that they do not answer.
    still = dict.fromkeys(("probe_interval", "gossip_interval", "push_pull_interval"), 3600.0)
    settings: dict[str, Any] = {"tags": TAGS[0], "state": True, "silence_timeout": 0, **still}
    node = gossip.blocking.Node("a", bind="127.0.0.1:0", **settings).start()
    services = Services(node)
    fill(node, services)
    things = node, services, node.state, gossip.Ring(node, where={})
    missed = False
    print(f"{'reads a second':36}{'one thread':>12}{'two':>12}{'ratio':>7}{'busy':>6}")
    for read in READS:
        one, two = measure(read, rounds, things)
        ratio = two.reads_a_second / one.reads_a_second
        missed |= ratio < GOAL and read != NOTHING_SHARED
        rates = f"{one.reads_a_second:12,.0f}{two.reads_a_second:12,.0f}"
        print(f"{read:36}{rates}{ratio:7.2f}{two.busy:6.2f}", flush=True)
    node.close()
    return missed


if __name__ == "__main__":
    sys.exit(main())
