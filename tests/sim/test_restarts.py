"""A process that is killed and back within seconds is another one: every member is told so once."""

from __future__ import annotations

import pytest

from gossip import Config, MemberFailed, MemberJoined, NodeConfig, PartitionHealed
from gossip.sim import Simulation

from .clusters import about, failures, started

SIZE = 16
AGAIN = SIZE - 1


def told(cluster: Simulation, number: int) -> list[type]:
    """What a member was told of the one that is restarted."""
    return [
        type(event) for event in about(cluster[number], (MemberFailed, MemberJoined), AGAIN)
    ]  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("config", [Config.lan(), NodeConfig.lan()], ids=["memberlist", "serf"])
@pytest.mark.parametrize("pause", [0.01, 2.0])
def test_every_member_is_told_of_a_quick_restart_once(
    seed: int, config: Config, pause: float
) -> None:
    cluster = started(SIZE, seed, config)
    cluster.network(loss=0.05)
    for node in cluster.nodes:
        node.events.clear()
    cluster.kill(AGAIN)
    cluster.advance(pause)
    cluster.restart(AGAIN)
    cluster.advance(90)
    for number in range(AGAIN):
        assert told(cluster, number) == [MemberFailed, MemberJoined]
    assert {each.member.name for each in failures(cluster)} == {cluster[AGAIN].name}
    assert not any(isinstance(event, PartitionHealed) for event in cluster[0].events)


@pytest.mark.slow
def test_who_changes_often_is_not_restarted_until_it_is(seed: int) -> None:
    """Its incarnation is ahead of the clock then, and that of its next run behind it."""
    cluster = started(SIZE, seed)
    for number in range(100):
        cluster[AGAIN].update_meta(b"%d" % number)
        cluster.advance(0.1)
    assert not failures(cluster)
    for node in cluster.nodes:
        node.events.clear()
    cluster.kill(AGAIN)
    cluster.restart(AGAIN)
    cluster.advance(90)
    for number in range(AGAIN):
        assert told(cluster, number) == [MemberFailed, MemberJoined]


def test_a_lone_seed_that_all_know_to_have_crashed_is_called_soon(seed: int) -> None:
    cluster = started(SIZE, seed, Config.lan(crash_evidence=True))
    cluster.kill(0)
    cluster.advance(1)
    assert len(failures(cluster)) == SIZE - 1
    cluster[0].start()
    cluster.wait_until(cluster.agreed, within=20)


@pytest.mark.parametrize("kind", [Config, NodeConfig], ids=["memberlist", "serf"])
def test_a_lone_seed_that_is_restarted_hears_of_its_pool_from_who_pings_it(
    seed: int, kind: type[Config]
) -> None:
    cluster = started(SIZE, seed, kind.lan(crash_evidence=False))
    cluster.kill(0)
    cluster.advance(1)
    cluster[0].start()
    cluster.wait_until(cluster.agreed, within=10)
    assert all(failure.restarted for failure in failures(cluster))


def test_behind_its_back_nobody_takes_the_name_of_a_healthy_member(seed: int) -> None:
    cluster = Simulation(4, seed=seed)
    for node in cluster.nodes[:3]:
        node.start()
        node.join(0)
        cluster.advance(1)
    cluster.wait_until(cluster.agreed)
    cluster.kill(0)
    cluster[0].start()
    cluster.advance(5)
    pool = cluster.pool
    pool.run_core(3, pool.core(3, b"node-1"), cluster.clock)
    pool.join(3, 0)
    for _ in range(60):
        cluster.advance(1)
        for number in (0, 2):
            row = pool.swims[number].member(b"node-1")
            assert row is not None
            assert (row[1], row[5]) == (pool.addresses[1], 0)
