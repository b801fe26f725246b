"""Paths that lose large packets and say nothing, as some tunnels do
(gossip/core/swim/path_mtu.pxi)."""

from __future__ import annotations

import random

import pytest

from gossip import NodeConfig
from gossip.sim import Simulation

from .clusters import started

SIZE = 5


def talk(cluster: Simulation, events: int, *, pause: float = 0.02) -> None:
    """One node sends events of which three fill a packet."""
    for number in range(events):
        payload = random.Random(number).randbytes(400)
        cluster[0].send_event("news", payload, coalesce=False)
        cluster.advance(pause)


def narrowed(cluster: Simulation) -> int:
    return sum(node.stats()["paths_narrowed"] for node in cluster.nodes)


@pytest.mark.parametrize("size", [1400, 8000])
def test_events_come_within_seconds_where_large_packets_are_lost(size: int) -> None:
    cluster = started(SIZE, 1, NodeConfig.lan(udp_buffer_size=size))
    cluster.pool.engine.network(mtu=1200)
    talk(cluster, 100)
    cluster.wait_until(cluster.delivered, within=12)
    assert narrowed(cluster) > 0
    assert not any(node.health_score for node in cluster.nodes)


def test_who_knows_a_narrow_path_sends_nothing_large_there() -> None:
    cluster = started(SIZE, 1, NodeConfig.lan())
    cluster.pool.engine.network(mtu=1200)
    while narrowed(cluster) < SIZE * (SIZE - 1):  # who never sent much somewhere knows nothing
        talk(cluster, 100)
        cluster.advance(30)
    before = cluster.pool.engine.counts()["lost"]
    talk(cluster, 100)
    cluster.wait_until(cluster.delivered, within=2)
    assert cluster.pool.engine.counts()["lost"] - before < 10, (
        "only pings that look for a better path"
    )


def test_a_path_that_grows_is_used_again() -> None:
    cluster = started(2, 1, NodeConfig.lan())
    cluster.pool.engine.network(mtu=1200)
    talk(cluster, 10)
    cluster.wait_until(lambda: narrowed(cluster) > 0, within=20)
    before = cluster[0].stats()["large_pings_answered"]
    cluster.pool.engine.network()
    cluster.wait_until(lambda: cluster[0].stats()["large_pings_answered"] > before, within=60)


@pytest.mark.slow
def test_what_only_loses_packets_is_no_narrow_path() -> None:
    cluster = started(SIZE, 1, NodeConfig.lan())
    cluster.pool.engine.network(loss=0.1)
    talk(cluster, 600, pause=0.1)
    assert narrowed(cluster) == 0
