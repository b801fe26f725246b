"""A crashed process is known by what its host refuses, confirmed by helpers, and not by silence."""

from __future__ import annotations

from typing import Any

import pytest

from tests.support import wire
from tests.support.core_settings import EPOCH, MILLISECOND, SECOND
from tests.support.solo import ROUND_TRIP, Puppet, Solo

PROBE_INTERVAL = SECOND
CLOCK_SECONDS = 50_000_000  # an incarnation as a process of ours begins with
EXCUSED = 600 * SECOND
FIRST, AGAIN = 1001, 1002  # two processes of one name
GRACE = 50 * MILLISECOND


def quiet(**changes: Any) -> Solo:
    """A node that sends no gossip, which would be refused as well."""
    return Solo.start(**{"gossip_interval_ns": 0, "crash_evidence": 1} | changes)


def probing(helpers: int = 3, run: int = 0, **changes: Any) -> tuple[Solo, Puppet]:
    """A node that has just pinged a member whose process is gone. run: that process, if it said
    so."""
    for seed in range(1, 100):
        solo = quiet(seed=seed, **changes)
        solo.members(helpers)
        target = solo.member("target", gone=True, incarnation=CLOCK_SECONDS)
        solo.hear(target.alive(run=run))
        solo.run_until(EPOCH + PROBE_INTERVAL)
        if solo.packets("ping", to=target):
            return solo, target
    raise AssertionError("no seed probes the target first")


def refuse(solo: Solo, target: Puppet) -> None:
    """A packet of any kind was refused."""
    solo.swim.refused(target.ip, target.port, solo.now)
    solo.collect()


def time_of(solo: Solo, kind: str) -> int:
    """When the only event of a kind was told, from the ping on."""
    (at,) = [i for i, event in enumerate(solo.events) if event[0] == kind]
    return solo.event_times[at] - EPOCH - PROBE_INTERVAL


@pytest.mark.parametrize("helpers", [0, 1, 3])
def test_a_member_that_refuses_everybody_is_suspected_at_once_and_failed_soon(helpers: int) -> None:
    solo, target = probing(helpers)
    solo.run_for(5 * SECOND)
    assert time_of(solo, "suspected") <= 4 * ROUND_TRIP
    assert time_of(solo, "failed") - time_of(solo, "suspected") == GRACE
    assert solo.events_of("failed", target.name)[0][5] == "crashed"
    assert solo.swim.health_score == 0


@pytest.mark.parametrize(
    "how", ["a helper reaches it", "a helper says nothing", "TCP is open", "TCP is turned off"]
)
def test_nobody_is_accused_while_anything_speaks_for_it(how: str) -> None:
    solo, _ = probing(disable_tcp_pings=int(how == "TCP is turned off"))
    helper = next(iter(solo.puppets.values()))
    if how == "a helper reaches it":
        solo.later(ROUND_TRIP + 1, lambda: answer(solo, helper, wire.ack))
    elif how == "a helper says nothing":
        helper.relays = False
    elif how == "TCP is open":
        solo._answer_dial = lambda stream: None  # type: ignore[method-assign]
    solo.run_for(PROBE_INTERVAL - 1)
    assert not solo.events_of("suspected")
    assert solo.swim.stats()["crashes_seen"] == 0


def answer(solo: Solo, helper: Puppet, message: Any) -> None:
    number = solo.messages("indirectPing")[0]["SeqNo"]
    solo.hear(message(number), source=helper)


def test_a_nack_that_comes_twice_is_that_of_one_helper() -> None:
    solo, _ = probing()
    first, second, third = list(solo.puppets.values())[:3]
    for helper in (first, second, third):
        helper.relays = False
    solo.run_for(2 * ROUND_TRIP)
    for helper in (first, first, second, second):
        answer(solo, helper, wire.nack)
    solo.run_for(ROUND_TRIP)
    assert not solo.events_of("suspected")
    answer(solo, third, wire.nack)
    solo.run_for(0)
    assert solo.events_of("suspected")


def accused(run: int = 0) -> tuple[Solo, Puppet]:
    solo, target = probing(run=run)
    solo.run_while(lambda: not solo.events_of("suspected"), limit=SECOND)
    return solo, target


def test_who_refutes_is_excused_for_ten_minutes() -> None:
    solo, target = accused()
    solo.hear(target.alive(CLOCK_SECONDS + 1), source=target)
    ((_, member, seconds),) = solo.events_of("excused")
    assert (member[0], seconds) == (target.name, 600)
    assert solo.swim.stats()["crashes_refuted"] == 1
    solo.forget()
    solo.run_for(10 * SECOND)
    assert time_from(solo, "suspected") >= PROBE_INTERVAL - 10 * MILLISECOND  # the old way
    solo.hear(target.alive(CLOCK_SECONDS + 2), source=target)
    target.gone = False
    solo.run_for(EXCUSED)
    solo.forget()
    target.gone = True
    solo.run_for(20 * SECOND)
    assert solo.events_of("failed", target.name)[0][5] == "crashed"


def time_from(solo: Solo, kind: str) -> int:
    """From the last ping before an event until that."""
    at = solo.event_times[[event[0] for event in solo.events].index(kind)]
    return at - max(packet.at for packet in solo.packets("ping") if packet.at < at)


def test_a_new_process_at_the_address_needs_no_excuse() -> None:
    solo, target = accused()
    solo.hear(target.alive(CLOCK_SECONDS + 1000), source=target)
    solo.run_for(5 * SECOND)
    assert not solo.events_of("excused")
    assert [event[5] for event in solo.events_of("failed", target.name)] == ["crashed"]


@pytest.mark.parametrize("run", [FIRST, AGAIN])
@pytest.mark.parametrize("later", [False, True], ids=["at once", "later"])
def test_who_refutes_is_excused_only_if_it_is_the_same_process(run: int, later: bool) -> None:
    solo, target = accused(FIRST)
    if later:  # a Go member has passed it on
        solo.hear(target.alive(CLOCK_SECONDS + 1))
        assert not solo.events_of("excused")
    solo.hear(target.alive(CLOCK_SECONDS + 1, run=run))
    assert len(solo.events_of("excused")) == (run == FIRST)


def test_a_process_that_soon_runs_again_at_another_address_needs_no_excuse() -> None:
    solo, target = accused(FIRST)
    solo.run_for(SECOND)
    again = solo.puppet("target", incarnation=CLOCK_SECONDS + 4)
    solo.hear(again.alive(run=AGAIN), source=again)
    solo.run_for(SECOND)
    solo.hear(again.alive(run=AGAIN), source=again)
    again.gone = True
    solo.run_for(10 * SECOND)
    assert not solo.events_of("excused")
    assert [event[5] for event in solo.events_of("failed", target.name)] == ["crashed"] * 2


@pytest.mark.parametrize("refutes_first", [False, True])
def test_a_crash_is_detected_at_the_new_address_of_a_member_whose_old_one_refused(
    refutes_first: bool,
) -> None:
    solo, target = accused(FIRST)
    if refutes_first:
        solo.hear(target.alive(CLOCK_SECONDS + 1, run=FIRST))
    moved = solo.puppet("target", incarnation=CLOCK_SECONDS + 2)
    solo.hear(moved.alive(run=FIRST), source=moved)
    assert solo.row(b"target")[1] == moved.ip
    moved.gone = True
    solo.run_for(10 * SECOND)
    assert [event[5] for event in solo.events_of("failed", target.name)] == ["crashed"]


def test_one_whom_any_member_reaches_has_the_time_of_other_suspects() -> None:
    solo, target = probing(helpers=6)
    solo.run_while(lambda: not solo.events_of("suspected"), limit=SECOND)
    since = solo.now
    asked = solo.messages("indirectPing", since=since)
    assert len(asked) == 3  # who had not been asked before
    (number,) = {message["SeqNo"] for message in asked}
    solo.hear(wire.ack(number), source=next(iter(solo.puppets.values())))
    target.gone, target.answers = False, False
    solo.run_for(3 * SECOND)
    assert not solo.events_of("failed")
    solo.run_for(30 * SECOND)
    assert solo.events_of("failed", target.name)[0][5] == "silent"


def test_a_refused_packet_of_any_kind_starts_a_probe_and_the_ping_is_repeated() -> None:
    solo = quiet(probe_interval_ns=3600 * SECOND)
    solo.members(3)
    target = solo.member("target", incarnation=CLOCK_SECONDS, answers=False)
    refuse(solo, target)
    solo.run_for(400 * MILLISECOND)
    began = solo.packets("ping", to=target)[0].at
    times = [(packet.at - began) // MILLISECOND for packet in solo.packets("ping", to=target)]
    assert times == [0, 2, 10, 30, 100, 300]
    target.gone = True
    refuse(solo, target)
    solo.run_for(2 * SECOND)
    assert solo.events_of("failed", target.name)[0][5] == "crashed"


def test_a_refused_push_pull_starts_a_probe() -> None:
    solo = quiet(probe_interval_ns=3600 * SECOND, push_pull_interval_ns=SECOND)
    solo.member("target", incarnation=CLOCK_SECONDS, gone=True)
    solo.run_for(5 * SECOND)
    assert solo.events_of("failed")


def test_members_that_refuse_at_the_same_time_are_probed_one_after_the_other() -> None:
    solo = quiet(probe_interval_ns=3600 * SECOND)
    solo.members(3)
    gone = [solo.member(f"gone-{number}", incarnation=CLOCK_SECONDS) for number in range(5)]
    for target in gone:
        target.gone = True
    for target in gone * 2:
        refuse(solo, target)
    solo.run_for(5 * SECOND)
    assert {event[1][0] for event in solo.events_of("failed")} == {each.name for each in gone}


def test_a_helper_passes_a_refusal_on_at_once_and_starts_no_probe() -> None:
    solo = quiet()
    asker = solo.member("asker", incarnation=CLOCK_SECONDS)
    target = solo.member("target", gone=True)
    solo.hear(wire.indirect_ping(77, target.ip, target.port, target.name, nack=True), source=asker)
    solo.run_for(ROUND_TRIP)
    assert [message["SeqNo"] for message in solo.messages("nackResp", to=asker)] == [77]
    assert len(solo.messages("ping", to=target)) == 1
    refuse(solo, target)  # a packet to the same address
    solo.run_for(400 * MILLISECOND)
    assert len(solo.messages("nackResp", to=asker)) == 1
    assert len(solo.messages("ping", to=target)) == 1


def test_a_helper_of_a_go_member_probes_itself_because_that_cannot_tell_a_refusal() -> None:
    solo = quiet()
    asker, *_ = solo.members(3)  # incarnation 1, as Go members have
    target = solo.member("target", gone=True)
    solo.hear(wire.indirect_ping(77, target.ip, target.port, target.name, nack=True), source=asker)
    solo.run_for(PROBE_INTERVAL - 1)
    assert [message["SeqNo"] for message in solo.messages("nackResp", to=asker)] == [77]
    assert solo.events_of("failed", target.name)[0][5] == "crashed"


def test_a_refusal_by_a_member_that_others_call_silent_starts_a_probe() -> None:
    solo = quiet(probe_interval_ns=3600 * SECOND)
    accuser, *_ = solo.members(3)
    target = solo.member("target", gone=True)
    solo.hear(wire.suspect(target.name, 1, accuser.name), source=accuser)
    refuse(solo, target)
    solo.run_for(SECOND)
    assert solo.events_of("failed", target.name)[0][5] == "crashed"


def test_a_helper_that_probes_the_same_member_passes_the_refusal_on_all_the_same() -> None:
    solo, target = probing()
    asker = next(iter(solo.puppets.values()))
    solo.hear(wire.indirect_ping(77, target.ip, target.port, target.name), source=asker)
    solo.run_for(ROUND_TRIP)
    assert [message["SeqNo"] for message in solo.messages("nackResp", to=asker)] == [77]
    assert solo.messages("indirectPing")


def test_a_process_that_stood_still_gives_a_suspect_its_time_again() -> None:
    solo, target = accused()
    solo.now += 900 * MILLISECOND + GRACE  # less than a stall, and the refutation waits unread
    solo.swim.tick(solo.now)
    solo.hear(target.alive(CLOCK_SECONDS + 1), source=target)
    solo.run_for(SECOND)
    assert not solo.events_of("failed")


def test_without_evidence_nothing_is_made_of_refusals() -> None:
    solo, _ = probing(crash_evidence=0)
    solo.run_for(2 * PROBE_INTERVAL)
    assert time_of(solo, "suspected") == PROBE_INTERVAL
    solo.run_for(60 * SECOND)
    assert solo.events_of("failed")[0][5] is None
    assert "Cause" not in solo.messages("dead")[0].body


@pytest.mark.parametrize(("cause", "told"), [(1, "crashed"), (2, "silent"), (9, None), (0, None)])
def test_the_cause_travels_with_the_dead_message(cause: int, told: str | None) -> None:
    solo = Solo.start()
    solo.members(3)
    solo.hear(wire.dead(b"peer-0", 1, b"peer-1", **({"Cause": cause} if cause else {})))
    assert solo.events_of("failed")[0][5] == told
    solo.run_for(SECOND)
    passed_on = solo.messages("dead")[0].body.get("Cause")
    assert passed_on == (cause if told else None)


def test_who_heard_the_accusation_knows_the_cause_where_the_dead_message_has_lost_it() -> None:
    solo = Solo.start()
    solo.members(3)
    solo.hear(wire.suspect(b"peer-0", 1, b"peer-1", Cause=1), wire.dead(b"peer-0", 1, b"peer-1"))
    assert solo.events_of("failed")[0][5] == "crashed"


def test_a_node_whose_packets_all_members_refuse_does_not_probe_them_without_end() -> None:
    solo = quiet()
    gone = [solo.member(f"gone-{number}", gone=True) for number in range(10)]
    refuse(solo, gone[0])
    solo.run_for(PROBE_INTERVAL // 2)
    assert 1 < solo.swim.stats()["probes"] <= 32


def test_helpers_that_have_crashed_too_do_not_raise_the_health_score() -> None:
    solo, target = probing()
    for helper in list(solo.puppets.values())[:2]:
        helper.gone = True
    solo.run_while(lambda: not solo.events_of("suspected", target.name), limit=SECOND)
    assert solo.swim.health_score == 0


def test_a_crashed_helper_is_not_awaited_although_a_ping_to_it_was_just_relayed() -> None:
    solo, target = probing(helpers=2)
    helper = next(iter(solo.puppets.values()))
    helper.gone = True
    request = wire.indirect_ping(77, helper.ip, helper.port, helper.name, nack=True)
    solo.hear(request, source=solo.puppet("asker"))
    solo.run_for(10 * ROUND_TRIP)
    assert solo.events_of("suspected", target.name)


@pytest.mark.parametrize(("host", "crashed"), [(1, 31), (2, 0)], ids=["here", "elsewhere"])
def test_the_last_member_trusts_only_the_refusals_of_its_own_machine(host, crashed) -> None:
    solo = quiet()
    for port in range(8000, 8031):
        worker = Puppet(b"w%d" % port, bytes((10, 0, 0, host)), port, CLOCK_SECONDS, gone=True)
        solo.puppets[worker.ip, port] = worker
        solo.hear(worker.alive())
    solo.run_for(3 * SECOND)
    assert [event[5] for event in solo.events_of("failed")] == ["crashed"] * crashed
