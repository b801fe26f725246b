"""A few members that lose all others notice it soon; a member that is alone takes its time."""

from __future__ import annotations

import pytest

from bench.reports.silence_faults import at_rest
from gossip import MemberFailed, MemberSilent, NodeConfig

from .clusters import about, block, started


@pytest.mark.parametrize(("size", "survivors"), [(8, 2), (18, 2), (18, 3)])
def test_few_survivors_soon_mark_all_others_as_silent_and_then_as_failed(size, survivors, seed):
    cluster = started(size, seed, NodeConfig())
    cluster.advance(5)
    lost = {node.name for node in cluster.nodes[survivors:]}
    for number in range(survivors, size):
        cluster.crash(number)
    for seconds, kind in (10, MemberSilent), (20, MemberFailed):
        cluster.advance(seconds)
        for node in cluster.living:
            assert {event.member.name for event in about(node, kind)} == lost
            assert not node.isolated


def test_a_survivor_whose_suspicions_come_from_the_sweep_of_another_still_sweeps():
    """With this seed, the first survivor has all suspicions before it misses enough nacks."""
    cluster = started(18, 13, NodeConfig())
    cluster.advance(5)
    for number in range(3, 18):
        cluster.crash(number)
    cluster.advance(30)
    assert len(about(cluster[0], MemberFailed)) == 15


@pytest.mark.parametrize("rejects", [False, True])
def test_a_member_that_is_cut_off_alone_keeps_most_others_for_long(rejects, seed):
    cluster = started(18, seed)
    cluster.block([0], range(18), rejects=rejects)
    cluster.block(range(18), [0], rejects=rejects)
    cluster.advance(40)
    assert not about(cluster[0], MemberSilent)
    assert len(about(cluster[0], MemberFailed)) <= 5


@pytest.mark.parametrize("seconds", [10, 20, 21, 22, 23])
def test_two_members_that_return_from_a_cut_do_not_spread_their_verdicts(seconds, seed):
    pool = at_rest(18, seed)
    for one, other in (0, 1), (1, 0):
        pool.engine.cut(one, other)
    pool.engine.log("failed")
    for side, duration in (1, seconds), (0, 10):
        pool.engine.side(0, side)
        pool.engine.side(1, side)
        pool.run(duration * 10**9)
    assert {member for _, node, _, member, _ in pool.engine.take_log() if node > 1} <= {0, 1}


def test_members_that_only_tcp_reaches_are_not_taken_for_lost(seed):
    cluster = started(10, seed)
    block(cluster, [0, 1], range(2, 10), only="udp")
    block(cluster, range(2, 10), [0, 1], only="udp")
    cluster.crash(9)
    cluster.advance(60)
    for node in cluster.nodes[:2]:
        verdicts = about(node, MemberSilent) + about(node, MemberFailed)
        assert {event.member.name for event in verdicts} <= {"node-9"}
