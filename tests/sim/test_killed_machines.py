"""Machines with several workers, which share the few datagrams that Linux refuses in a row."""

import pytest

from gossip.sim.pool import Pool
from tests.support.core_settings import MILLISECOND, SECOND, lan

CLOCK_SECONDS = 2_000_000_000  # without a clock, a member is taken for a Go program


def pool_of(sizes, seed, **changes):
    """Returns a settled pool, and the workers of each machine. A machine is also a side."""
    pool = Pool(sum(sizes), lan(crash_evidence=1, **changes), seed, traced=False)
    pool.engine.delay("uniform", 100_000, 500_000)
    numbers = iter(pool.choose(len(pool)))
    machines = [[next(numbers) for _ in range(size)] for size in sizes]
    for side, workers in enumerate(machines):
        pool.share_address(workers)
        for number in workers:
            pool.engine.side(number, min(side, 3))
    for number in range(len(pool)):
        pool.start(number, clock=CLOCK_SECONDS)
        pool.run(SECOND // len(pool))
    pool.engine.introduce_all()
    pool.run(3 * SECOND)
    pool.engine.log("failed")
    return pool, machines


def failures(pool):
    """Pairs of a node, and a member that the node has marked as failed."""
    return {(node, about) for _, node, _, about, _ in pool.engine.take_log()}


def assert_known_within(pool, victims, duration_ns):
    for number in victims:
        pool.kill(number)
    pool.run(duration_ns)
    survivors = [number for number in range(len(pool)) if pool.engine.is_up(number)]
    assert failures(pool) == {(node, victim) for node in survivors for victim in victims}


def test_refusals_are_limited_between_two_machines_and_not_within_one():
    pool, (here, there) = pool_of([2, 3], 1, probe_interval_ns=3600 * SECOND, silence_timeout_ns=0)
    sibling, *victims = there
    for victim in victims:
        pool.kill(victim)
    for sender in *here, sibling:
        for name in [b"node-%d" % victim for victim in victims] * 5:
            pool.submit(sender, lambda core, now, to=name: core.send(to, b"hello", False, now))
    pool.run(5 * MILLISECOND)
    assert sum(pool.swims[number].stats()["refusals"] for number in here) == 6
    assert pool.swims[sibling].stats()["refusals"] >= 10


@pytest.mark.parametrize("machines", [2, 3, 5])
@pytest.mark.parametrize("workers", [2, 4, 16])
def test_all_survivors_know_of_a_killed_server_within_a_second(machines, workers, seed):
    pool, (victims, *_) = pool_of([workers] * machines, seed)
    assert_known_within(pool, victims, SECOND)


def test_a_crash_is_noticed_without_a_surviving_neighbor(seed):
    pool, (victims, _) = pool_of([16, 2], seed)
    assert_known_within(pool, victims, SECOND)


@pytest.mark.slow
def test_a_thousand_members_know_of_a_killed_server_within_a_second():
    pool, (victims, *_) = pool_of([16] * 63, 1)
    assert_known_within(pool, victims, SECOND)


def test_a_killed_server_is_noticed_despite_the_limit_on_refusals(seed):
    """Gossip to a dead worker uses up the refusals of its machine."""
    pool, ((first, *others), _) = pool_of([4, 4], seed)
    assert_known_within(pool, [first], SECOND)
    assert_known_within(pool, others, SECOND)


def test_a_stopped_worker_behind_a_tcp_reset_survives_the_crash_of_its_sibling(seed):
    pool, ((stopped, killed, *_), others) = pool_of([4, 4], seed)
    for number in others:
        pool.engine.link(number, stopped, streams=False, rejects=True)
    pool.engine.pause(stopped, 2 * SECOND)
    assert_known_within(pool, [killed], 10 * SECOND)


def test_a_brief_outbound_firewall_rule_fails_no_member(seed):
    """For a second, the firewall of one machine rejects all that the machine sends."""
    pool, _ = pool_of([8, 2, 2], seed)
    for side in 1, 2:
        pool.engine.cut(0, side, rejects=True)
    pool.run(SECOND)
    pool.engine.heal()
    pool.run(10 * SECOND)
    assert failures(pool) == set()


def test_a_member_without_watch_connections_is_confirmed_by_a_helper_elsewhere(seed):
    pool, ((sender, *_), _, (victim,)) = pool_of([16, 3, 1], seed)
    pool.submit(victim, lambda core, now: core.short(now) or 0)  # it closes them with a goodbye
    pool.run(10 * MILLISECOND)
    pool.kill(victim)
    pool.submit(sender, lambda core, now: core.send(b"node-%d" % victim, b"hello", False, now))
    pool.run(200 * MILLISECOND)
    assert (sender, victim) in failures(pool)
