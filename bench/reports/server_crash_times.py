"""The time from `kill -9` of all workers of a machine until every survivor has each `MemberFailed`.

    python -m bench.reports.server_crash_times --write

Each machine is a network namespace with the kernel's default settings, so this needs root.
"""

from __future__ import annotations

import argparse
import asyncio
import os
from pathlib import Path
from statistics import median

import gossip
from bench.support import manual
from tests.interop.lab.servers import kill, servers, workers_of

MACHINES = 2, 4
WORKERS = 4


async def measure(machines: int) -> float:
    layout = " ".join(["n" * WORKERS] * machines)
    async with servers(layout) as (*others, killed):
        return await kill(killed.workers, workers_of(others))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kills", type=int, default=5, help="each starts a new pool")
    parser.add_argument("--write", action="store_true", help="put the table into the manual")
    given = parser.parse_args()
    os.environ["PYTHONPATH"] = str(Path(gossip.__file__).parents[1])
    rows = []
    for machines in MACHINES:
        times = [asyncio.run(measure(machines)) for _ in range(given.kills)]
        rows.append((str(machines), *(f"{each(times):.2f} s" for each in (median, min, max))))
    text = manual.table(("machines", f"median of {given.kills}", "shortest", "longest"), rows)
    print(text)
    if given.write:
        manual.write("performance.md", "server", text)


if __name__ == "__main__":
    main()
