"""No stragglers: a node that gossip has missed agrees within seconds, without a push/pull."""

from __future__ import annotations

import pytest

from gossip import Config, MemberFailed, NodeConfig, Status, UserEvent
from gossip.sim import Simulation
from gossip.sim.pool import MILLISECOND, SECOND, Pool, lan

from .clusters import about, all_hold, boot, started


def total(pool, counter):
    return sum(swim.stats()[counter] for swim in pool.swims)


def knows(pool, numbers, count):
    return all(sum(pool.engine.counts_of(number)[:2]) == count for number in numbers)


@pytest.mark.parametrize("change", ["meta", "leave", "kill", "restart"])
def test_a_node_that_missed_all_copies_of_a_claim_catches_up(seed, change):
    cluster = started(12, seed, Config.lan(push_pull_interval=0))
    cluster.advance(3)
    cluster.pool.engine.line(0, loss_in=1)
    if change == "meta":
        cluster[5].update_meta(b"new")
    elif change == "leave":
        cluster[5].leave()
    else:
        cluster.kill(5)
    if change == "restart":
        cluster.advance(0.1)
        cluster.restart(5, join=1)
    cluster.advance(1.5)
    cluster.pool.engine.line(0)

    def seen_by(number):
        member = cluster[number].member(5)
        return member.status, member.incarnation, member.meta

    cluster.wait_until(lambda: seen_by(0) == seen_by(1), within=3)


@pytest.mark.slow
def test_the_last_node_knows_soon_that_half_of_the_pool_was_killed(seed):
    pool = Pool(120, lan(retransmit_mult=2), seed, traced=False)  # few copies make stragglers
    pool.boot_at_once()
    pool.run(3 * SECOND)
    for number in range(60, 120):
        pool.kill(number)
    assert pool.run_until(lambda: knows(pool, range(60), 60), 4 * SECOND, 100 * MILLISECOND)


@pytest.mark.slow
def test_a_pool_that_starts_at_once_forms_soon_with_few_messages():
    pool = Pool(250, lan(push_pull_interval_ns=0), 1, traced=False)
    pool.boot()
    assert pool.run_until(lambda: knows(pool, range(250), 250), 5 * SECOND, 100 * MILLISECOND)
    pool.run(10 * SECOND)
    assert total(pool, "broadcasts_queued") == 0
    assert pool.engine.counts()["messages"] < 9 * 250**2  # all copies would be 12 for each pair


@pytest.mark.slow
def test_events_do_not_wait_behind_a_mass_join():
    received = []

    def on_event(number, event):
        if isinstance(event, UserEvent):
            received.append(number)

    config = NodeConfig.lan()
    pool = Pool(130, config.settings(), 1, serf=config, on_event=on_event, traced=False)
    pool.boot()
    pool.run(SECOND)
    assert total(pool, "broadcasts_queued") > 30 * 130
    pool.layers[7].send_event("deploy", b"x" * 400, False)
    pool.engine.touch(7)
    pool.run(300 * MILLISECOND)
    assert len(received) == 130


@pytest.mark.slow
def test_a_pool_at_rest_compares_nothing(seed):
    cluster = started(20, seed)
    cluster[3].leave()
    cluster.kill(4)
    cluster.advance(5)
    before = total(cluster.pool, "repairs_requested")
    cluster.advance(120)  # the nodes forget those two at different times
    assert total(cluster.pool, "repairs_requested") == before


def test_a_difference_that_cannot_be_repaired_is_compared_ever_more_rarely():
    cluster = Simulation(10)
    cluster.pool.settings_of[9] = lan(max_members=8)
    boot(cluster)
    cluster.advance(100)
    before = cluster[9].stats()["repairs_requested"]
    cluster.advance(128)
    assert 1 <= cluster[9].stats()["repairs_requested"] - before <= 6


def test_members_without_the_capability_are_not_asked_and_get_every_copy():
    pool = Pool(100, lan(), 1, traced=False)
    pool.settings_of = dict.fromkeys(range(0, 100, 2), lan(silence_timeout_ns=0))
    pool.boot()
    pool.run(15 * SECOND)
    assert not any(swim.stats()["repairs_answered"] for swim in pool.swims[::2])
    assert any(swim.stats()["repairs_answered"] for swim in pool.swims[1::2])
    assert pool.engine.counts()["messages"] > 9 * 100**2


def test_failures_seen_from_the_other_side_of_a_partition_do_not_spread(seed):
    cluster = started(12, seed)
    cluster.partition(range(6), range(6, 12))
    cluster.wait_until(lambda: all_hold(cluster.nodes[:6], 11, Status.FAILED), within=60)
    cluster.advance(10)
    cluster.heal()
    before = [len(about(node, MemberFailed, 5)) for node in cluster.nodes[:5]]
    cluster.wait_until(cluster.agreed, within=120)
    assert [len(about(node, MemberFailed, 5)) for node in cluster.nodes[:5]] == before


@pytest.mark.slow
def test_a_new_member_of_a_large_pool_is_monitored_at_once():
    size = 1100  # a search of the whole table takes three probe intervals
    pool = Pool(size, lan(), 1, traced=False)
    for number in range(size - 1):
        pool.start(number)
    pool.engine.introduce_all()
    pool.run(1100 * MILLISECOND)
    pool.start(size - 1)
    pool.join(size - 1, 0)
    pool.run(1200 * MILLISECOND)
    pool.engine.log("silent")
    pool.crash(size - 1)
    pool.run(700 * MILLISECOND)
    assert len(pool.engine.take_log()) == size - 1
