"""A name at two addresses: two nodes, or one that has come back elsewhere (docs/failures.md)."""

from __future__ import annotations

from typing import Any

import pytest

from gossip._core import Identities
from tests.support import wire
from tests.support.core_settings import MILLISECOND, SECOND
from tests.support.solo import Puppet, Solo
from tests.support.wire import Message

OWN = {"name": b"self", "addr": bytes((10, 0, 0, 1)), "port": 7946}


def in_order(solo: Solo, *, since: int = 0, to: Puppet | None = None) -> list[list[Message]]:
    """The dead and alive messages of each packet."""
    packets = solo.packets(since=since, to=to)
    found = [
        [each for each in packet.messages if each.kind in ("dead", "alive")] for packet in packets
    ]
    return [messages for messages in found if messages]


# Two nodes.


def test_another_node_with_a_members_name_is_one_conflict() -> None:
    solo = Solo.start()
    peer = solo.member("peer", meta=b"first")
    other = solo.puppet("peer", meta=b"second")
    solo.forget()
    for incarnation in (1, 2, 9):
        solo.hear(other.alive(incarnation), source=other)
    solo.run_for(SECOND)
    (event,) = solo.events
    assert event[0] == "conflict"
    assert event[1][:4] == (b"peer", peer.ip, 7946, b"first")
    assert event[2:5] == (other.ip, 7946, b"second")
    assert (solo.state(b"peer"), solo.incarnation(b"peer")) == ("alive", 1)


def test_another_node_with_our_own_name_is_one_conflict() -> None:
    solo = Solo.start()
    twin = solo.puppet("self")
    solo.forget()
    for incarnation in (1, 5):
        solo.hear(twin.alive(incarnation), source=twin)
    solo.run_for(SECOND)
    (event,) = solo.events
    assert (event[0], event[1][0], event[2]) == ("conflict", b"self", twin.ip)
    assert (solo.incarnation(), solo.swim.health_score) == (1, 0)
    assert not solo.messages("dead")


def test_each_other_address_is_a_conflict_of_its_own() -> None:
    solo = Solo.start()
    solo.member("peer")
    others = [solo.puppet("peer", port=port) for port in (7946, 7947, 7948)]
    for _ in range(3):
        for other in others:
            solo.hear(other.alive(9))
    solo.run_for(SECOND)
    assert len(solo.events_of("conflict")) == 3


def test_a_conflict_that_lasts_is_told_once_a_minute() -> None:
    solo = Solo.start(max_members=10)
    solo.member("peer")
    others = [solo.puppet("peer") for _ in range(200)]
    for _ in range(15):
        for other in others:
            solo.hear(other.alive(9))
        solo.run_for(10 * SECOND)
    assert len(solo.events_of("conflict")) == 3 * len(others)


@pytest.mark.parametrize("ask_claimed", [0, 1])
def test_a_conflict_leaves_nothing_behind(ask_claimed: int) -> None:
    identities = Identities()
    solo = Solo.start(identities=identities, ask_claimed=ask_claimed)
    solo.member("peer")
    other, before = solo.puppet("peer"), len(identities)
    solo.hear(other.alive(9))
    for port in range(1, 300):  # more than are asked at once
        solo.hear(other.alive(9, port=port))
    solo.run_for(10 * SECOND)
    assert solo.events_of("conflict")
    assert len(identities) == before


def test_the_two_forms_of_one_ipv4_address_are_a_conflict() -> None:
    """Protocol §12.1: addresses are compared as raw bytes."""
    solo = Solo.start()
    peer = solo.member("peer")
    solo.hear(peer.alive(2, addr=bytes(10) + b"\xff\xff" + peer.ip))
    solo.run_for(SECOND)
    assert solo.kinds()[-1] == "conflict"
    assert solo.row(b"peer")[1] == peer.ip


# A member that has come back elsewhere.


def moved(state: str = "alive", ask_claimed: int = 1, **old: Any) -> tuple[Solo, Puppet, Puppet]:
    """A member that does not answer any more, and the same name at an address that does."""
    solo = Solo.start(ask_claimed=ask_claimed)
    former = solo.member("peer", incarnation=7, **old)
    solo.members(3)
    former.answers = False
    if state == "dead":
        solo.hear(wire.dead(b"peer", 7, b"x"))
    solo.forget()
    return solo, former, solo.puppet("peer", incarnation=9)


@pytest.mark.parametrize("state", ["alive", "dead"])
def test_who_is_silent_at_the_old_address_is_taken_at_the_new_one(state: str) -> None:
    solo, _, again = moved(state)
    solo.hear(again.alive())
    assert solo.row(b"peer")[1] != again.ip
    solo.run_for(1100 * MILLISECOND)
    assert (solo.row(b"peer")[1], solo.state(b"peer")) == (again.ip, "alive")
    told = [event[0] for event in solo.events if b"peer" in event[1]]
    assert told == (["left", "joined"] if state == "alive" else ["joined"])


@pytest.mark.parametrize("state", ["alive", "dead"])
def test_the_check_keeps_the_generation_and_the_capabilities(state: str) -> None:
    solo, _, again = moved(state)
    solo.hear(again.alive(run=77, can=3))
    solo.run_for(2 * SECOND)
    forwarded = [each for each in solo.messages("alive") if each["Incarnation"] == 9]
    assert {(each.body.get("Run"), each.body.get("Can")) for each in forwarded} == {(77, 3)}


@pytest.mark.parametrize(
    ("leave", "incarnation", "ask_claimed", "is_accepted"),
    [
        pytest.param(wire.dead(b"peer", 7, b"peer"), 9, 1, True, id="its leave"),
        pytest.param(wire.dead(b"peer", 6, b"peer"), 9, 1, False, id="an older leave"),
        pytest.param(wire.dead(b"peer", 7, b"x"), 9, 1, False, id="an accusation"),
        pytest.param(wire.dead(b"peer", 9, b"peer"), 9, 1, False, id="the address that left"),
        pytest.param(wire.dead(b"peer", 7, b"peer"), 9, 0, False, id="memberlist's rules"),
    ],
)
def test_the_new_address_of_a_failed_member_needs_no_check_after_its_leave(
    leave: bytes, incarnation: int, ask_claimed: int, is_accepted: bool
) -> None:
    solo, _, again = moved("dead", ask_claimed)
    solo.hear(leave)
    assert solo.state(b"peer") == "dead"
    solo.hear(again.alive(incarnation))
    assert (solo.row(b"peer")[1] == again.ip) == is_accepted


def test_an_earlier_leave_does_not_replace_the_check() -> None:
    solo, _, again = moved("dead")
    solo.hear(wire.dead(b"peer", 7, b"peer"))
    solo.run_for(MILLISECOND)
    solo.hear(again.alive())
    assert solo.row(b"peer")[1] != again.ip


def test_a_move_is_passed_on_with_the_goodbye_before_it() -> None:
    """Who holds the former run takes the new one by this alone, also where nobody asks."""
    solo, _, again = moved()
    solo.hear(again.alive())
    solo.run_for(SECOND)
    solo.forget()
    solo.run_for(SECOND)
    about = [[each for each in packet if each["Node"] == "peer"] for packet in in_order(solo)]
    pairs = [[(each.kind, each["Incarnation"]) for each in packet] for packet in about if packet]
    assert pairs
    assert {*map(tuple, pairs)} == {(("dead", 7), ("alive", 9))}
    library = Solo.start(ask_claimed=0)
    library.member("peer", incarnation=7)
    packet = next(p for p in solo.packets() if any(m.kind == "dead" for m in p.messages))
    library.hear_packet(packet.data)
    assert library.row(b"peer")[1] == again.ip


def test_a_claim_from_an_address_that_is_silent_moves_nobody() -> None:
    solo, _, again = moved()
    again.answers = False
    solo.hear(again.alive())
    solo.run_for(1100 * MILLISECOND)
    assert solo.row(b"peer")[1] != again.ip
    assert not solo.events_of("conflict")


def test_who_takes_the_connection_and_says_nothing_may_only_stand_still() -> None:
    solo, former, again = moved(dialled="accept")
    solo.hear(again.alive())
    solo.run_for(1100 * MILLISECOND)
    assert solo.row(b"peer")[1] == former.ip


def test_whom_only_others_reach_is_not_gone() -> None:
    solo, former, again = moved()
    helper = solo.puppets[solo.row(b"peer-0")[1], 7946]

    def relay() -> None:
        for ping in solo.messages("indirectPing", to=helper):
            assert ping["Target"] == former.ip
            solo.hear(wire.ack(ping["SeqNo"]), source=helper)

    solo.later(600 * MILLISECOND, relay)
    solo.hear(again.alive())
    solo.run_for(1100 * MILLISECOND)
    assert solo.row(b"peer")[1] == former.ip


def test_who_suspects_a_former_run_is_told_of_the_move() -> None:
    solo, _, again = moved()
    solo.hear(again.alive())
    solo.run_for(10 * SECOND)
    accuser = solo.puppets[solo.row(b"peer-0")[1], 7946]
    now = solo.now
    solo.hear(wire.suspect(b"peer", 7, b"peer-0"), source=accuser)
    solo.run_for(0)
    (first,), (goodbye, alive) = in_order(solo, since=now, to=accuser)
    assert first == goodbye
    assert (goodbye.kind, goodbye["Incarnation"], goodbye["From"]) == ("dead", 7, "peer")
    assert (alive.kind, alive["Addr"]) == ("alive", again.ip)
    solo.hear(wire.suspect(b"peer-1", 0, b"peer-0"), source=accuser)
    solo.run_for(0)
    assert len(in_order(solo, since=now, to=accuser)) == 2, "it never moved"


def test_who_pings_from_another_address_is_asked_for_its_state() -> None:
    """A library node says nothing for its former run, and no gossip of it may have come here."""
    solo, former, again = moved()
    again.dialled = "accept"
    again.serve = lambda data: wire.push_pull([again.entry()])
    for number in range(5):
        solo.hear(again.ping(number, b"self"), source=again)
        solo.hear(former.ping(number, b"self"), source=former)
    (stream,) = solo.dialled
    assert (stream.ip, stream.port) == (again.ip, again.port)
    solo.run_for(1100 * MILLISECOND)
    assert solo.row(b"peer")[1] == again.ip


# This node has come back elsewhere.


class Seed:
    """A peer whose table holds this node's former run, until it is told of the new one."""

    def __init__(self, solo: Solo, state: int = wire.STATE_ALIVE, **former: Any) -> None:
        self.solo = solo
        self.own: dict[str, Any] | None = None
        self.former = solo.puppet("self", **({"answers": False} | former))
        self.puppet = solo.puppet("seed", dialled="accept", serve=self.serve)
        self.entry = self.former.entry(state)
        self.calls: list[int] = []

    def serve(self, data: bytes) -> bytes | None:
        if data[:1] == bytes((wire.PING,)):
            return None
        self.calls.append(self.solo.now)
        return wire.push_pull([self.puppet.entry(), self.entry])

    def join(self) -> None:
        self.solo.swim.join(self.puppet.ip, self.puppet.port, b"seed", self.solo.now)
        self.solo.collect()

    def learns(self) -> None:
        """It holds the new run now."""
        self.entry = wire.push_node(**OWN, incarnation=self.solo.incarnation())


def test_a_newcomer_says_goodbye_for_its_former_run() -> None:
    solo = Solo.start()
    seed = Seed(solo, incarnation=7)
    seed.join()
    solo.run_for(900 * MILLISECOND)
    assert not solo.messages("dead")
    assert not [each for each in solo.messages("alive", to=seed.puppet) if each["Node"] == "self"]
    solo.run_for(200 * MILLISECOND)
    assert solo.incarnation() == 8
    (goodbye,) = in_order(solo, to=seed.puppet, since=solo.now - 200 * MILLISECOND)[0]
    assert (goodbye.kind, goodbye["Node"], goodbye["From"]) == ("dead", "self", "self")
    assert goodbye["Incarnation"] == 7
    solo.run_for(SECOND)
    goodbye, alive = in_order(solo, to=seed.puppet)[-1]
    assert (goodbye.kind, alive.kind) == ("dead", "alive")
    assert (alive["Addr"], alive["Incarnation"]) == (OWN["addr"], 8)
    assert not solo.events_of("conflict")


def test_it_calls_its_seeds_until_they_hold_it() -> None:
    solo = Solo.start(push_pull_interval_ns=0, heal_interval_ns=0)
    seed = Seed(solo, wire.STATE_DEAD)
    seed.join()
    solo.run_for(100 * SECOND)
    pauses = [round((b - a) / SECOND) for a, b in zip(seed.calls, seed.calls[1:], strict=False)]
    assert pauses == [1, 1, 2, 4, 8, 15, 15, 15, 15, 15]
    assert not in_order(solo, to=seed.puppet, since=solo.now - 30 * SECOND), "it would be refused"
    seed.learns()
    solo.run_for(100 * SECOND)
    assert len(seed.calls) == 13, "once to see it, and once for what was missed meanwhile"


def test_a_newcomer_whose_name_is_taken_says_nothing() -> None:
    solo = Solo.start()
    seed = Seed(solo, incarnation=7, answers=True)
    seed.join()
    solo.run_for(20 * SECOND)
    assert len(solo.events_of("conflict")) == 1
    assert not solo.messages("dead")
    assert len(seed.calls) == 1


def test_a_newcomer_whose_former_run_may_only_stand_still_waits_for_the_pool() -> None:
    solo = Solo.start()
    seed = Seed(solo, incarnation=7, dialled="accept")
    seed.join()
    solo.run_for(30 * SECOND)
    assert not solo.messages("dead")
    seed.entry = seed.former.entry(wire.STATE_DEAD)
    solo.run_for(30 * SECOND)
    assert solo.messages("dead")
