"""Runs the random tests with new seeds for a number of minutes: `ci/run soak MINUTES`.

Each row of `TESTS` gets a share of the time by its weight. A batch of seeds that fails is kept, and
each later run begins with it, so that new seeds cannot hide the failure.
"""

from __future__ import annotations

import argparse
import random
import subprocess
import sys
import time
from collections import Counter
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

FAILURES = Path("build/ci/soak-failures.txt")
BATCH_SECONDS = 60  # with less, the start of pytest would take much of the time
PYTEST = "GOSSIP_FIRST_SEED={first} GOSSIP_TEST_SEEDS={seeds} pytest -q -o faulthandler_timeout=300"
GO_TEST = "go test -C engine -timeout 0 -run ^TestSimulation"


class Row(NamedTuple):
    name: str
    weight: int
    command: str
    least: int = 2  # seeds of a batch; every second seed of a story plays a large app


def stories(name: str, weight: int, keywords: str = "not planted") -> Row:
    return Row(name, weight, f"{PYTEST} -n 2 --dist load tests/app/test_{name}.py -k '{keywords}'")


TESTS = [
    stories("sick_members", 4),
    stories("owners_in_rare_orders", 2),
    stories("late_declarations", 2),
    stories("promises", 1),
    stories("entry_promises", 1),
    stories("copy_promises", 1),
    stories("schema_promises", 1),
    stories("due_promises", 1),
    stories("task_promises", 2, "never_runs_twice or lose_no_entry"),
    stories("job_promises", 2),
    stories("cache_promises", 1),
    stories("presence_promises", 1),
    stories("limit_promises", 2),
    stories("limit_store", 1, "never_admits"),
    stories("store_promises", 2),
    stories("store_scans", 1, "overlapping"),
    Row("reloads", 1, f"{PYTEST} -n 2 --dist load tests/agent/test_reload_equals_start.py"),
    Row("swarm", 3, "python -P -m gossip.sim swarm --first {first} --seeds {seeds} --jobs 2", 20),
    Row("raft_sim", 6, f"{GO_TEST} -sim.first {{first}} -sim.seeds {{seeds}}", 32),
    Row("raft_random", 6, f"{PYTEST} tests/interop/test_raft_random.py", 1),
]


def passes(command: str) -> bool:
    """Shows the output only if the command fails."""
    print(command, flush=True)
    done = subprocess.run(command, shell=True, capture_output=True, text=True)
    if done.returncode != 0:
        print(f"{done.stdout}{done.stderr}\nFAILED {command}", flush=True)
    return done.returncode == 0


def soak(
    rows: Sequence[Row],
    seconds: float,
    failures: Path,
    run: Callable[[str], bool] = passes,
    clock: Callable[[], float] = time.monotonic,
) -> bool:
    """Returns whether all passed. No batch begins after the time, and none is cut short."""
    deadline = clock() + seconds
    failures.touch()
    failed = [command for command in failures.read_text().splitlines() if not run(command)]
    failures.write_text("\n".join(failed))
    passing, played, spent = [*rows], Counter[Row](), dict.fromkeys(rows, 0.0)
    while passing and (began := clock()) < deadline:
        row = min(passing, key=lambda each: spent[each] / each.weight)
        rate = played[row] and played[row] / spent[row]
        seeds = max(row.least, int(rate * min(BATCH_SECONDS, deadline - began)))
        command = row.command.format(first=random.randrange(10**6, 10**9), seeds=seeds)
        if not run(command):
            passing.remove(row)
            failed.append(command)
            failures.write_text("\n".join(failed))
        played[row] += seeds
        spent[row] += clock() - began
    for row in rows:
        print(f"{row.name:22} {played[row]:7,} seeds in {spent[row]:.0f} s")
    outcome = f"the failed batches are in {failures}" if failed else "all passed"
    print(f"{played.total():,} new seeds in {len(played)} of {len(rows)} tests; {outcome}")
    return not failed


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("minutes", type=int)
    FAILURES.parent.mkdir(parents=True, exist_ok=True)
    sys.exit(not soak(TESTS, 60 * parser.parse_args().minutes, FAILURES))
