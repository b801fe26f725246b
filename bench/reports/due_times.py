"""Timers of `function(due=...)` beside APScheduler's `AsyncIOScheduler`, on asyncio's own loop.

    python -m bench.reports.due_times [WAITING ...]

Each figure is taken beside entries or jobs that are due tomorrow; by default 100,000. Each side
runs in a new process, and its function is async, and only deletes its entry.

* bytes: the growth of the process for each waiting entry, with its key.
* lateness: the 99th percentile of 1,000 timers that follow each other at random within 3 s.
* burst: from the time of 10,000 timers until the last has run, and is deleted in the store. For
  PostgreSQL, which runs without fsync, APScheduler has its `SQLAlchemyJobStore`.

With a store, our worker keeps each entry in memory, and APScheduler keeps none.
"""

from __future__ import annotations

import asyncio
import gc
import json
import pickle
import random
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from datetime import UTC, datetime
from pathlib import Path
from statistics import quantiles
from typing import Any, NamedTuple

import gossip
from bench.support import children

WAITING, BURST, SAMPLES, DAY = 100_000, 10_000, 1000, 86400.0
SECONDS_MAX = 900

ended: dict[str, float] = {}
"""When the function ran for each key."""


class Timers(NamedTuple):
    """`add` takes a time for each key. `is_idle` says that no call or deletion is unfinished."""

    add: Callable[[dict[str, float]], Awaitable[None]]
    is_idle: Callable[[], bool]


@asynccontextmanager
async def ours(store: str) -> AsyncIterator[Timers]:
    app = gossip.App("bench")
    holds = gossip.Entries[str, float]()

    @app.function(serial=True, timeout=SECONDS_MAX, handover=holds)
    async def hold(seat: str, until: float) -> None:
        holds[seat] = until

    @app.function(serial=True, due=lambda until: until, handover=holds)
    async def release(seat: str) -> None:
        del holds[seat]
        ended[seat] = time.time()

    async def add(times: dict[str, float]) -> None:
        items = iter(times.items())

        async def client() -> None:
            for seat, until in items:
                await hold.at_owner(seat, until)

        await asyncio.gather(*(client() for _ in range(100)))

    def is_idle() -> bool:
        return bool(
            node.stats().apps["bench"]["function"]["release"]["due_entries"] == len(holds.local)
        )

    async with gossip.Node(bind="127.0.0.1:0", store=store) as node, app.run(node):
        yield Timers(add, is_idle)
        await node.close()  # it would wait for a successor


async def end_hold(seat: str) -> None:
    ended[seat] = time.time()


@asynccontextmanager
async def apscheduler(store: str) -> AsyncIterator[Timers]:
    from apscheduler.jobstores.sqlalchemy import SQLAlchemyJobStore
    from apscheduler.schedulers.asyncio import AsyncIOScheduler

    scheduler = AsyncIOScheduler(timezone=UTC, job_defaults={"misfire_grace_time": None})
    if store:
        scheduler.add_jobstore(rows := SQLAlchemyJobStore(store.replace("://", "+psycopg://", 1)))
        scheduler.add_jobstore("memory", "scratch")

    def add_job(seat: str, until: float, jobstore: str = "default") -> Any:
        date = datetime.fromtimestamp(until, UTC)
        return scheduler.add_job(
            end_hold, "date", [seat], id=seat, run_date=date, jobstore=jobstore
        )

    def row(seat: str, until: float) -> dict[str, object]:
        (job := add_job(seat, until, "scratch")).remove()
        return {"id": seat, "next_run_time": until, "job_state": pickle.dumps(job.__getstate__())}

    async def add(times: dict[str, float]) -> None:
        scheduler.pause()  # or each new job would wake it
        if store:  # `add_job` would commit each row
            with rows.engine.begin() as connection:
                connection.execute(rows.jobs_t.insert(), [row(*each) for each in times.items()])
                connection.exec_driver_sql("ANALYZE")
        else:
            for seat, until in times.items():
                add_job(seat, until)
        scheduler.resume()

    scheduler.start()
    yield Timers(add, lambda: True)  # it deletes a job before the job runs


def resident_bytes() -> int:
    gc.collect()
    return int(Path("/proc/self/statm").read_text().split()[1]) * 4096


class Outcome(NamedTuple):
    """How late each timer was; and the seconds and the processor time until all work was done."""

    lateness: list[float]
    seconds: float
    processor: float


async def run(timers: Timers, offsets: list[float], lead: float) -> Outcome:
    """The timers are due at these offsets, after `lead` seconds in which they are added."""
    ended.clear()
    begin = time.time() + lead
    await timers.add(times := {f"hold {n}": begin + each for n, each in enumerate(offsets)})
    if (spare := begin - time.time()) < 0.1:  # the machine is slow
        while len(ended) < len(times) or not timers.is_idle():
            await asyncio.sleep(0.1)
        return await run(timers, offsets, 2 * (lead - spare))
    await asyncio.sleep(spare - 0.05)
    processor = time.process_time()
    await asyncio.sleep(max(offsets))
    while len(ended) < len(times) or not timers.is_idle():
        await asyncio.sleep(0.002)
    seconds, processor = time.time() - begin, time.process_time() - processor
    return Outcome([ended[key] - at for key, at in times.items()], seconds, processor)


async def measure_side(side: str, waiting: int, store: str) -> dict[str, float]:
    async with (ours if side == "ours" else apscheduler)(store) as timers:
        await run(timers, [0.0] * 100, 0.5)  # warms up
        before = resident_bytes()
        for start in range(0, waiting, 1000):
            await timers.add({f"seat {n}": time.time() + DAY for n in range(start, start + 1000)})
        figures = {"bytes": (resident_bytes() - before) / waiting}
        if not store:
            rng = random.Random(1)
            spread = await run(timers, [rng.uniform(0, 3) for _ in range(SAMPLES)], 1)
            figures["lateness"] = quantiles(spread.lateness, n=100)[-1]
        burst = await run(timers, [0.0] * BURST, 10 if store else 3)
        return figures | {"burst": burst.seconds, "burst_processor": burst.processor}


def measure(waiting: int = WAITING, store: str = "") -> list[dict[str, float]]:
    """The figures of our side, and those of APScheduler."""
    command = sys.executable, "-P", "-m", __spec__.name, "side"
    return [
        json.loads(subprocess.check_output([*command, side, str(waiting), store]))
        for side in ("ours", "apscheduler")
    ]


def main() -> None:
    from tests.support.postgres import Postgres

    children.set_import_path()
    for waiting in map(int, sys.argv[1:] or [WAITING]):
        with Postgres() as server:
            stored = measure(waiting, server.url_of(server.new_database()))
        print(f"beside {waiting:,}: ours, APScheduler")
        for title, sides in ("in memory", measure(waiting)), ("in PostgreSQL", stored):
            for name in sides[0]:
                print(f"  {name} {title}: {sides[0][name]:.4g}, {sides[1][name]:.4g}", flush=True)


if __name__ == "__main__":
    if sys.argv[1:2] == ["side"]:
        print(json.dumps(asyncio.run(measure_side(sys.argv[2], int(sys.argv[3]), sys.argv[4]))))
    else:
        main()
