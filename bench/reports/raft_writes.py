"""Writes a second in a Raft group on loopback, with today's engine and the last release's.

    sh tests/interop/peers/released.sh && sh tests/interop/peers/engine.sh
    python -m bench.reports.raft_writes --write

Both groups run at once, and take turns. This takes about two minutes, and fails if the checkout is
more than 10 % slower.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
from statistics import median

from bench.support import manual
from tests.interop.engine.pool import engine_site, pool
from tests.interop.lab.releases import LAST
from tests.recorded.recordings import VERSIONS

WRITERS = 1, 16, 256
GROUPS = 3  # two groups of one release differ, too
ROUNDS = 6
SECONDS = 0.8
RATIO_MIN = 0.9


async def measure() -> dict[int, list[tuple[float, float]]]:
    """Returns pairs of the old and the new rate, by the number of writers."""
    pairs: dict[int, list[tuple[float, float]]] = {writers: [] for writers in WRITERS}
    for _ in range(GROUPS):
        async with pool(3, site=engine_site(LAST)) as old, pool(3) as new:
            for group in old, new:
                await (await group.led()).call("set", key="ready")
            for writers in WRITERS:
                for order in [(old, new), (new, old)] * (ROUNDS // 2):
                    rates = {}
                    for group in order:
                        leader = await group.led()
                        rates[group] = await leader.call("load", value=writers, seconds=SECONDS)
                    pairs[writers].append((rates[old], rates[new]))
    return pairs


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--write", action="store_true", help="put the table into the manual")
    given = parser.parse_args()
    rows = []
    ratios = []
    for writers, pairs in asyncio.run(measure()).items():
        ratios.append(median(new / old for old, new in pairs))
        rows.append((str(writers), f"{median(new for _, new in pairs):,.0f}", f"{ratios[-1]:.2f}"))
    head = "writers", f"writes a second, median of {GROUPS * ROUNDS}", f"ratio to {VERSIONS[-1]}"
    print(manual.table(head, rows))
    if given.write:  # the manual describes one release, so it has no ratio
        text = manual.table(head[:-1], (row[:-1] for row in rows))
        manual.write("internals/raft.md", "writes", text)
    if min(ratios) < RATIO_MIN:
        sys.exit(f"a ratio is below {RATIO_MIN}")


if __name__ == "__main__":
    main()
