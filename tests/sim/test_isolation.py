"""A node that hears from nobody at all says so, long before its member list is right."""

from __future__ import annotations

from typing import Any

import pytest

from gossip import Isolated, IsolationEnded
from gossip.sim import SimulatedNode, Simulation

from .clusters import block, started


def told(node: SimulatedNode) -> list[Any]:
    return [event for event in node.events if isinstance(event, Isolated | IsolationEnded)]


def nobody_else_says_so(cluster: Simulation) -> bool:
    return not any(told(node) for node in cluster.nodes[1:])


@pytest.mark.parametrize("size", [3, 4, 10, pytest.param(64, marks=pytest.mark.slow)])
def test_who_is_cut_off_from_all_others_knows_it_within_seconds(size: int) -> None:
    cluster = started(size, 1)
    node = cluster[0]
    cluster.partition({0}, range(1, size))
    cluster.advance(4)
    assert not node.isolated
    cluster.wait_until(lambda: node.isolated, within=6)
    cluster.advance(60)
    assert node.isolated
    cluster.heal()
    cluster.wait_until(lambda: not node.isolated, within=60)
    began, ended = told(node)
    assert 5 <= began.silent_for <= 10
    assert 50 < ended.isolated_for < 130
    assert nobody_else_says_so(cluster)


def test_who_hears_others_over_tcp_alone_is_not_isolated() -> None:
    cluster = started(4, 1)
    block(cluster, [0], [1, 2, 3], only="udp")
    block(cluster, [1, 2, 3], [0], only="udp")
    cluster.advance(120)
    assert not told(cluster[0])


def test_of_two_nobody_can_tell_who_is_cut_off() -> None:
    cluster = started(2, 1)
    cluster.partition({0}, {1})
    cluster.advance(120)
    assert not any(told(node) for node in cluster.nodes)


def test_neither_loss_nor_a_stall_nor_a_pool_that_left_is_isolation() -> None:
    cluster = started(5, 1)
    cluster.network(loss=0.3)
    cluster.advance(600)
    cluster.network(loss=0)
    cluster.pause(0, 25)
    cluster.advance(60)
    for node in cluster.nodes[1:]:
        node.leave()
    cluster.advance(20)
    for node in cluster.nodes[1:]:
        cluster.crash(node.number)
    cluster.advance(60)
    assert not any(told(node) for node in cluster.nodes)


@pytest.mark.parametrize("size", [3, 20])
def test_a_node_that_cannot_send_is_isolated_although_packets_arrive(size: int, seed: int) -> None:
    cluster = started(size, seed)
    cluster.advance(5)
    block(cluster, [0], range(size))
    cluster.wait_until(lambda: cluster[0].isolated, within=6.1)
    cluster.advance(20)
    assert len(told(cluster[0])) == 1
    cluster.heal()
    cluster.wait_until(lambda: not cluster[0].isolated)
    assert nobody_else_says_so(cluster)
