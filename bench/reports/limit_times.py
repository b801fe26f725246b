"""A rate limit among two processes, beside the package `limits` on Redis, in one run.

    python -m bench.reports.limit_times    # needs redis-server

Each figure is the median time of one blocking call. Redis gets the fixed window, its cheapest
strategy, and hiredis. Every new key of ours needs a round trip to the other process.
"""

from __future__ import annotations

import itertools
import json
import logging
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from statistics import median

from limits import RateLimitItemPerMinute
from limits.storage import storage_from_string
from limits.strategies import FixedWindowRateLimiter

import gossip.blocking
import gossip.contrib.limits
from bench.reports.topic_times import redis_server
from bench.support import children

SIZES = {"busy key": 10**9, "refused key": 1, "new key": 5}
ROUNDS, CALLS = 10, 200

app = gossip.blocking.App("bench")
ours = {kind: app.limit(kind, size, per=60) for kind, size in SIZES.items()}
new_keys = (f"key{number}" for number in itertools.count())

Take = Callable[[str], object]


def hits(uri: str, **options: object) -> dict[str, Take]:
    hit = FixedWindowRateLimiter(storage_from_string(uri, **options)).hit
    return {kind: partial(hit, RateLimitItemPerMinute(size)) for kind, size in SIZES.items()}


def median_ns(kind: str, take: Take) -> float:
    take("key")
    times = []
    for _ in range(CALLS):
        key = next(new_keys) if kind == "new key" else "key"
        began = time.perf_counter_ns()
        allowed = take(key)
        times.append(time.perf_counter_ns() - began)
        assert bool(allowed) == (kind != "refused key")
    return median(times)


@contextmanager
def takers() -> Iterator[dict[str, dict[str, Take]]]:
    """For `app.limit`, the storage `gossip://` and Redis: a function for each kind of key."""
    with redis_server() as port, gossip.blocking.Node("first", bind="127.0.0.1:0") as node:
        app.start(node)
        seed = str(node.address)
        storage = hits("gossip://", name="first-storage", bind="127.0.0.1:0", seeds=[seed])
        command = sys.executable, "-P", "-m", "bench.reports.limit_times", seed
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
            assert other.stdout
            assert json.loads(other.stdout.readline()) == {"peers": 1}
            yield {
                "app.limit": {kind: limit.take for kind, limit in ours.items()},
                "gossip://": storage,
                "Redis": hits(f"redis://127.0.0.1:{port}"),
            }


def serve(seed: str) -> None:
    with gossip.blocking.Node("second", bind="127.0.0.1:0", seeds=[seed]) as node, app.run(node):
        hits("gossip://", name="second-storage", bind="127.0.0.1:0", seeds=[seed])
        peers = node.stats().apps["bench"]["channel"]["bench"]["peers"]
        print(json.dumps({"peers": peers}), flush=True)
        sys.stdin.read()


def main() -> None:
    logging.getLogger("gossip").setLevel(logging.ERROR)
    if sys.argv[1:]:
        return serve(sys.argv[1])
    children.set_import_path()
    with takers() as takes:
        for kind in SIZES:
            rounds = [
                [median_ns(kind, each[kind]) for each in takes.values()] for _ in range(ROUNDS)
            ]
            times = dict(zip(takes, map(median, zip(*rounds, strict=True)), strict=True))
            for name, ns in times.items():
                print(
                    f"{kind:13}{name:11}{ns / 1000:7.1f} us {ns / times['Redis']:7.3f} times Redis"
                )


if __name__ == "__main__":
    main()
