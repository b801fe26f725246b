"""A request of a threaded Flask worker that calls a function with an entry, beside one with INCR.

Two servers of gunicorn take turns, each with four workers of four threads. Eight clients request
200 pages over kept connections. The function is a plain one, the pool has a key, and neither side
writes to a disk. The figure is the processor time of the workers and of Redis, without the clients.
"""

from __future__ import annotations

import base64
import os
import random
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from http.client import HTTPConnection
from statistics import median
from typing import Any

import gunicorn  # noqa: F401 (it runs the workers)
import redis

from bench.gates.bench_store import cpu_ns_with_children
from bench.peers import flask_views
from bench.reports.topic_times import redis_server
from bench.support import lab
from bench.support.figures import Figures

WORKERS = 4
THREADS = 4
CLIENTS = 8
REQUESTS = 40  # of each client in a turn
PAGES = 200
ROUNDS = 11


@contextmanager
def server(factory: str) -> Iterator[tuple[int, int]]:
    """Gives the process ID of the master and the port, once each worker has started."""
    key = base64.b64encode(os.urandom(32)).decode()
    environment = os.environ | {"GOSSIP_LABEL": "flask", "GOSSIP_KEY": key}
    with socket.create_server(("127.0.0.1", 0)) as listener:
        options = f"--workers={WORKERS} --threads={THREADS} --bind=fd://{listener.fileno()}"
        command = [sys.executable, "-P", "-m", "gunicorn", *options.split()]
        command += f"--config=python:{flask_views.__name__}", f"{flask_views.__name__}:{factory}"
        with subprocess.Popen(
            command, env=environment, pass_fds=[listener.fileno()], stdout=subprocess.PIPE
        ) as master:
            try:
                assert master.stdout
                assert all(master.stdout.readline() for _ in range(WORKERS))
                yield master.pid, listener.getsockname()[1]
            finally:
                master.terminate()


def client(port: int) -> None:
    with closing(HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        for _ in range(REQUESTS):
            connection.request("POST", f"/views/page{random.randrange(PAGES)}")
            assert int(connection.getresponse().read()) > 0


def test_a_request_of_a_threaded_flask_worker(
    benchmark: Any, figures: Figures, extra: dict[str, Any]
) -> None:
    with ExitStack() as stack:
        redis_port = stack.enter_context(redis_server())
        with redis.Redis("127.0.0.1", redis_port) as connection:
            redis_pid = connection.info("server")["process_id"]
        servers = [
            stack.enter_context(server(factory))
            for factory in ("with_gossip()", f"with_redis({redis_port})")
        ]
        clients = stack.enter_context(ThreadPoolExecutor(CLIENTS))

        def cost(master: int, port: int) -> float:
            before = cpu_ns_with_children(master) + lab.cpu_ns(redis_pid)
            [*clients.map(client, [port] * CLIENTS)]
            used = cpu_ns_with_children(master) + lab.cpu_ns(redis_pid) - before
            return used / (CLIENTS * REQUESTS)

        rounds: list[list[float]] = []
        benchmark.pedantic(lambda: rounds.append([cost(*it) for it in servers]), rounds=ROUNDS + 1)
    del rounds[0]  # it has opened the connections
    figures.put("flask_request", median(ours / theirs for ours, theirs in rounds))
    ours, theirs = map(median, zip(*rounds, strict=True))
    extra["flask_request"] = {"gossip": ours, "redis": theirs}
