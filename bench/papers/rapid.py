"""Rapid (ATC 2018) on SWIM's weaknesses: views during bootstrap, a flapping link, heavy loss.

The paper measured memberlist on real machines, so only the qualitative behavior is reproduced: many
different views while a pool forms, and members with bad links that flap between alive and failed.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from itertools import pairwise
from statistics import fmean

from bench.papers.result import Result, chart, ratio, table
from gossip.sim import _parallel
from gossip.sim.pool import AS_MEMBERLIST, MILLISECOND, SECOND, Pool, lan

# Published for memberlist: distinct view sizes during bootstrap, and its approximate duration.
PUBLISHED_VIEWS = {1000: 901, 1500: 1383, 2000: 1858}
PUBLISHED_SECONDS = {2000: 95.0}
QUICK_SIZES = (100, 200)
FULL_SIZES = (100, 200, 500, 1000, 1500, 2000)
START_S = 10
LIMIT_S = 300
SAMPLE_NS = 100 * MILLISECOND
SETTLE_S = 20


def fresh(size: int, seed: int) -> Pool:
    pool = Pool(size, lan(**AS_MEMBERLIST), seed, traced=False)
    pool.engine.delay("uniform", 100_000, MILLISECOND)
    return pool


@dataclass(frozen=True)
class Bootstrap:
    """The result of one bootstrap.

    `views` and `views_by_second` count the distinct pool sizes that nodes reported, sampled every
    0.1 s and every second. `seconds` is the time to convergence; 0 if it exceeded the limit.
    """

    views: int
    views_by_second: int
    seconds: float


def bootstrap(task: tuple[int, int]) -> Bootstrap:
    """Starts all nodes within ten seconds, each joining the first."""
    size, seed = task
    pool = fresh(size, seed)
    engine = pool.engine
    began = engine.now
    pool.start(0)
    started = 1
    sizes: set[int] = set()
    by_second: set[int] = set()
    done = 0.0
    while engine.now - began < LIMIT_S * SECOND and not done:
        due = min(size, 1 + (engine.now - began) * size // (START_S * SECOND))
        for number in range(started, due):
            pool.start(number)
            pool.join(number, 0)
        started = max(started, due)
        pool.run(SAMPLE_NS)
        current = {sum(engine.counts_of(number)[:2]) for number in range(started)}
        sizes |= current
        if (engine.now - began) % SECOND == 0:
            by_second |= current
        if started == size and current == {size}:
            done = (engine.now - began) / SECOND
    return Bootstrap(len(sizes), len(by_second), done)


@dataclass(frozen=True)
class LinkFault:
    """Inbound and outbound packet loss at 1 % of the members.

    It is permanent, or alternates on and off every `flips_s` seconds.
    """

    loss_in: float
    loss_out: float = 0.0
    flips_s: int = 0


FLIP_FLOP = LinkFault(1.0, flips_s=20)
HEAVY_LOSS = LinkFault(0.8, 0.8)


@dataclass(frozen=True)
class Timeline:
    """How the healthy members saw the faulty ones during a run.

    Attributes:
        gone: per second, the fraction of (healthy, faulty) pairs in which the faulty member is
            considered failed.
        views: per second, the number of distinct pool sizes that healthy members report.
        removals: how often a healthy member declared a faulty one failed.
        returns: how often a healthy member saw a faulty one rejoin.
        healthy_removed: how often a healthy member declared another healthy one failed.
    """

    gone: tuple[float, ...]
    views: tuple[int, ...]
    removals: int
    returns: int
    healthy_removed: int

    @property
    def turns(self) -> int:
        """How often the majority opinion flipped, in either direction."""
        return sum((a > 0.5) != (b > 0.5) for a, b in pairwise(self.gone))


def run_with_fault(task: tuple[int, int, LinkFault, int]) -> Timeline:
    """Runs one pool with a link fault for `length_s` seconds."""
    size, seed, fault, length_s = task
    pool = fresh(size, seed)
    engine = pool.engine
    pool.boot_at_once()
    pool.run(SETTLE_S * SECOND)
    bad = set(pool.choose(max(1, size // 100)))
    healthy = [number for number in range(size) if number not in bad]
    engine.log("joined", "failed", "left")
    gone: set[tuple[int, int]] = set()
    parts, views, counts = [], [], {"joined": 0, "failed": 0, "healthy": 0}
    for second in range(length_s):
        on = not fault.flips_s or second // fault.flips_s % 2 == 0
        for number in bad:
            engine.line(
                number,
                loss_in=fault.loss_in if on else 0.0,
                loss_out=fault.loss_out if on else 0.0,
            )
        pool.run(SECOND)
        for _, node, kind, about, _ in engine.take_log():
            if node in bad:
                continue
            if about not in bad:
                counts["healthy"] += kind == "failed"
                continue
            counts[kind] += 1
            (gone.discard if kind == "joined" else gone.add)((node, about))
        parts.append(len(gone) / (len(healthy) * len(bad)))
        views.append(len({sum(engine.counts_of(number)[:2]) for number in healthy}))
    return Timeline(
        tuple(parts), tuple(views), counts["failed"], counts["joined"], counts["healthy"]
    )


def run(quick: bool, jobs: int) -> Result:
    """Runs the experiments. Quick mode uses many pools of 100, each with one faulty member."""
    result = Result("Rapid: where SWIM is weak")
    add_bootstrap(result, QUICK_SIZES if quick else FULL_SIZES, jobs)
    if quick:
        add_link_faults(result, 100, 120, 12, jobs)
    else:
        add_link_faults(result, 1000, 400, 1, jobs)
    return result


def add_bootstrap(result: Result, sizes: tuple[int, ...], jobs: int) -> None:
    rows = []
    for size, found in zip(
        sizes, _parallel.parallel_map(bootstrap, [(size, 1) for size in sizes], jobs), strict=True
    ):
        published = PUBLISHED_VIEWS.get(size)
        seconds = PUBLISHED_SECONDS.get(size)
        rows.append(
            [size, found.views, found.views_by_second, published or "-",
             ratio(found.views_by_second, published) if published else "-",
             found.seconds, seconds or "-", ratio(found.seconds, seconds) if seconds else "-"]
        )  # fmt: skip
        result.demand(found.views > size / 2, f"rapid: {size} nodes had {found.views} views")
        result.demand(found.seconds > 0, f"rapid: {size} nodes never held each other")
    header = ["nodes", "different views", "sampled once a second", "published", "ratio",
              "seconds until all know all", "published", "ratio"]  # fmt: skip
    result.tables.append(table(header, rows))


def add_link_faults(result: Result, size: int, length_s: int, runs: int, jobs: int) -> None:
    troubles = {
        "one-way loss, 20 s on, 20 s off": FLIP_FLOP,
        "80 % loss, both ways": HEAVY_LOSS,
    }
    rows = []
    lines = {}
    for name, trouble in troubles.items():
        tasks = [(size, seed, trouble, length_s) for seed in range(1, runs + 1)]
        done = _parallel.parallel_map(run_with_fault, tasks, jobs)
        rows.append(
            [name, runs, fmean(each.turns for each in done),
             100 * fmean(max(each.gone) for each in done),
             100 * fmean(each.gone[-1] for each in done), max(max(each.views) for each in done),
             max(each.views[-1] for each in done), sum(each.removals for each in done),
             sum(each.returns for each in done), sum(each.healthy_removed for each in done)]
        )  # fmt: skip
        judge_link_fault(result, name, done)
        lines[name.split(",")[0]] = [(at + 1.0, part) for at, part in enumerate(done[0].gone)]
    header = [f"1 % of {size} nodes, {length_s} s", "runs", "majority changes",
              "seen as failed at the peak, %", "in the end, %", "most different views at once",
              "in the end", "removals", "returns", "removals of healthy ones"]  # fmt: skip
    result.tables.append(table(header, rows))
    result.pictures["rapid"] = chart(
        "Part of the pool that holds the troubled members gone", "seconds", "part", lines
    )


def judge_link_fault(result: Result, name: str, done: Sequence[Timeline]) -> None:
    """Checks that faulty members are removed in most runs, but not cleanly as Rapid would do it."""
    removed = sum(max(each.gone) > 0.5 for each in done)
    swings = any(each.returns or max(each.views) > 1 for each in done)
    result.demand(2 * removed >= len(done), f"rapid: {name}: removed in {removed} of {len(done)}")
    result.demand(swings, f"rapid: {name}: removed once, by all, for good")
