"""What the reads and the watchers of changed keys cost `gossip agent` beside Consul.

`python -m bench.reports.consul_keys PATH/TO/consul --write` writes the third table of "An agent" in
docs/performance.md. It takes a minute, and two processor cores that nothing else uses.
bench/reports/consul_times.py says how to build Consul, and how a cost is measured. The row with
Raft needs the engine, `pip install ./engine`, and includes its time.

The values of the keys have 100 bytes.
"""

from __future__ import annotations

import itertools
from collections.abc import Callable, Iterator
from pathlib import Path

from bench.reports import consul_times
from bench.reports.consul_changes import Row, Setup, compare_at, cost, put, watched
from bench.reports.consul_times import Agent, Figure

FOLDER = "kv/app/?recurse"
SMALL_FOLDERS = 50

_unused = itertools.count(1000)
"""Numbers for values, so that each write is a change."""


def fill_folder(agent: Agent, size: int) -> None:
    for number in range(size):
        agent.ask("PUT", f"kv/app/{number}", b"x" * 100)


def change_key(agent: Agent) -> None:
    put(agent, "kv/app/0", next(_unused))


def folder_change(watchers: int) -> Callable[[Agent, int], float]:
    return lambda agent, size: watched(agent, FOLDER, watchers, lambda: change_key(agent))


def key_change(agent: Agent, watchers: int) -> float:
    change_key(agent)
    return watched(agent, "kv/app/0", watchers, lambda: change_key(agent))


def folder_read(agent: Agent, size: int) -> float:
    change_key(agent)
    return cost(agent, lambda: agent.ask("GET", FOLDER))


def fill_small_folders(agent: Agent, size: int) -> None:
    for folder, number in itertools.product(range(SMALL_FOLDERS), range(size)):
        agent.ask("PUT", f"kv/{folder}/{number}", b"x" * 100)


def small_folder_read(agent: Agent, size: int) -> float:
    """The mean of many folders, because one read takes less than an agent's periodic work."""
    for folder in range(SMALL_FOLDERS):
        put(agent, f"kv/{folder}/0", next(_unused))
    paths = [f"kv/{folder}/?recurse" for folder in range(SMALL_FOLDERS)]
    return cost(agent, lambda: [agent.ask("GET", path) for path in paths]) / SMALL_FOLDERS


SETUPS = [
    Setup(100, lambda *_: None, [Row("{:,} clients watch one key, which changes", key_change)]),
    Setup(
        20,
        fill_small_folders,
        [Row("the first read of a changed folder of {:,} keys", small_folder_read)],
    ),
    Setup(200, fill_folder, [Row("100 clients watch {:,} keys, one changes", folder_change(100))]),
    Setup(
        200,
        fill_folder,
        [Row("with Raft, 100 clients watch {:,} keys, one changes", folder_change(100))],
        raft=True,
    ),
    Setup(
        3000,
        fill_folder,
        [
            Row("the first read of a changed folder of {:,} keys", folder_read),
            Row("10 clients watch {:,} keys, one changes", folder_change(10)),
        ],
    ),
]


def compare(consul: Path, rounds: int) -> Iterator[Figure]:
    for setup in SETUPS:
        yield from compare_at(consul, rounds, setup, setup.size)


if __name__ == "__main__":
    consul_times.report(__doc__, "consul keys", compare)
