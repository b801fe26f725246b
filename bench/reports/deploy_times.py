"""What a deploy does to the requests of an app with entries and calls.

    python -m bench.reports.deploy_times --write    # needs pip install uvicorn uvloop httptools

Four uvicorn workers share a socket. Each request adds to the count of a random page, at the page's
owner. A deploy starts a new worker and then stops an old one, four times. Workers without a node go
through the same, because a process that starts takes a core from the others in any case.

The client sends 250 requests a second, whether or not earlier ones have returned, each on a new
connection. It repeats a request once if the connection is closed without a response. The command
fails if a view is lost.

Each worker runs `gc.collect()` before it joins. Otherwise Python's first full collection may fall
into the deploy, and double its p99. The two kinds of workers run one after the other, so the ratio
of their times varies between runs.
"""

from __future__ import annotations

import argparse
import asyncio
import itertools
import logging
import random
import socket
import sys
import time
from collections import Counter
from collections.abc import Awaitable, Sequence
from contextlib import AsyncExitStack
from statistics import median, quantiles

import uvloop

import gossip
from bench.peers import views_worker
from bench.support import children, manual

WORKERS, IN_FLIGHT, REST_SECONDS, PATIENCE_SECONDS = 4, 64, 4, 600
ENTRIES, RATE = 100_000, 250
HEAD = "workers", "when", "median, ms", "p99, ms", "longest, ms", "failed requests"

Times = list[float | None]
"""The ms of each request, or None if it has failed."""


class Service:
    """The workers, and the client that loads them."""

    def __init__(self, listener: socket.socket, seeds: list[str], pages: list[str]) -> None:
        self._listener, self._seeds, self._pages = listener, seeds, pages
        self._workers: list[asyncio.subprocess.Process] = []
        self.views: Counter[str] = Counter()

    async def start_worker(self) -> None:
        descriptor, pipe = self._listener.fileno(), asyncio.subprocess.PIPE
        command = sys.executable, "-P", "-m", views_worker.__name__, str(descriptor), *self._seeds
        worker = await asyncio.create_subprocess_exec(
            *command, stdin=pipe, stdout=pipe, pass_fds=[descriptor]
        )
        self._workers.append(worker)
        assert worker.stdout
        if not await worker.stdout.readline():
            raise RuntimeError("a worker did not start")

    async def stop_worker(self) -> None:
        worker = self._workers.pop(0)
        await worker.communicate(b"\n")
        if worker.returncode:
            raise RuntimeError("a worker has failed")

    async def kill_workers(self) -> None:
        for worker in self._workers:
            worker.kill()
            await worker.wait()

    async def deploy(self) -> None:
        for _ in range(WORKERS):
            await self.start_worker()
            await self.stop_worker()

    async def request(self, due: float) -> float | None:
        """The time counts from when the request was due, so a late client hides no delay."""
        page = random.choice(self._pages)
        # A uvicorn that stops closes the connections on which it has not read a request yet.
        response = await self._post(page) or await self._post(page)
        if not response.startswith(b"HTTP/1.1 200"):
            return None
        self.views[page] += 1
        return (time.monotonic() - due) * 1000

    async def _post(self, page: str) -> bytes:
        reader, writer = await asyncio.open_connection(*self._listener.getsockname())
        writer.write(f"POST {page} HTTP/1.0\r\n\r\n".encode())
        try:
            return await reader.read()
        except ConnectionError:
            return b""
        finally:
            writer.close()

    async def load_during(self, work: Awaitable[None], rate: int) -> Times:
        """Sends `rate` requests a second, whether or not the earlier ones have returned."""
        task, requests = asyncio.ensure_future(work), []
        async with asyncio.timeout(PATIENCE_SECONDS):
            for due in itertools.count(time.monotonic(), 1 / rate):
                await asyncio.sleep(due - time.monotonic())
                if task.done():
                    break
                # A timer of uvloop may fire early.
                requests.append(asyncio.create_task(self.request(min(due, time.monotonic()))))
            await task
            return await asyncio.gather(*requests)


async def view_all(pages: Sequence[str]) -> dict[str, int]:
    """Calls the function for each page, without HTTP. Returns the counts."""
    counts, waiting = {}, iter(pages)

    async def caller() -> None:
        for page in waiting:
            counts[page] = await views_worker.count.at_owner(page)

    await asyncio.gather(*(caller() for _ in range(IN_FLIGHT)))
    return counts


async def measure(
    deploys: int, entries: int = ENTRIES, rate: int = RATE, *, with_app: bool
) -> dict[str, list[Times]]:
    pages = [f"/views/{number}" for number in range(entries)]
    runs: dict[str, list[Times]] = {"at rest": [], "in a deploy": []}
    async with AsyncExitStack() as stack:
        listener = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=4096))
        node = gossip.Node(bind="127.0.0.1:0", key=views_worker.KEY)
        await stack.enter_async_context(node)
        service = Service(listener, [str(node.address)] if with_app else [], pages)
        stack.push_async_callback(service.kill_workers)
        for _ in range(WORKERS):
            await service.start_worker()
        if with_app:
            await stack.enter_async_context(views_worker.site.run(node, serve=False))
            await view_all(pages)
        for _ in range(deploys):
            await asyncio.sleep(1)
            runs["at rest"].append(await service.load_during(asyncio.sleep(REST_SECONDS), rate))
            runs["in a deploy"].append(await service.load_during(service.deploy(), rate))
        if with_app:
            counts = await view_all(pages)
            if lost := sum(counts[page] < 2 + service.views[page] for page in pages):
                raise SystemExit(f"{lost} pages have lost views")
    return runs


def p99(times: list[float]) -> float:
    return quantiles(times, n=100, method="inclusive")[-1]


def cells(runs: list[Times]) -> list[str]:
    """For each figure the median of the runs, and their range."""
    answered = [[ms for ms in run if ms is not None] for run in runs]
    columns = ([figure(run) for run in answered] for figure in (median, p99, max))
    failed = sum(run.count(None) for run in runs)
    ranges = (f"{median(its):,.1f} ({min(its):,.1f} to {max(its):,.1f})" for its in columns)
    return [*ranges, f"{failed} of {sum(map(len, runs)):,}"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--deploys", type=int, default=5, help="each takes about 20 s")
    parser.add_argument("--entries", type=int, default=ENTRIES)
    parser.add_argument("--rate", type=int, default=RATE, help="requests a second")
    parser.add_argument("--write", action="store_true", help="put the table into the manual")
    given = parser.parse_args()
    children.set_import_path()
    logging.getLogger("gossip").setLevel(logging.ERROR)
    kinds = {"without a node": False, f"with an app and {given.entries:,} entries": True}
    rows = [
        (kind, when, *cells(runs))
        for kind, with_app in kinds.items()
        for when, runs in uvloop.run(
            measure(given.deploys, given.entries, given.rate, with_app=with_app)
        ).items()
    ]
    print(text := manual.table(HEAD, rows))
    if given.write:
        manual.write("performance.md", "deploy", text)


if __name__ == "__main__":
    main()
