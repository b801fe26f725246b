"""Silence in virtual time: how soon all members know, and how often a verdict is wrong.

    python -m bench.reports.silence_faults

prints two tables, in a few minutes. The figures do not depend on the machine.

The pools have the default timers, on a LAN. The first table has the seconds from a power cut until
all members have marked the host as silent: the median, p95 and maximum of 100 cuts, or of 20 with
1,000 members. Packets are those that a node sends in a second.

The second table has faults that kill no member. Each lasts 15 member-hours in pools of 30; the rows
without a fault and with 5 % loss have 240. It counts how often any node marked a member as failed,
and how often a member became silent. A silence is *wrong* if the member could answer. Each wrong
failure is counted by up to 29 nodes, so that column varies widely with the seeds.
"""

from __future__ import annotations

import argparse
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from gossip.sim.pool import MILLISECOND, SECOND, Pool, lan

SIZE, SECONDS, SEEDS = 30, 300, 6
UNPLUGGED = 63
"""The side of nodes without a network."""

ON_ITS_WAY = 60 * MILLISECOND
"""News about an outage still counts as true for this long after it."""


def at_rest(size: int, seed: int, without: int = 0, **changes: int) -> Pool:
    """A pool on a LAN in which all nodes know each other. without: the number of nodes that have
    silence detection off."""
    pool = Pool(size, lan(**changes), seed, traced=False)
    for number in range(without):
        pool.settings_of[number] = {**pool.settings, "silence_timeout_ns": 0}
    pool.engine.delay("uniform", 100_000, 500_000)
    pool.boot_at_once()
    pool.run(15 * SECOND + pool.random.below(3 * SECOND))
    for side in (0, UNPLUGGED):
        pool.engine.cut(side, UNPLUGGED)
        pool.engine.cut(UNPLUGGED, side)
    return pool


def until_all_know(pool: Pool, victim: int, kinds: Sequence[str], among: Sequence[int]) -> float:
    """Runs until these nodes have had one of these events about the victim; returns the seconds."""
    pool.engine.log(*kinds)
    pool.engine.take_log()
    began, last, waiting = pool.engine.now, 0, set(among) - {victim}
    while waiting:
        if pool.engine.now - began > 60 * SECOND:
            return float("inf")
        pool.run(10 * MILLISECOND)
        for at, node, _, about, _ in pool.engine.take_log():
            if about == victim and node in waiting:
                waiting.remove(node)
                last = at
    return (last - began) / SECOND


def time_to_know(size: int, seed: int, loss: float = 0.0) -> float:
    """Seconds from a host's loss of power until all others know."""
    pool = at_rest(size, seed)
    pool.engine.network(loss=loss)
    (victim,) = pool.choose(1)
    pool.engine.side(victim, UNPLUGGED)
    pool.crash(victim)
    return until_all_know(pool, victim, ("silent", "failed"), range(size))


def packets_at_rest(size: int, seconds: int = 60) -> float:
    """Packets per second and node."""
    pool = at_rest(size, 1)
    before = pool.engine.counts()["sent"]
    pool.run(seconds * SECOND)
    return (pool.engine.counts()["sent"] - before) / seconds / size


class Trial:
    """One pool under one fault, and when each of its members was unable to answer."""

    def __init__(self, seed: int, seconds: int) -> None:
        self.pool = at_rest(SIZE, seed)
        self.engine = self.pool.engine
        self.end = self.engine.now + seconds * SECOND
        self._outages: dict[int, list[tuple[int, int]]] = defaultdict(list)

    def every(self, seconds: float) -> Iterator[None]:
        while self.engine.now < self.end:
            due = self.engine.now + round(seconds * SECOND)
            yield
            self.pool.run(due - self.engine.now)

    def note(self, node: int, seconds: float) -> None:
        self._outages[node].append((self.engine.now, self.engine.now + round(seconds * SECOND)))

    def was_out(self, node: int, at: int, slack: int = ON_ITS_WAY) -> bool:
        return any(begin <= at <= end + slack for begin, end in self._outages[node])

    def pause(self, node: int, seconds: float, how: str = "frozen") -> None:
        self.note(node, seconds)
        self.engine.pause(node, round(seconds * SECOND), how)

    def cut_off(self, nodes: Sequence[int], seconds: float, side: int = UNPLUGGED) -> None:
        for node in nodes:
            self.note(node, seconds)
            self.engine.side(node, side)
        self.pool.run(round(seconds * SECOND))
        for node in nodes:
            self.engine.side(node, 0)


def loss(part: float, trial: Trial) -> None:
    trial.engine.network(loss=part)


def delay(mean_ms: int, trial: Trial) -> None:
    trial.engine.delay("exponential", 100_000, mean_ms * MILLISECOND)


def stalls(seconds: float, trial: Trial) -> None:
    for _ in trial.every(1):
        for node in range(SIZE):
            rested = not trial.was_out(node, trial.engine.now, 5 * SECOND)
            if trial.pool.random.below(50) == 0 and rested:
                trial.pause(node, seconds)


def stall_storm(trial: Trial) -> None:
    for _ in trial.every(10):
        for node in trial.pool.choose(SIZE // 5):
            trial.pause(node, 3)


def overload(seconds: float, free: float, how: str, trial: Trial) -> None:
    """An eighth of the members pauses again and again."""
    slow = trial.pool.choose(SIZE // 8)
    trial.engine.network(socket_bytes=212_992)
    for node in range(SIZE):
        trial.engine.slow(node, 5_000)
    for _ in trial.every(seconds + free):
        for node in slow:
            trial.pause(node, seconds, how)


def bad_lines(inward: float, outward: float, trial: Trial) -> None:
    for node in trial.pool.choose(SIZE // 10):
        trial.engine.line(node, loss_in=inward, loss_out=outward)


def cut_links(trial: Trial) -> None:
    for source in range(SIZE):
        for target in range(SIZE):
            if source != target and trial.pool.random.below(5) == 0:
                trial.engine.link(source, target, datagrams=False, streams=False)


def unplugged(count: int, trial: Trial) -> None:
    for _ in trial.every(20):
        trial.cut_off(trial.pool.choose(count), 3)


def halves(trial: Trial) -> None:
    trial.engine.cut(0, 1)
    trial.engine.cut(1, 0)
    for _ in trial.every(30):
        trial.cut_off(range(0, SIZE, 2), 2, side=1)


FAULTS: dict[str, Callable[[Trial], None]] = {
    "none": partial(loss, 0),
    **{f"{part} % of packets lost": partial(loss, part / 100) for part in (1, 5, 20)},
    **{f"random delays, {ms} ms on average": partial(delay, ms) for ms in (5, 30, 100)},
    **{
        f"each process stalls {s} s, about every 50 s": partial(stalls, s) for s in (0.3, 0.5, 1, 3)
    },
    "a fifth stalls 3 s at once, every 10 s": stall_storm,
    **{
        f"an eighth is blocked for {s} s, again and again": partial(overload, s, 0.064, "blocked")
        for s in (0.5, 2)
    },
    "an eighth runs 10 ms in each 100 ms": partial(overload, 0.09, 0.01, "frozen"),
    "a tenth loses 80 % of what it gets": partial(bad_lines, 0.8, 0),
    "a tenth loses 80 % of what it sends": partial(bad_lines, 0, 0.8),
    "a fifth of all one-way links is cut": cut_links,
    "one cable is out for 3 s, every 20 s": partial(unplugged, 1),
    "the whole network is down for 3 s, every 20 s": partial(unplugged, SIZE),
    "two halves are apart for 2 s, every 30 s": halves,
}


class Outcome(NamedTuple):
    """failed: failure events at any node, although no member ever stops. silences: each counts
    once, however many nodes hear of it. wrong: silences of a member that was able to answer."""

    failed: int
    silences: int
    wrong: int
    packets: float


def suffer(fault: str, seed: int, seconds: int = SECONDS) -> Outcome:
    trial = Trial(seed, seconds)
    engine = trial.engine
    engine.log("failed", "silent", "answers")
    began, sent = engine.now, engine.counts()["sent"]
    FAULTS[fault](trial)
    trial.pool.run(max(trial.end - engine.now, 0))
    failed = silences = wrong = 0
    holders: dict[int, set[int]] = defaultdict(set)
    for at, node, kind, about, _ in engine.take_log():
        if kind != "silent":
            failed += kind == "failed"
            holders[about].discard(node)
            continue
        if not holders[about]:
            silences += 1
            wrong += not (trial.was_out(about, at) or trial.was_out(node, at))
        holders[about].add(node)
    packets = (engine.counts()["sent"] - sent) * SECOND / (engine.now - began) / SIZE
    return Outcome(failed, silences, wrong, packets)


def summed(fault: str, seeds: int) -> Outcome:
    runs = [suffer(fault, seed) for seed in range(1, seeds + 1)]
    failed, silences, wrong, packets = map(sum, zip(*runs, strict=True))
    return Outcome(failed, silences, wrong, packets / seeds)


class Figures(NamedTuple):
    """times: median, 95th percentile and maximum, then the packets at rest."""

    times: dict[str, list[float]]
    faults: dict[str, Outcome]


def measure() -> Figures:
    times = {}
    for size, runs, lost in (
        (10, 100, 0),
        (30, 100, 0),
        (100, 100, 0),
        (1000, 20, 0),
        (100, 100, 20),
    ):
        found = sorted(time_to_know(size, seed, lost / 100) for seed in range(1, runs + 1))
        name = f"{size:,}" + (f", {lost} % of packets lost" if lost else "")
        times[name] = [found[runs // 2], found[runs * 95 // 100], found[-1], packets_at_rest(size)]
    long = ("none", "5 % of packets lost")
    return Figures(
        times, {each: summed(each, 16 * SEEDS if each in long else SEEDS) for each in FAULTS}
    )


def tables(figures: Figures) -> str:
    lines = ["| members | seconds until all know | packets at rest |", "|---|---|---|"]
    for name, (*seconds, packets) in figures.times.items():
        span = " / ".join(f"{each:.2f}" for each in seconds)
        lines.append(f"| {name} | {span} | {packets:.1f} |")
    lines += ["", "| fault | failed | silences (wrong) | packets |", "|---|---|---|---|"]
    for name, (failed, silences, wrong, packets) in figures.faults.items():
        lines.append(f"| {name} | {failed:,} | {silences:,} ({wrong}) | {packets:.1f} |")
    return "\n".join(lines)


def main() -> None:
    argparse.ArgumentParser(description=__doc__).parse_args()
    print(tables(measure()))


if __name__ == "__main__":
    main()
