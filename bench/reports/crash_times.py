"""The time from `kill -9` of a member until each other member has its `MemberFailed`.

    python -m bench.reports.crash_times --write

Each member is a process with a plain `Node`, as in README's first program. All share one monotonic
clock. A new process replaces each killed one.
"""

from __future__ import annotations

import argparse
import asyncio
import logging
import subprocess
import sys
import time
from contextlib import ExitStack
from random import uniform
from statistics import median

import gossip
from bench.support import children, manual

SIZES = 3, 10
PATIENCE_SECONDS = 60


async def run_member(name: str, size: str, *seeds: str) -> None:
    """Prints its address, each time that the pool is complete, and the time of each failure."""
    async with gossip.Node(name, bind="127.0.0.1:0", seeds=seeds) as node:
        asyncio.get_running_loop().add_reader(0, sys.exit)  # the parent has ended
        print(node.address, flush=True)
        events = node.events(gossip.MemberJoined, gossip.MemberFailed)
        while True:
            event = await asyncio.wait_for(anext(events), PATIENCE_SECONDS)
            if isinstance(event, gossip.MemberFailed):
                print("failed", event.member.name, time.monotonic(), flush=True)
            elif len(node.alive()) == int(size):
                print("complete", flush=True)


class Member:
    def __init__(self, stack: ExitStack, name: str, size: int, others: list[Member]) -> None:
        seeds = [each.address for each in others[-1:]]
        command = sys.executable, "-P", "-m", __spec__.name, "--member", name, str(size), *seeds
        pipe = subprocess.PIPE
        self.process = stack.enter_context(
            subprocess.Popen(command, stdin=pipe, stdout=pipe, text=True)
        )
        stack.callback(self.process.kill)
        self.name, self.address = name, self.wait_for("")

    def wait_for(self, prefix: str) -> str:
        """Returns the rest of the next line that begins with `prefix`."""
        assert self.process.stdout
        for line in self.process.stdout:
            if line.startswith(prefix):
                return line.removeprefix(prefix).strip()
        raise RuntimeError(f"{self.process.args} has ended")


def measure(size: int, kills: int) -> list[float]:
    """For each kill, the ms until the last member knows."""
    times: list[float] = []
    members: list[Member] = []
    with ExitStack() as stack:
        for number in range(size - 1 + kills):
            members.append(Member(stack, f"web-{number}", size, members))
            if len(members) < size:
                continue
            for member in members:
                member.wait_for("complete")
            time.sleep(uniform(1, 2))  # the join's gossip ends, and the timers' phases are random
            victim, began = members.pop(0), time.monotonic()
            victim.process.kill()
            last = max(float(each.wait_for(f"failed {victim.name} ")) for each in members)
            times.append((last - began) * 1000)
    return times


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--kills", type=int, default=15, help="each takes two seconds")
    parser.add_argument("--write", action="store_true", help="put the table into the manual")
    parser.add_argument("--member", nargs="+", help=argparse.SUPPRESS)
    given = parser.parse_args()
    children.set_import_path()
    logging.getLogger("gossip").setLevel(logging.ERROR)
    if given.member:
        asyncio.run(run_member(*given.member))
        return
    rows = []
    for size in SIZES:
        times = measure(size, given.kills)
        rows.append((str(size), *(f"{each(times):,.0f} ms" for each in (median, min, max))))
    text = manual.table(("members", f"median of {given.kills}", "shortest", "longest"), rows)
    print(text)
    if given.write:
        manual.write("performance.md", "crash", text)


if __name__ == "__main__":
    main()
