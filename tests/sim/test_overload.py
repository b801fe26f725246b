"""Overload does not feed itself. `python -m bench.reports.overload` has more seeds."""

from __future__ import annotations

import pytest

from bench.reports.overload import formed, packets_beside_stalls, starve
from bench.reports.silence_faults import at_rest, until_all_know
from tests.support.core_settings import SECOND


@pytest.mark.slow
def test_a_starved_pool_is_at_rest_within_twenty_seconds(seed: int) -> None:
    recovery = starve(200, seed)
    assert recovery.seconds <= 20
    assert recovery.failed == 0


@pytest.mark.slow
def test_silence_detection_adds_at_most_half_to_the_packets_when_a_quarter_keeps_stalling() -> None:
    plain = packets_beside_stalls(200, 50, 1, silence_timeout_ns=0)
    assert packets_beside_stalls(200, 50, 1) <= 1.5 * plain


@pytest.mark.slow
def test_a_lost_host_is_noticed_during_an_overload_and_as_soon_as_ever_after_it(seed: int) -> None:
    pool = at_rest(30, seed)
    for _ in range(5):
        for node in range(10):
            pool.engine.pause(node, 2_500_000_000)
        pool.run(3 * SECOND)
    pool.crash(29)
    assert until_all_know(pool, 29, ["silent", "failed"], range(29)) < 10
    pool.run(90 * SECOND)
    pool.crash(28)
    assert until_all_know(pool, 28, ["silent"], range(28)) < 0.6


def test_the_last_member_marks_killed_peers_as_failed_while_its_probes_are_slowed(seed) -> None:
    pool = at_rest(3, seed)
    pool.engine.delay("uniform", 450_000_000, 451_000_000)
    pool.run(40 * SECOND)
    pool.engine.delay("uniform", 100_000, 500_000)
    pool.engine.log("failed")
    pool.engine.take_log()
    pool.kill(1)
    pool.kill(2)
    pool.run(60 * SECOND)
    assert {about for *_, about, _ in pool.engine.take_log()} == {1, 2}


def test_an_idle_node_has_no_gossip_timer() -> None:
    pool = formed(5, 1)
    pool.run(10 * SECOND)
    next_timers = set()
    for _ in range(100):
        pool.run(SECOND // 50)
        next_timers |= {swim.next_deadline()[1] for swim in pool.swims}
    assert "probe_interval" in next_timers
    assert "gossip" not in next_timers
