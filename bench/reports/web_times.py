"""What a node costs the web service that it runs in.

    python -m bench.reports.web_times    # needs pip install uvicorn uvloop httptools

Four uvicorn workers take turns of 0.1 s on one core. The turns are short, because the speed of a
virtual machine drifts by more than a node costs. In its turn, a worker answers four connections as
fast as it can, with a handler that does no work.

Two workers have no node. Their mean counts as 100 %, and their difference shows the noise. Two have
a node in an encrypted pool of 50 members. One of these runs an app with eight other members; the
app has a function, a limit, a cache and a job, which no request uses. The other picks an instance
of a service for each request.

The pool is first at rest. Then the app's other members restart in turn, at most one every half
second. The pool shares the second core with the client, at the lowest priority, so the restarts can
be much further apart. A worker that is far from 100 % busy has waited for the client. Both favor
the node.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import logging
import os
import socket
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import AsyncExitStack, ExitStack, asynccontextmanager, contextmanager, nullcontext
from statistics import mean, quantiles
from struct import pack
from typing import Any

import uvicorn
import uvloop

import gossip
from bench.support import lab
from gossip.catalog import Services

MEMBERS, APP_MEMBERS, CONNECTIONS, RESTART_SECONDS, TURN_SECONDS = 50, 8, 4, 0.5, 0.1
PATIENCE = 60
KEY = bytes(range(32))
REQUEST = b"GET / HTTP/1.1\r\nHost: web\r\n\r\n"
KINDS = {
    "plain": "without a node",
    "control": "without a node, again",
    "app": "with a node and an app",
    "pick": "with a node, and pick",
}


def site() -> gossip.App:
    """An app with a function, a limit, a cache and a job, which no request uses."""
    app = gossip.App("site")
    app.limit("logins", 5, per=60)
    views = gossip.Entries[str, int]()

    @app.function(handover=views)
    async def count(page: str) -> None: ...

    @app.cache(ttl=60)
    async def price(item: str) -> None: ...

    @app.every(1)
    async def report() -> None: ...

    return app


@asynccontextmanager
async def member(
    name: str, seeds: list[str], *, with_app: bool
) -> AsyncIterator[tuple[gossip.Node, Services]]:
    settings: dict[str, Any] = {"bind": "127.0.0.1:0", "leave_propagate_delay": 0.0}
    node = gossip.Node(name, seeds=seeds, key=KEY, state=True, **settings)
    async with node, Services(node) as services, site().run(node) if with_app else nullcontext():
        yield node, services


def application(pick: Callable[[str], object]) -> Any:
    async def answer(scope: Any, receive: Any, send: Any) -> None:
        status = 200 if pick("db") else 503
        headers = [(b"content-length", b"2")]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": b"ok"})

    return answer


async def serve(kind: str, seed: str) -> None:
    """The web service. It prints its port, and ends with its standard input."""
    async with AsyncExitStack() as stack:
        pick: Callable[[str], object] = {"db": True}.get
        if kind in ("app", "pick"):
            node = member(kind, [seed], with_app=kind == "app")
            _, services = await stack.enter_async_context(node)
            async with asyncio.timeout(PATIENCE):
                async for instances in services.watch("db"):
                    if len(instances) >= MEMBERS - 3:  # one may be restarting
                        break
            pick = services.pick if kind == "pick" else pick
        config = uvicorn.Config(
            application(pick), http="httptools", lifespan="off", log_level="error"
        )
        server, listener = uvicorn.Server(config), socket.create_server(("127.0.0.1", 0))
        asyncio.get_running_loop().add_reader(0, setattr, server, "should_exit", True)
        print(listener.getsockname()[1], flush=True)
        await server.serve([listener])


async def keep_pool(restarting: bool) -> None:
    """The other members, each with an instance of the service `db`. It prints the seed, and ends
    with its standard input."""
    # The client shares this core, and would count our work as the latency of the web service.
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    seeds: list[str] = []
    members = [AsyncExitStack() for _ in range(MEMBERS - 2)]

    async def restart(number: int) -> None:
        await members[number].aclose()
        new = member(f"db-{number}", seeds, with_app=0 < number <= APP_MEMBERS)
        node, services = await members[number].enter_async_context(new)
        await services.register("db", port=5432)
        seeds[:] = seeds or [str(node.address)]

    for number in range(len(members)):
        await restart(number)
    print(seeds[0], flush=True)
    ended = asyncio.create_task(asyncio.to_thread(sys.stdin.read))
    count, begun = 0, time.monotonic()
    numbers = itertools.cycle(range(1, APP_MEMBERS + 1))
    while restarting and not ended.done():
        await asyncio.gather(restart(next(numbers)), asyncio.sleep(RESTART_SECONDS))
        count += 1
    await ended
    print(f"  {count} restarts in {time.monotonic() - begun:.0f} s", file=sys.stderr)
    await asyncio.gather(*(each.aclose() for each in members))


@contextmanager
def child(*options: str) -> Iterator[tuple[int, str]]:
    """Runs this file in another role. Gives its process id and the line that it prints."""
    command = sys.executable, "-m", "bench.reports.web_times", *options
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as it:
        assert it.stdout
        line = it.stdout.readline().strip()
        if not line:
            raise RuntimeError(f"{options} did not start")
        try:
            yield it.pid, line
            it.communicate(timeout=PATIENCE)
        finally:
            it.kill()
    if it.returncode:
        raise RuntimeError(f"{options} has failed")


def load(port: int) -> list[float]:
    """Keeps a request open on each connection for one turn. Returns the seconds that each took."""
    times: list[float] = []
    with ExitStack() as stack:
        began = {
            stack.enter_context(socket.create_connection(("127.0.0.1", port))): 0.0
            for _ in range(CONNECTIONS)
        }
        for connection in began:
            # A timeout of Python's own would cost a system call more for each answer.
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, pack("ll", PATIENCE, 0))
        end = time.perf_counter() + TURN_SECONDS
        for connection in itertools.cycle(began):
            if began[connection]:
                receive(connection)
                times.append(time.perf_counter() - began[connection])
            began[connection] = time.perf_counter()
            if began[connection] > end:
                break
            connection.sendall(REQUEST)
    return times


def receive(connection: socket.socket) -> None:
    answer = b""
    while not answer.endswith(b"\r\n\r\nok") and (more := connection.recv(1000)):
        answer += more
    if not answer.startswith(b"HTTP/1.1 200"):
        raise RuntimeError(f"the web service answers {answer!r}")


def compare(seed: str, rounds: int) -> tuple[float, float]:
    """Prints a line for each kind. Returns the requests and the p99 of the worker with an app, each
    as a share of those without a node."""
    times: dict[str, list[float]] = {kind: [] for kind in KINDS}
    busy = dict.fromkeys(KINDS, 0.0)
    order = [*itertools.chain(*itertools.permutations(KINDS))]
    shares: dict[str, list[float]] = {kind: [] for kind in KINDS}
    for _ in range(rounds):  # new processes, since their layouts in memory differ in speed
        answered = dict.fromkeys(KINDS, 0)
        with ExitStack() as stack:
            workers = {kind: stack.enter_context(child("--serve", kind, seed)) for kind in KINDS}
            time.sleep(2)  # the news of their joins ends meanwhile
            for kind in order:
                pid, port = workers[kind]
                lab.pin(pid, {lab.NODE_CORE})
                before = lab.cpu_ns(pid)
                times[kind] += (turn := load(int(port)))
                answered[kind] += len(turn)
                busy[kind] += (lab.cpu_ns(pid) - before) / 1e9
                lab.pin(pid, {lab.LOAD_CORE})  # or its node would slow down the next worker
        for kind, count in answered.items():
            shares[kind].append(count / mean((answered["plain"], answered["control"])))
    seconds = rounds * order.count("plain") * TURN_SECONDS
    rate = {kind: len(its) / seconds for kind, its in times.items()}
    p99 = {kind: quantiles(its, n=100)[-1] * 1e6 for kind, its in times.items()}
    usual_p99 = mean((p99["plain"], p99["control"]))
    for kind, title in KINDS.items():
        its = shares[kind]
        print(
            f"  {title:24}{rate[kind]:7,.0f} a second ({mean(its):6.1%}; rounds from "
            f"{min(its):.1%} to {max(its):.1%}), p99 {p99[kind]:,.0f} us "
            f"({p99[kind] / usual_p99:.0%}), worker {busy[kind] / seconds:.0%} busy"
        )
    return mean(shares["app"]), p99["app"] / usual_p99


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=16, help="each takes half a minute")
    parser.add_argument("--serve", nargs=2, help=argparse.SUPPRESS)
    parser.add_argument("--pool", help=argparse.SUPPRESS)
    given = parser.parse_args()
    logging.getLogger("gossip").setLevel(logging.ERROR)
    if given.serve:
        uvloop.run(serve(*given.serve))
    elif given.pool:
        uvloop.run(keep_pool(given.pool == "restarting"))
    else:
        os.sched_setaffinity(0, {lab.LOAD_CORE})
        for state in "at rest", "restarting":
            print(f"The pool is {state}:", flush=True)
            with child("--pool", state) as (_, seed):
                compare(seed, given.rounds)


if __name__ == "__main__":
    main()
