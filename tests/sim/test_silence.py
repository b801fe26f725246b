"""A machine that answers nobody is silent for all within half a second, and seldom by mistake.

`python -m bench.reports.silence_faults` has the long form.
"""

from __future__ import annotations

from statistics import median

import pytest

from bench.reports.silence_faults import (
    UNPLUGGED,
    at_rest,
    packets_at_rest,
    suffer,
    time_to_know,
    until_all_know,
)
from gossip import (
    Config,
    MemberAnswers,
    MemberFailed,
    MemberJoined,
    MemberSilent,
    NodeConfig,
    QueryReceived,
    Status,
)
from gossip.sim import Simulation
from tests.support.core_settings import SECOND


def started(size: int, seed: int = 1, config: Config | None = None) -> Simulation:
    cluster = Simulation(size, seed=seed, config=config)
    cluster.start()
    cluster.advance(15)
    return cluster


def story(cluster: Simulation, node: int, about: int) -> list[type]:
    kinds = MemberSilent | MemberAnswers | MemberFailed
    events = [event for event in cluster[node].events if isinstance(event, kinds)]
    return [type(event) for event in events if event.member.name == cluster[about].name]


@pytest.mark.slow
@pytest.mark.parametrize(("size", "runs"), [(2, 20), (3, 20), (10, 20), (30, 20), (1000, 3)])
def test_all_know_of_a_lost_host_within_six_tenths_of_a_second(size: int, runs: int) -> None:
    longest = {2: 1.25, 3: 0.75}.get(size, 0.6)  # fewer listeners get fewer pulses
    assert max(time_to_know(size, seed) for seed in range(1, runs + 1)) < longest


@pytest.mark.slow
@pytest.mark.parametrize("size", [10, 30])
@pytest.mark.parametrize("fault", ["cable", "stop"])
def test_a_member_that_came_back_gets_more_time_but_is_back_at_once(size, fault, seed) -> None:
    pool = at_rest(size, seed)
    (victim,) = pool.choose(1)
    for least, most in ((0.2, 0.6), (0.38, 1.2), (0.76, 2.2), (1.52, 2.2), (1.52, 2.2)):
        if fault == "cable":
            pool.engine.side(victim, UNPLUGGED)
        else:
            pool.engine.pause(victim, 2_300_000_000)
        assert least < until_all_know(pool, victim, ["silent"], range(size)) < most
        pool.engine.side(victim, 0)
        pool.run(max(pool.engine.paused_until(victim) - pool.engine.now - 1, 0))
        assert until_all_know(pool, victim, ["answers"], range(size)) < 0.5
        pool.run(20 * SECOND)
    assert pool.engine.counts()["failed"] == 0
    pool.run(1800 * SECOND)
    pool.crash(victim)
    assert until_all_know(pool, victim, ["silent"], range(size)) < 0.6


@pytest.mark.parametrize("size", [2, 10, 100, pytest.param(300, marks=pytest.mark.slow)])
def test_a_node_at_rest_sends_at_most_six_packets_a_second(size: int) -> None:
    assert 3 < packets_at_rest(size, 30) < 6


@pytest.mark.slow
@pytest.mark.parametrize(
    "fault", ["none", "5 % of packets lost", "an eighth runs 10 ms in each 100 ms"]
)
def test_members_that_answer_are_never_silent(fault: str, seed: int) -> None:
    assert suffer(fault, seed)[:2] == (0, 0)


def test_a_node_that_is_cut_off_calls_nobody_silent(seed: int) -> None:
    outcome = suffer("the whole network is down for 3 s, every 20 s", seed, 60)
    assert outcome.silences == 0


def test_stalls_make_members_silent_and_fail_nobody(seed: int) -> None:
    outcome = suffer("each process stalls 1 s, about every 50 s", seed, 60)
    assert (outcome.failed, outcome.wrong) == (0, 0)
    assert outcome.silences > 5


@pytest.mark.slow
def test_a_pool_of_which_a_third_stalls_again_and_again_soon_stops_telling(seed: int) -> None:
    pool = at_rest(30, seed)
    silences = []
    for _ in range(10):
        before = pool.engine.counts()["silent"]
        for node in range(10):
            pool.engine.pause(node, 2_500_000_000)
        pool.run(4 * SECOND)
        silences.append(pool.engine.counts()["silent"] - before)
    assert silences[0] >= 10 * 20
    assert sum(silences[5:]) < silences[0]


@pytest.mark.slow
def test_all_know_soon_that_a_third_of_the_pool_is_gone(seed: int) -> None:
    pool = at_rest(100, seed)
    for node in range(30):
        pool.crash(node)
    pool.run(3 * SECOND)
    assert {swim.stats()["members_silent"] for swim in pool.swims[30:]} == {30}


@pytest.mark.parametrize("victim", [0, 29], ids=["without", "with"])
def test_members_without_the_ability_are_found_too_and_hear_nothing_of_it(victim: int) -> None:
    times = []
    for seed in range(1, 10):
        pool = at_rest(30, seed, without=15)
        pool.engine.side(victim, UNPLUGGED)
        times.append(until_all_know(pool, victim, ["silent"], range(15, 30)))
        pool.engine.side(victim, 0)
        assert until_all_know(pool, victim, ["answers"], range(15, 30)) < 0.5
        assert [swim.stats()["silences"] for swim in pool.swims[:15]] == [0] * 15
    assert median(times) < 1.3


def test_a_single_node_among_members_without_the_ability_finds_its_neighbours(seed: int) -> None:
    pool = at_rest(4, seed, without=3)
    pool.crash(0)
    assert until_all_know(pool, 0, ["silent"], [3]) < 2


@pytest.mark.parametrize("off", [{"crash_evidence": 0}, {"disable_tcp_pings": 1}])
def test_it_needs_no_connections(off: dict[str, int], seed: int) -> None:
    pool = at_rest(10, seed, **off)
    pool.crash(0)
    assert until_all_know(pool, 0, ["silent"], range(10)) < 0.6


def test_a_host_that_sends_but_does_not_hear_is_silent_and_stays_so(seed: int) -> None:
    pool = at_rest(10, seed)
    pool.engine.line(0, loss_in=1)
    assert until_all_know(pool, 0, ["silent", "failed"], range(10)) < 10
    pool.run(SECOND)
    assert pool.engine.counts()["silent"] == 9
    assert pool.engine.counts()["answers"] == 0


def test_a_member_that_only_tcp_reaches_is_not_silent(seed: int) -> None:
    pool = at_rest(10, seed)
    for one, other in ((0, 1), (1, 0)):
        pool.engine.cut(one, other, streams=False)
    pool.engine.side(0, 1)
    pool.run(120 * SECOND)
    assert pool.swims[1].stats()["probes_saved_by_tcp"] > 0
    assert pool.engine.counts()["silent"] == 0


def test_a_crashed_host_resets_no_stream_and_a_killed_process_does(seed: int) -> None:
    pool = at_rest(10, seed)
    pool.crash(0)
    pool.run(30 * SECOND)
    assert sum(swim.stats()["watches_ended"] for swim in pool.swims[1:]) == 0
    pool.kill(1)
    pool.run(SECOND)
    assert sum(swim.stats()["watches_ended"] for swim in pool.swims[2:]) == 3


@pytest.mark.parametrize("kind", [Config, NodeConfig])
def test_users_are_told_and_the_status_stays(kind: type[Config], seed: int) -> None:
    cluster = started(5, seed, kind())
    incarnation = cluster[0].member(4).incarnation
    cluster.pause(4, 0.7)
    cluster.advance(0.6)
    member = cluster[0].member(4)
    assert (member.silent, member.status, member.as_dict()["silent"]) == (True, Status.ALIVE, True)
    cluster.advance(0.2)
    member = cluster[0].member(4)
    assert (member.silent, member.incarnation) == (False, incarnation)
    assert "silent" not in member.as_dict()
    cluster.crash(4)
    cluster.wait_until(lambda: cluster[0].status(4) is Status.FAILED)
    assert story(cluster, 0, 4) == [MemberSilent, MemberAnswers, MemberSilent, MemberFailed]
    assert not cluster[0].member(4).silent


def test_the_setting_turns_it_off_and_follows_the_probe_timeout() -> None:
    cluster = started(5, config=Config(silence_timeout=0))
    cluster.crash(4)
    cluster.advance(30)
    assert story(cluster, 0, 4) == [MemberFailed]
    profiles = Config.lan(), Config.wan(), Config.local(), Config(probe_timeout=0.01)
    timeouts = [each.settings()["silence_timeout_ns"] / SECOND for each in profiles]
    assert timeouts == [0.2, 1.2, 0.08, 0.08]


def test_a_silence_ends_for_users_even_if_failure_and_return_are_coalesced_away() -> None:
    cluster = started(5, config=NodeConfig(coalesce_period=60, quiescent_period=50))
    cluster.advance(120)
    cluster.pause(4, 15)
    cluster.advance(120)
    assert story(cluster, 0, 4) == [MemberSilent, MemberAnswers]
    assert sum(isinstance(event, MemberJoined) for event in cluster[0].events) == 5


@pytest.mark.parametrize("after", [0, 0.6], ids=["meanwhile", "before"])
@pytest.mark.parametrize(
    ("chosen", "answers"),
    [({}, 4), ({"role": "web"}, 1), ({"nodes": ["node-3", "node-4"]}, 2), ({"zone": "b"}, 1)],
    ids=["all", "tags", "named", "alone"],
)
def test_a_query_waits_for_a_silent_member_only_if_it_is_named_or_alone(chosen, answers, after):
    cluster = started(5, config=NodeConfig())
    for node in cluster.living:
        node.on_event(lambda event: isinstance(event, QueryReceived) and event.respond(b"here"))
    cluster[3].set_tags({"role": "web"})
    cluster[4].set_tags({"role": "web", "zone": "b"})
    cluster.advance(5)
    cluster.pause(4, 1.5)
    cluster.advance(after)
    query = cluster[0].query("who", timeout=10, **chosen)
    cluster.advance(2)
    assert (query.over, len(query.responses())) == (True, answers)
