"""Times of replicated state in virtual time.

`python -m bench.reports.state_times` prints how soon a change is at every node, what a pool at rest
sends, and how soon and how correctly failures are noticed, with and without changes of records.

A packet takes 0.1 to 0.5 ms to arrive. The crashes are played in pools that lose a fifth of their
packets: first while no record changes, and then with 50 changes a second.
"""

from __future__ import annotations

from random import Random
from statistics import fmean, median

from gossip import MemberFailed, NodeConfig, Status
from gossip._core import Records
from gossip.sim import Simulation
from gossip.sim.pool import Pool
from tests.support.core_settings import MILLISECOND, SECOND

CONFIG = NodeConfig(state=True)
STEP = 0.02
LOSS = 0.2
BEFORE = 20.0
"""Seconds that a pool runs before the crash."""


def pool(size: int, loss: float = 0) -> Pool:
    """A pool that runs for some time; packets take 0.1 to 0.5 ms."""
    made = Pool(size, CONFIG.settings(), 1, serf=CONFIG, traced=False)
    made.engine.delay("uniform", 100_000, 500_000)
    made.boot()
    made.engine.network(loss=loss)
    made.run(round(BEFORE * SECOND))
    return made


def records_of(pool: Pool, number: int) -> Records:
    records = pool.layers[number].records
    assert records is not None
    return records


def spread(pool: Pool, number: int) -> float:
    """Milliseconds until the last node has a new record of 400 bytes."""
    writer, began = number * 7 % len(pool), pool.engine.now
    name, key = b"node-%d" % writer, b"k%d" % number
    records_of(pool, writer).put(key, bytes(400), False, pool.engine.clock(writer))
    pool.engine.touch(writer)
    missing = list(range(len(pool)))
    while missing:
        pool.run(MILLISECOND // 4)
        missing = [each for each in missing if records_of(pool, each).get(name, key) is None]
    taken = (pool.engine.now - began) / MILLISECOND
    pool.run(SECOND)
    return taken


def packets_at_rest(pool: Pool, seconds: int) -> float:
    """How many packets of replicated state a node sends in a minute when no record changes."""

    def sent() -> int:
        kinds = ("record_beacons", "record_packets", "record_comparisons")
        counts = [records_of(pool, number).stats() for number in range(len(pool))]
        return sum(count[kind] for count in counts for kind in kinds)

    before = sent()
    pool.run(seconds * SECOND)
    return (sent() - before) / len(pool) / seconds * 60


class Crash:
    """One crash in a pool that loses packets. The seed decides who crashes, and when.

    Attributes:
        suspected: how often a living member was suspected before.
        failed: how often a living member was marked as failed.
        seconds: until the last node knew of the crash.
    """

    def __init__(self, size: int, seed: int, changes: int) -> None:
        self.random = Random(seed)
        self.changes = changes
        self.due = 0.0
        self.cluster = Simulation(size, seed=seed, config=CONFIG)
        self.cluster.start()
        self.cluster.network(loss=LOSS)
        self.run_for(BEFORE + self.random.random())
        self.suspected = sum(node.stats()["suspicions"] for node in self.cluster.nodes)
        crashed = self.cluster[self.random.randrange(size)]
        self.cluster.crash(crashed.number)
        began = self.cluster.now
        while any(node.status(crashed) is not Status.FAILED for node in self.cluster.living):
            self.run_for(STEP)
        self.seconds = self.cluster.now - began
        told = [event for node in self.cluster.living for event in node.events]
        failures = [event.member.name for event in told if isinstance(event, MemberFailed)]
        self.failed = len(failures) - failures.count(crashed.name)

    def run_for(self, seconds: float) -> None:
        """`changes` times a second a node writes 400 bytes."""
        for _ in range(round(seconds / STEP)):
            self.due += self.changes * STEP
            while self.due >= 1:
                self.due -= 1
                node = self.random.choice(self.cluster.living)
                node.state[f"k{self.random.randrange(20)}"] = self.random.randbytes(400)
            self.cluster.advance(STEP)


def crashes(size: int, count: int, changes: int) -> list[Crash]:
    return [Crash(size, seed, changes) for seed in range(1, 1 + count)]


def main() -> None:
    for size, changes, loss in ((100, 200, 0), (100, 200, 0.01), (1000, 25, 0)):
        cluster = pool(size, loss)
        took = sorted(spread(cluster, number) for number in range(changes))
        print(
            f"{size} nodes, {loss:.0%} of the packets lost: the last one has a change after "
            f"{median(took):.1f} ms, 9 of 10 changes {took[changes * 9 // 10]:.1f}, longest "
            f"{took[-1]:.1f}",
            flush=True,
        )
        if size == 100 and not loss:
            cluster.run(300 * SECOND)
            print(f"at rest: {packets_at_rest(cluster, 600):.2f} packets a minute and node")
    for changes in (0, 50):
        seen = crashes(30, 100, changes)
        times = [each.seconds for each in seen]
        print(
            f"{changes} changes a second: all know of a crash after {median(times):.2f} s, mean "
            f"{fmean(times):.2f}, longest {max(times):.2f}; wrong suspicions "
            f"{sum(each.suspected for each in seen)}, wrong failures "
            f"{sum(each.failed for each in seen)}",
            flush=True,
        )


if __name__ == "__main__":
    main()
