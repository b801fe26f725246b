"""Times of `app.task` among processes on loopback, on uvloop.

    python -m bench.reports.task_times

All processes share one monotonic clock, so each prints when its tasks start and end.

Six workers run 300 tasks. Three of the workers are replaced, and then one is killed. Last, 10,000
tasks move to another worker and back, with the garbage collector off.
"""

from __future__ import annotations

import asyncio
import gc
import statistics
import sys
import time
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager

import uvloop

import gossip

WORKERS, KEYS, MANY_KEYS = 6, 300, 10_000
SECONDS_MAX = 120


def fleet(
    form: str, on_event: Callable[[str, int], object]
) -> tuple[gossip.App, gossip.Function[[], None]]:
    """The forms are `few`, `list` and `dict`. The function fills the dict, unchecked."""
    app = gossip.App("bench")
    entries = gossip.Entries[int, int]()

    @app.function(handover=entries)
    async def fill() -> None:
        entries.local.update(dict.fromkeys(range(MANY_KEYS), 0))

    @app.task(keys={"few": range(KEYS), "list": range(MANY_KEYS), "dict": entries}[form])
    async def poll(key: int) -> None:
        on_event("start", key)
        try:
            await asyncio.Event().wait()
        finally:
            on_event("end", key)

    return app, fill


async def work(name: str, seed: str, form: str) -> None:
    """Runs the app from the first line of its input until the end of that."""

    def report(event: str, key: int) -> None:
        if form == "few":
            print(event, key, time.monotonic(), flush=True)

    app, _ = fleet(form, report)
    async with gossip.Node(name, bind="127.0.0.1:0", seeds=[seed]) as node:
        print(flush=True)
        await asyncio.to_thread(sys.stdin.readline)
        async with app.run(node):
            await asyncio.to_thread(sys.stdin.read)


class Worker:
    """A process, and the keys whose tasks it runs."""

    def __init__(self, process: asyncio.subprocess.Process, pool: Pool) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        self.process, self.input, self._pool = process, process.stdin, pool
        self.keys: set[bytes] = set()
        self.reader = asyncio.create_task(self._read(process.stdout))

    async def _read(self, lines: asyncio.StreamReader) -> None:
        async for line in lines:
            event, key, moment = line.split()
            (self.keys.add if event == b"start" else self.keys.remove)(key)
            self._pool.events.append((float(moment), event, key))
        self.keys.clear()

    async def stop(self) -> None:
        self.input.close()
        await self.reader
        await self.process.wait()


class Pool:
    """`node` is the seed of the workers."""

    def __init__(self, stack: AsyncExitStack, node: gossip.Node, form: str) -> None:
        self._stack, self.node, self._form = stack, node, form
        self.workers: list[Worker] = []
        self.events: list[tuple[float, bytes, bytes]] = []

    async def load(self, name: str) -> Worker:
        """Starts a worker, but not its app."""
        arguments, pipe = (name, str(self.node.address), self._form), asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            sys.executable, __file__, *arguments, stdin=pipe, stdout=pipe
        )
        assert process.stdout is not None
        await process.stdout.readline()
        self.workers.append(worker := Worker(process, self))
        self._stack.push_async_callback(worker.stop)
        return worker

    async def add(self, worker: Worker) -> None:
        worker.input.write(b"\n")
        await self.settled(lambda: bool(worker.keys))

    async def settled(self, condition: Callable[[], bool] = lambda: True) -> None:
        async with asyncio.timeout(SECONDS_MAX):
            while not condition() or sum(len(each.keys) for each in self.workers) != KEYS:
                await asyncio.sleep(0.05)

    def gaps(self) -> list[float]:
        ended, gaps = {}, []
        for moment, event, key in sorted(self.events):
            if event == b"end":
                ended[key] = moment
            elif key in ended:
                gaps.append(moment - ended.pop(key))
        return gaps


@asynccontextmanager
async def pool_of(form: str) -> AsyncIterator[Pool]:
    async with AsyncExitStack() as stack:
        node = await stack.enter_async_context(gossip.Node("seed", bind="127.0.0.1:0"))
        yield Pool(stack, node, form)


async def gap_and_crash() -> tuple[float, float]:
    """Returns the 99th percentile of the gaps while three of six workers are replaced, and the
    seconds from `kill -9` of a worker until all its tasks run elsewhere."""
    async with pool_of("few") as pool:
        loaded = await asyncio.gather(*(pool.load(f"w{n}") for n in range(WORKERS + 3)))
        for worker in loaded[:WORKERS]:
            await pool.add(worker)
        pool.events.clear()
        for old, new in zip(loaded, loaded[WORKERS:], strict=False):
            await pool.add(new)
            await old.stop()
            await pool.settled()
        gap = statistics.quantiles(pool.gaps(), n=100)[-1]
        killed_at = time.monotonic()
        loaded[-1].process.kill()
        await loaded[-1].reader
        await pool.settled()
        return gap, max(pool.events)[0] - killed_at


async def longest_turn(form: str) -> float:
    """The longest turn of the loop of a worker with 10,000 tasks, in processor time, while another
    worker starts and stops, and while it stops itself. The garbage collector is off."""
    longest, running = 0.0, 0

    def count(event: str, key: int) -> None:
        nonlocal running
        running += 1 if event == "start" else -1

    async def until(condition: Callable[[], bool]) -> None:
        nonlocal longest
        async with asyncio.timeout(SECONDS_MAX):
            while not condition():
                before = time.thread_time()
                await asyncio.sleep(0)
                longest = max(longest, time.thread_time() - before)

    async with pool_of(form) as pool, AsyncExitStack() as stack:
        first, second = await asyncio.gather(pool.load("first"), pool.load("second"))
        gc.disable()
        stack.callback(gc.enable)
        app, fill = fleet(form, count)
        await (run := app.run(pool.node)).__aenter__()
        if form == "dict":
            await fill.at(pool.node.name)
        await until(lambda: running == MANY_KEYS)
        first.input.write(b"\n")
        await until(lambda: running < 0.55 * MANY_KEYS)
        first.input.close()
        await until(lambda: running == MANY_KEYS)
        second.input.write(b"\n")
        await until(lambda: running < MANY_KEYS)
        await until(asyncio.create_task(run.__aexit__(None, None, None)).done)
    return longest


async def measure() -> None:
    gap, crash = await gap_and_crash()
    print(f"gap in a move, p99: {gap * 1000:.0f} ms; after kill -9: {crash * 1000:.0f} ms")
    for form in "list", "dict":
        print(f"longest turn with the keys of a {form}: {await longest_turn(form) * 1000:.1f} ms")


if __name__ == "__main__":
    uvloop.run(work(*sys.argv[1:]) if sys.argv[1:] else measure())
