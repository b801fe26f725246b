"""Blocking calls with TLS, beside INCR on Redis without TLS.

Each time that a thread must get the GIL back from one that computes, it waits for a switch
interval. So a latency in those intervals counts these waits. A busy machine gives fewer.
"""

from __future__ import annotations

import itertools
import os
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from statistics import median
from typing import Any

import pytest
import redis

import gossip.blocking
from bench.peers.blocking_server import INTERVAL, KEY, app, computing, echo, prices
from bench.reports.topic_times import redis_server
from bench.support import lab
from bench.support.figures import Figures

call = partial(echo.at_owner, "home", 7)
new_keys = itertools.count()


@pytest.fixture(scope="module")
def server() -> Iterator[lab.Node]:
    server = lab.Node([sys.executable, "-P", "-m", "bench.peers.blocking_server"])
    node = gossip.blocking.Node(bind="127.0.0.1:0", seeds=[f"127.0.0.1:{server.port}"], key=KEY)
    with lab.running(server), node, app.run(node, serve=False):
        assert call() == 7
        yield server


@pytest.fixture(scope="module")
def store() -> Iterator[Any]:
    with redis_server() as port, redis.Redis(host="127.0.0.1", port=port) as client:
        yield client


def cost_of(call: Callable[[], object], pid: int, pool: ThreadPoolExecutor, threads: int) -> float:
    """Processor time of this process and the server's for one call, in ns."""

    def caller(count: int) -> None:
        for _ in range(count):
            call()

    before = time.process_time_ns() + lab.cpu_ns(pid)
    [*(map if threads == 1 else pool.map)(caller, [160 // threads] * threads)]
    return (time.process_time_ns() + lab.cpu_ns(pid) - before) / 160


def intervals_of(call: Callable[[], object]) -> float:
    times = []
    for _ in range(5):
        time.sleep(INTERVAL)
        began = time.perf_counter()
        call()
        times.append(time.perf_counter() - began)
    return median(times) / INTERVAL


@pytest.mark.parametrize(("name", "threads"), [("blocking_call", 1), ("blocking_call_8", 8)])
def test_the_processor_time_of_a_blocking_call(
    name: str, threads: int, server: lab.Node, store: Any, benchmark: Any, figures: Figures
) -> None:
    pid = store.info("server")["process_id"]
    ratios: list[float] = []
    lab.pin(pid, {lab.NODE_CORE})
    lab.pin(server.pid, {lab.NODE_CORE})

    def measure() -> None:
        ours = cost_of(call, server.pid, pool, threads)
        ratios.append(ours / cost_of(partial(store.incr, "count"), pid, pool, threads))

    with ThreadPoolExecutor(threads) as pool:
        benchmark.pedantic(measure, rounds=21)
    figures.put(name, median(ratios))


def test_a_call_seldom_waits_for_the_gil_of_its_owner(
    server: lab.Node, compare: Any, figures: Figures
) -> None:
    lab.pin(server.pid, os.sched_getaffinity(0))  # on one core, the threads would take turns
    server.counters()
    try:
        [intervals] = compare(partial(intervals_of, call))
    finally:
        server.counters()
    figures.put("blocking_owner_busy", intervals)


def test_a_miss_waits_for_the_gil_as_seldom_as_a_call_of_redis(
    server: lab.Node, store: Any, compare: Any, figures: Figures, extra: dict[str, Any]
) -> None:
    with computing():
        miss, incr = compare(
            partial(intervals_of, lambda: prices.get(next(new_keys))),
            partial(intervals_of, partial(store.incr, "count")),
        )
    figures.put("blocking_miss_busy", miss)
    extra["blocking_miss_busy"] = {"gossip": miss, "redis": incr}
