"""The long forms, with their figures: `python -m tests.interop.engine [LINE...]`.

`1/2` and `2/2` each name half of the lines. All take half an hour. They need root, for networks,
disks and processes of their own, and strace. Ends with 1 when something did not hold, or took
longer than it may.
"""

from __future__ import annotations

import asyncio
import subprocess
import sys
import time
import traceback
from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial

from tests.interop.engine import crashes, leads, membership, scheduler, troubles
from tests.interop.engine.pool import ROOT

Scenario = Callable[[], Awaitable[dict[str, float]]]


@dataclass
class Line:
    """What must hold: a scenario, and the most that some of its figures may be."""

    what: str
    run: Scenario
    most: Mapping[str, float] = field(default_factory=dict)


QUIET = {"elections": 0}
GAP = {"longest gap between two writes, s": 5.0}
LINES = {
    "kills-3": Line("leader killed, 3 nodes", partial(crashes.leaders_killed, 3, 20), GAP),
    "kills-5": Line("leader killed, 5 nodes", partial(crashes.leaders_killed, 5, 20), GAP),
    "all": Line("all killed at once", partial(crashes.all_killed, 15)),
    "snapshots": Line("killed at a snapshot", partial(crashes.killed_at_snapshots, 5)),
    "fsync": Line("on disks before it is acknowledged", partial(crashes.synced, 100)),
    "stopped": Line(
        "the whole leader stopped",
        partial(leads.leader_stopped, 10.0),
        {"awake until the old block was cancelled, s": 0.5},
    ),
    "cut": Line("the leader cut off", partial(leads.leader_cut_off, 30.0)),
    "gil": Line("the interpreter held", partial(leads.interpreter_held, 5.0), QUIET),
    "gil-long": Line(
        "held for longer than a session", partial(leads.interpreter_held, 12.0), QUIET
    ),
    "disk": Line("disk full", troubles.disk_full, GAP),
    "clock": Line("a wall clock an hour off", partial(troubles.clock_shifted, 20.0)),
    "founding": Line("founded once", partial(membership.founded_once, range(100))),
    "spare": Line("a voter gone for good", membership.voter_replaced),
    "address": Line(
        "back at another address", membership.back_elsewhere, {"it voted again after, s": 5.0}
    ),
    "empty": Line("back with an empty folder", membership.back_without_folder),
    "strangers": Line("no key, or a wrong one", membership.strangers),
    "scheduler": Line(
        "examples/controller",
        partial(scheduler.leaders_killed, 5, 3),
        {
            "application killed: the next job after, s": 2.0,
            "its engine, too: the next job after, s": 15.0,
        },
    ),
    "engine": Line(
        "the engine alone killed, and Python alone",
        partial(crashes.engine_killed, 5),
        {"Python killed: its engine had ended after, s": 1.0},
    ),
}


def tried(name: str, line: Line) -> bool:
    """Runs one, and prints what came of it."""
    begun = time.monotonic()
    try:
        figures = asyncio.run(line.run())
    except Exception as error:
        traceback.print_exc()
        print(f"FAILED {name}: {line.what}: {error!r}", flush=True)
        return False
    slow = [what for what, most in line.most.items() if figures[what] > most]
    told = "; ".join(f"{what}: {figure:g}" for what, figure in figures.items())
    state = f"SLOW ({', '.join(slow)})" if slow else "ok"
    print(f"{state} {name}: {line.what}: {told} [{time.monotonic() - begun:.0f} s]", flush=True)
    return not slow


def main(*names: str) -> int:
    if names in (("1/2",), ("2/2",)):
        names = tuple(LINES)[int(names[0][0]) - 1 :: 2]
    unknown = set(names) - LINES.keys()
    if unknown:
        print(f"there is no {', '.join(unknown)}: choose among {', '.join(LINES)}")
        return 2
    subprocess.run([ROOT / "tests/interop/peers/engine.sh"], check=True)
    results = [tried(name, LINES[name]) for name in names or LINES]
    return 0 if all(results) else 1


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
