"""What a node costs the web service that it runs in.

    python -m bench.web_times              # needs wrk, and pip install uvicorn uvloop httptools

One uvicorn worker answers on one core. In turn it runs without a node, and with a node that is one
of 50 members and picks an instance of a service for each request. The other 49 members and wrk
share the other core. The pool is first at rest; then one member restarts every half second.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import logging
import os
import re
import socket
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager
from statistics import median
from typing import Any

import uvicorn
import uvloop

import gossip
from gossip.catalog import Services

MEMBERS, CONNECTIONS, RESTART_SECONDS = 50, 4, 0.5
KEY = bytes(range(32))
MICROSECONDS = {"us": 1, "ms": 1e3, "s": 1e6}
KINDS = "without a node", "with a node"


@asynccontextmanager
async def member(name: str, seeds: list[str]) -> AsyncIterator[tuple[gossip.Node, Services]]:
    settings: dict[str, Any] = {"bind": "127.0.0.1:0", "leave_propagate_delay": 0.0}
    node = gossip.Node(name, seeds=seeds, key=KEY, state=True, **settings)
    async with node, Services(node) as services:
        yield node, services


def application(pick: Callable[[str], object]) -> Any:
    async def answer(scope: Any, receive: Any, send: Any) -> None:
        status = 200 if pick("db") else 503
        headers = [(b"content-length", b"2")]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": b"ok"})

    return answer


async def serve(seed: str) -> None:
    """The web service, with a node if there is a seed. It prints its port, and ends with its
    standard input."""
    async with AsyncExitStack() as stack:
        pick: Callable[[str], object] = {"db": True}.get
        if seed:
            _, services = await stack.enter_async_context(member("web", [seed]))
            async for instances in services.watch("db"):
                if len(instances) >= MEMBERS - 2:  # one may be restarting
                    break
            pick = services.pick
        config = uvicorn.Config(
            application(pick), http="httptools", lifespan="off", log_level="error"
        )
        server, listener = uvicorn.Server(config), socket.create_server(("127.0.0.1", 0))
        asyncio.get_running_loop().add_reader(0, setattr, server, "should_exit", True)
        print(listener.getsockname()[1], flush=True)
        await server.serve([listener])


async def load(port: int, seconds: int) -> tuple[float, float]:
    """Requests a second, and the p99 of their times in microseconds."""
    options = "--latency", "-t1", f"-c{CONNECTIONS}", f"-d{seconds}", f"http://127.0.0.1:{port}/"
    wrk = await asyncio.create_subprocess_exec("wrk", *options, stdout=subprocess.PIPE)
    report = (await wrk.communicate())[0].decode()
    rate = re.search(r"Requests/sec: *([\d.]+)", report)
    p99 = re.search(r"99% *([\d.]+)(\w+)", report)
    if not rate or not p99 or "Non-2xx" in report or "Socket errors" in report:
        raise RuntimeError(f"wrk reports:\n{report}")
    return float(rate[1]), float(p99[1]) * MICROSECONDS[p99[2]]


async def one_run(seed: str, core: int, seconds: int) -> tuple[float, float]:
    command = "taskset", "-c", str(core), sys.executable, "-P", __file__, "--serve", seed
    server = await asyncio.create_subprocess_exec(
        *command, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    assert server.stdin
    assert server.stdout
    try:
        port = int(await server.stdout.readline())
        await load(port, 2)  # the news of its join ends meanwhile
        return await load(port, seconds)
    finally:
        server.stdin.close()
        await server.wait()


class Pool:
    """The other members. Each has an instance of the service `db`."""

    def __init__(self) -> None:
        self.seeds: list[str] = []
        self._members: dict[int, AsyncExitStack] = {}

    async def start(self, number: int) -> None:
        stack = self._members[number] = AsyncExitStack()
        node, services = await stack.enter_async_context(member(f"db-{number}", self.seeds))
        await services.register("db", port=5432)
        self.seeds = self.seeds or [str(node.address)]

    async def restart(self, number: int) -> None:
        await self._members[number].aclose()
        await self.start(number)

    async def keep_restarting(self) -> None:
        async with asyncio.TaskGroup() as restarts:
            for number in itertools.cycle(range(1, MEMBERS - 1)):  # all but the seed
                restarts.create_task(self.restart(number))
                await asyncio.sleep(RESTART_SECONDS)

    async def close(self) -> None:
        await asyncio.gather(*(each.aclose() for each in self._members.values()))


async def compare(title: str, seed: str, core: int, given: argparse.Namespace) -> None:
    runs: dict[str, list[tuple[float, float]]] = {kind: [] for kind in KINDS}
    for _ in range(given.rounds):
        for kind, its_seed in zip(KINDS, ("", seed), strict=True):
            runs[kind].append(await one_run(its_seed, core, given.seconds))
    print(title)
    for at, what in enumerate(("requests a second", "p99, us")):
        without, with_ = ([run[at] for run in runs[kind]] for kind in KINDS)
        for kind, values in zip(KINDS, (without, with_), strict=True):
            spread = f"{min(values):,.0f} to {max(values):,.0f}"
            print(f"  {what:20}{kind:16}{median(values):8,.0f}  ({spread})")
        print(f"  {what:20}{'ratio':16}{median(with_) / median(without):8.3f}", flush=True)


async def measure(given: argparse.Namespace) -> None:
    server_core, own_core = sorted(os.sched_getaffinity(0))[:2]
    os.sched_setaffinity(0, {own_core})
    pool = Pool()
    async with AsyncExitStack() as stack:
        stack.push_async_callback(pool.close)
        for number in range(MEMBERS - 1):
            await pool.start(number)
        await compare("at rest", pool.seeds[0], server_core, given)
        stack.callback(asyncio.create_task(pool.keep_restarting()).cancel)
        await compare("while members restart", pool.seeds[0], server_core, given)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=7)
    parser.add_argument("--seconds", type=int, default=4, help="of each run")
    parser.add_argument("--serve", help=argparse.SUPPRESS)
    given = parser.parse_args()
    logging.getLogger("gossip").setLevel(logging.ERROR)
    uvloop.run(measure(given) if given.serve is None else serve(given.serve))


if __name__ == "__main__":
    main()
