"""Pools of bare cores: which members are silent, failed or unstable, and for how long?

A trouble hits the first members of a pool, the *affected* ones. The others are *healthy*.
"""

from collections import defaultdict
from functools import partial
from itertools import product

from gossip._native.sim import TOLD_NAMES
from gossip.sim.pool import MILLISECOND, SECOND, Pool, lan
from tests.compare.programs.aging import IDLE_SECONDS
from tests.compare.programs.trouble import Trouble

REASONS = {"silent", "failed", "unstable"}
ENDED_REASON = {
    "answers": "silent",
    "failed": "silent",
    "left": "silent",
    "joined": "failed",
    "stable": "unstable",
}
RECOVERY_SECONDS = 400
SHORT_FORM_SIZE = 12
AGED_FORM_SIZE = 6


def run(pool, seconds):
    pool.run(round(seconds * SECOND))


def partition(pool, affected, seconds, times=1, between=0):
    for time in range(times):
        run(pool, between if time else 0)
        for number in affected:
            pool.engine.side(number, 1)
        pool.engine.cut(0, 1)
        pool.engine.cut(1, 0)
        run(pool, seconds)
        pool.engine.heal()


def pauses(pool, affected, seconds, every=0, times=1):
    for time in range(times):
        run(pool, every - seconds if time else 0)
        for number in affected:
            pool.engine.pause(number, round(seconds * SECOND), "frozen")
        run(pool, seconds)


def loss(pool, affected, seconds, inward=0, outward=0):
    """Packets among the affected members pass, as on one machine or in one zone."""
    for one, other in product(affected, range(len(affected), pool.survivors)):
        pool.engine.link(one, other, loss=outward)
        pool.engine.link(other, one, loss=inward)
    run(pool, seconds)
    pool.engine.heal()


def far_region(pool, affected, milliseconds, lost):
    for number in affected:
        pool.engine.zone(number, 1)
    one_way = milliseconds * MILLISECOND // 2
    for zones in (0, 1), (1, 0):
        pool.engine.delay("exponential", one_way, one_way // 20, *zones)
    loss(pool, affected, 600, lost, lost)


def restarts(pool, affected, how, down):
    """Each member in turn ends, and returns under its name. There are three rounds."""
    for number in [*affected] * 3:
        if how == "leave":
            pool.leave(number)
            run(pool, 1)
        (pool.crash if how == "crash" else pool.kill)(number)
        run(pool, down)
        pool.start(number)
        pool.join(number, pool.survivors - 1)
        run(pool, 3)


def periods_out_of_use(log, end):
    """Yields (observer, member, from, until) for each period in which a member was out of use."""
    reasons, since = defaultdict(set), {}
    for at, observer, kind, member, _ in log:
        pair = observer, member
        reasons[pair].discard(ENDED_REASON.get(kind))
        reasons[pair] |= {kind} & REASONS
        if reasons[pair]:
            since.setdefault(pair, at)
        elif pair in since:
            yield *pair, since.pop(pair), at
    for pair, at in since.items():
        yield *pair, at, end


def start(size, machine, seed, aged):
    """Returns a quiet pool. `machine` lists the members that share an IP address."""
    pool = Pool(size + 2 * aged, lan(), seed, traced=False)
    pool.survivors = size
    pool.share_address(machine)
    pool.engine.delay("uniform", 100_000, 500_000)
    pool.boot(SECOND)
    if aged:
        for number, end in enumerate([pool.kill, pool.crash], size):
            run(pool, 10)
            end(number)
        run(pool, IDLE_SECONDS)
    run(pool, 40 + seed % 7 / 3)  # the trouble begins at another phase of the timers
    pool.engine.log(*sorted((REASONS | ENDED_REASON.keys()) & {*TOLD_NAMES}))
    return pool


def play_power_cut(size, count, seed, machine=(), aged=False):
    pool = start(size, machine, seed, aged)
    began = pool.engine.now
    for number in range(count):
        pool.crash(number)
    run(pool, RECOVERY_SECONDS)
    failed = {
        (observer, member): at
        for at, observer, kind, member, _ in pool.engine.take_log()
        if kind == "failed"
    }
    last = max(
        failed.get(pair, pool.engine.now) for pair in product(range(count, size), range(count))
    )
    healthy = size - count
    wrong = sum(member >= count for _, member in failed)
    return {
        "time until ended members are failed, s": (last - began) / SECOND,
        "healthy members failed, %": 100 * wrong / max(1, healthy * (healthy - 1)),
    }


def play(size, count, fault, usable, seed, machine=(), aged=False):
    pool = start(size, machine, seed, aged)
    began = pool.engine.now
    fault(pool, range(count))
    repaired = pool.engine.now
    run(pool, RECOVERY_SECONDS)

    log, healthy = pool.engine.take_log(), size - count
    periods = [*periods_out_of_use(log, pool.engine.now)]
    healthy_out = affected_out = 0
    for observer, member, since, until in periods:
        if observer >= count and member >= count:
            healthy_out += (until - since) / SECOND / (healthy * (healthy - 1))
        elif observer >= count:
            affected_out += max(0, min(until, repaired) - since) / (count * healthy)
    failed = {(row[1], row[3]) for row in log if row[2] == "failed" and row[3] >= count}
    by_healthy = sum(observer >= count for observer, _ in failed)
    by_affected = len(failed) - by_healthy
    last_end = max((end for *_, end in periods), default=0)
    measures = {
        "healthy members out of use, s": healthy_out,
        "healthy members failed, %": 100 * by_healthy / max(1, healthy * (healthy - 1)),
        "healthy members failed by affected ones, %": 100 * by_affected / (count * healthy),
        "time until normal, s": max(0, last_end - repaired) / SECOND,
    }
    percent_out = 100 * affected_out / (repaired - began)
    if usable is True:
        measures["usable members out of use, %"] = percent_out
    if usable is False:
        measures["unusable members in use, %"] = 100 - percent_out
    return measures


def faults():
    """Yields (name, pools as (size, affected members), fault, usable).

    `usable` says whether the affected members can do their work meanwhile. If that is a matter of
    opinion it is None, and their use is not compared.
    """
    pools = (2, 1), (3, 1), (6, 2), (6, 3), (12, 4), (20, 2), (20, 10), (100, 10)
    for seconds in 10, 30, 60, 120:
        yield f"partition of {seconds} s", pools, partial(partition, seconds=seconds), False
    yield "partition of 30 s", [(20, 1)], partial(partition, seconds=30), False

    pools = (3, 1), (12, 4), (20, 2)
    for times, seconds, between in (2, 3, 30), (3, 2, 10), (2, 10, 30):
        fault = partial(partition, seconds=seconds, times=times, between=between)
        yield f"{times} partitions of {seconds} s, {between} s apart", pools, fault, None

    pools = (2, 1), (3, 1), (12, 4), (24, 4)
    for seconds, usable in (3, None), (10, False), (600, False):
        yield f"one pause of {seconds} s", pools, partial(pauses, seconds=seconds), usable
    for seconds, every, times in (0.09, 0.1, 1200), (0.5, 5, 60), (1, 20, 30):
        fault = partial(pauses, seconds=seconds, every=every, times=times)
        yield f"pauses of {seconds} s in each {every} s", pools, fault, True
    for every, usable in (30, None), (60, True):
        fault = partial(pauses, seconds=3, every=every, times=20)
        yield f"pauses of 3 s in each {every} s", pools, fault, usable

    pools = (3, 1), (12, 4), (30, 10), (30, 1)
    for lost, usable in (0.02, True), (0.05, True), (0.1, True), (0.2, None), (0.5, False):
        fault = partial(loss, seconds=300, inward=lost, outward=lost)
        yield f"loss of {lost:.0%}", pools, fault, usable
    pools = (6, 1), (6, 2), (12, 2), (12, 4), (24, 4), (40, 4), (48, 8)
    for lost in 0.5, 0.8:
        yield f"outward loss of {lost:.0%}", pools, partial(loss, seconds=180, outward=lost), False
    pools = (2, 1), (3, 1), (4, 1), (8, 1), (12, 4)
    yield "inward loss of 50%", pools, partial(loss, seconds=300, inward=0.5), None

    pools = (6, 1), (12, 2), (30, 6)
    for milliseconds, lost in (80, 0.001), (150, 0.01), (300, 0.01), (300, 0.03):
        fault = partial(far_region, milliseconds=milliseconds, lost=lost)
        yield f"region {milliseconds} ms away with {lost:.1%} loss", pools, fault, True

    for how, down in ("leave", 1), ("kill", 1), ("crash", 3), ("crash", 30):
        fault = partial(restarts, how=how, down=down)
        yield f"restarts by {how}, {down} s down", [(3, 2), (12, 11)], fault, None


def machine_faults():
    """Like `faults`, for affected members that are the workers of one machine."""
    pools = (6, 2), (12, 2), (12, 4), (24, 4)
    for seconds in 10, 30, 45:
        yield f"machine cut off for {seconds} s", pools, partial(partition, seconds=seconds), False
    yield "machine loses 80% outward", pools, partial(loss, seconds=180, outward=0.8), False
    yield (
        "machine pauses 3 s in each 30 s",
        pools,
        partial(pauses, seconds=3, every=30, times=10),
        None,
    )


def trouble(name, function, size, count, *arguments, **options):
    play = partial(function, size, count, *arguments, **options)
    short, ages = size <= SHORT_FORM_SIZE, size <= AGED_FORM_SIZE
    return Trouble(f"pool: {name}, {count} of {size}", play, short=short, ages=ages)


def troubles():
    for name, pools, fault, usable in faults():
        for size, count in pools:
            yield trouble(name, play, size, count, fault, usable)
    for name, pools, fault, usable in machine_faults():
        for size, count in pools:
            yield trouble(name, play, size, count, fault, usable, machine=range(count))
    for size, count in (3, 1), (12, 4), (12, 10), (40, 36):
        yield trouble("power cut", play_power_cut, size, count)
    for size, count in (12, 10), (40, 36):
        survivors = range(count, size)
        yield trouble("one machine survives", play_power_cut, size, count, machine=survivors)


TROUBLES = [*troubles()]
