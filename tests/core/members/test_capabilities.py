"""A member says what it understands beyond the protocol. Go members do not pass that on."""

from __future__ import annotations

import pytest

from gossip._core import decode_packet
from tests.support import wire
from tests.support.core_settings import SECOND
from tests.support.solo import Puppet, Solo

ABILITY = "capabilities"
"""Each node of this release has it."""
BIT = 1
UNKNOWN = 1 << 20
"""An ability of some later release."""


def start(**arguments: object) -> tuple[Solo, Puppet]:
    """A node, and a member whose run and abilities it knows."""
    solo = Solo.start(**arguments)
    peer = solo.puppet("peer")
    solo.hear(peer.alive(10, run=1001, can=BIT), source=peer)
    solo.forget()
    return solo, peer


def can(solo: Solo, name: bytes = b"peer") -> bool:
    return solo.swim.can(name, ABILITY)


def test_a_member_can_do_what_it_says() -> None:
    solo, _ = start()
    other = solo.puppet("other")
    assert can(solo)
    assert can(solo, b"self")
    assert not can(solo, b"other")
    assert not can(solo, b"nobody")
    solo.hear(other.alive(20, run=7), source=other)
    assert not can(solo, b"other")
    with pytest.raises(ValueError, match="capability 'flying': not one of capabilities"):
        solo.swim.can(b"peer", "flying")


@pytest.mark.parametrize("run", [0, 1001], ids=["without a generation", "with one"])
def test_who_passes_a_claim_on_without_abilities_takes_none_away(run: int) -> None:
    solo, peer = start()
    solo.hear(peer.alive(11, run=run))
    solo.hear(wire.suspect(b"peer", 12, b"x"))
    solo.hear(peer.alive(13, run=run))
    assert can(solo)
    solo.run_for(SECOND)
    passed_on = [alive for alive in solo.messages("alive", to=peer) if alive["Node"] == "peer"]
    assert {alive.body.get("Can") for alive in passed_on} == {None}


@pytest.mark.parametrize("how", ["message", "state exchange"])
def test_abilities_that_change_may_be_heard_later_than_the_rest(how: str) -> None:
    solo, peer = start()
    solo.hear(peer.alive(11, run=1001))
    if how == "message":
        solo.hear(peer.alive(11, run=1001, can=UNKNOWN))
    else:
        entry = peer.entry(incarnation=11, run=1001, can=UNKNOWN)
        solo.dial(wire.push_pull([entry]), ends=True)
    assert not can(solo)
    assert solo.events == []


def test_another_process_has_other_abilities() -> None:
    solo, peer = start()
    solo.hear(peer.alive(20, run=1002))
    assert not can(solo)


@pytest.mark.parametrize("run", [0, 1001, 1002])
def test_who_was_gone_keeps_its_abilities_only_if_it_is_the_same_process(run: int) -> None:
    solo, peer = start()
    solo.hear(wire.dead(b"peer", 10, b"x"))
    solo.hear(peer.alive(11, run=run))
    assert can(solo) == (run == 1001)


def test_abilities_are_passed_on_also_those_of_later_releases() -> None:
    solo, peer = start()
    solo.hear(peer.alive(11, run=1001, can=BIT | UNKNOWN))
    solo.run_for(SECOND)
    said = {alive["Node"]: alive.body.get("Can") for alive in solo.messages("alive", to=peer)}
    assert said["peer"] == BIT | UNKNOWN
    stream = solo.dial(wire.push_pull([]), ends=True)
    entries = {
        entry["Name"]: entry for entry in wire.read_stream(stream.written, reply=True)["nodes"]
    }
    assert entries["peer"]["Can"] == BIT | UNKNOWN
    assert entries["self"]["Can"] & BIT


def test_a_claim_with_reserved_bits_alone_is_passed_on_once() -> None:
    solo, peer = start()
    solo.hear(peer.alive(11, run=1001))
    solo.run_for(10 * SECOND)
    solo.forget()
    solo.hear(peer.alive(11, run=1001, can=3 << 30))
    solo.run_for(SECOND)
    assert solo.messages("alive", to=peer) == []


def test_all_can_do_it_when_the_last_that_cannot_is_gone() -> None:
    solo, peer = start()
    assert solo.swim.all_can(ABILITY)
    old = solo.member("old")
    assert not solo.swim.all_can(ABILITY)
    solo.hear(wire.suspect(b"old", old.incarnation, b"x"))
    assert not solo.swim.all_can(ABILITY)
    solo.hear(wire.dead(b"old", old.incarnation, b"x"))
    assert solo.swim.all_can(ABILITY)
    solo.hear(old.alive(old.incarnation + 1, run=5, can=BIT))
    solo.hear(wire.dead(b"peer", 10, b"peer"))
    assert solo.swim.all_can(ABILITY)
    solo.hear(peer.alive(30))
    assert not solo.swim.all_can(ABILITY)


def test_a_node_can_begin_and_cease_to_have_an_ability() -> None:
    solo, peer = start(cannot=[ABILITY])
    assert not can(solo, b"self")
    assert not solo.swim.all_can(ABILITY)
    before = solo.incarnation()
    for on in (True, False):
        solo.forget()
        request = solo.swim.change_ability(ABILITY, on, solo.now)
        solo.run_for(SECOND)
        assert can(solo, b"self") == solo.swim.all_can(ABILITY) == on
        assert ("done", request, None, 0) in solo.events
        own = [alive for alive in solo.messages("alive", to=peer) if alive["Node"] == "self"]
        assert {alive.body.get("Can", 0) & BIT for alive in own} == {BIT * on}
    assert solo.incarnation() == before + 2


def test_the_decoder_shows_them() -> None:
    _solo, peer = start()
    assert decode_packet(peer.alive(can=5))["message"]["body"]["Can"] == 5
