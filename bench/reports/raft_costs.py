"""What a fleet of 30 costs the engine of its Raft leader, today and with the last release.

    sh tests/interop/peers/released.sh && sh tests/interop/peers/engine.sh
    python -m bench.reports.raft_costs --write

Both fleets run at once, and are measured in turns.
"""

from __future__ import annotations

import argparse
import asyncio
import time
from pathlib import Path
from statistics import median

from bench.support import manual
from tests.interop.engine.pool import Member, Pool, pool
from tests.interop.lab.releases import LAST
from tests.recorded.recordings import VERSIONS

MEMBERS, ROUNDS, REQUESTS, IDLE_SECONDS = 30, 5, 300, 6.0
ROWS = (
    "CPU at rest, ms a second",
    "CPU for a write, ms",
    "a write, ms",
    "CPU for a read, ms",
    "a read, ms",
)


def cpu_ms(process: int) -> float:
    threads = Path(f"/proc/{process}/task").glob("*/schedstat")
    return sum(int(each.read_text().split()[0]) for each in threads) / 1e6


async def leader_of_full(fleet: Pool, release: str | None) -> Member:
    await fleet.led()
    for number in range(4, MEMBERS + 1):
        await (await fleet.start(number, release=release)).call("set", key="a")
    return await fleet.led()


async def measure(leader: Member) -> list[float]:
    engine = await leader.engine()
    before = cpu_ms(engine)
    await asyncio.sleep(IDLE_SECONDS)
    figures = [(cpu_ms(engine) - before) / IDLE_SECONDS]
    for request in "set", "get":
        before, times = cpu_ms(engine), []
        for _ in range(REQUESTS):
            began = time.perf_counter()
            await leader.call(request, key="a")
            times.append(time.perf_counter() - began)
        figures += [(cpu_ms(engine) - before) / REQUESTS, median(times) * 1000]
    return figures


async def compare() -> list[tuple[str, str, str]]:
    async with pool(3, release=LAST) as old, pool(3) as new:
        leaders = await leader_of_full(old, LAST), await leader_of_full(new, None)
        rounds = [[await measure(each) for each in leaders] for _ in range(ROUNDS)]
    rows = []
    for row, name in enumerate(ROWS):
        then, now = (median(each[side][row] for each in rounds) for side in (0, 1))
        rows.append((name, f"{now:.2f}", f"{now / then:.2f}"))
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="put the table into the manual")
    given = parser.parse_args()
    head = "at the leader", f"median of {ROUNDS}", f"ratio to {VERSIONS[-1]}"
    rows = asyncio.run(compare())
    print(manual.table(head, rows))
    if given.write:  # the manual describes one release, so it has no ratio
        text = manual.table(head[:-1], (row[:-1] for row in rows))
        manual.write("internals/raft.md", "costs", text)


if __name__ == "__main__":
    main()
