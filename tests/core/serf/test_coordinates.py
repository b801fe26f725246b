"""Network coordinates (Serf §14, vectors: vivaldi_traces, serf_ping_payload)."""

from __future__ import annotations

from dataclasses import astuple
from itertools import product
from math import inf, nan
from typing import Any

import pytest

from gossip import Coordinate
from gossip._core import Rng, Vivaldi, pack
from tests.support import wire
from tests.support.core_settings import MILLISECOND, SECOND, serf
from tests.support.solo import Puppet, Solo
from tests.support.vectors import Vector, ids, load

PAYLOADS = load("serf_ping_payload")


def coordinate(fields: dict[str, Any]) -> Coordinate:
    vec = tuple(float(each) for each in fields["Vec"])
    return Coordinate(vec, fields["Error"], fields["Adjustment"], fields["Height"])


def assert_near(found: Coordinate, expected: Coordinate) -> None:
    assert found.vec == pytest.approx(expected.vec, abs=1e-9)
    assert found.error == pytest.approx(expected.error, abs=1e-9)
    assert found.adjustment == pytest.approx(expected.adjustment, abs=1e-9)
    assert found.height == pytest.approx(expected.height, abs=1e-9)


def at(place: Coordinate, seed: int = 1) -> Vivaldi:
    return Vivaldi(Rng(seed), *astuple(place))


def place_of(vivaldi: Vivaldi) -> Coordinate:
    return Coordinate(*vivaldi.coordinate()[0])


def payload(place: Coordinate) -> bytes:
    names = "Vec", "Error", "Adjustment", "Height"
    return b"\x01" + pack(dict(zip(names, astuple(place), strict=True)))


def probed() -> tuple[Solo, Puppet]:
    solo = Solo.start(serf=serf())
    solo.serf.start_coordinates(1)
    return solo, solo.member("peer", answers=False)


def answer_probe(solo: Solo, peer: Puppet, data: bytes, milliseconds: int = 10) -> None:
    before = len(solo.messages("ping", to=peer))
    while len(pings := solo.messages("ping", to=peer)) == before:
        solo.run_for(SECOND // 2)
    solo.run_for(milliseconds * MILLISECOND)
    solo.hear(wire.ack(pings[-1]["SeqNo"], data), source=peer)
    solo.run_for(SECOND // 2 - milliseconds * MILLISECOND)


def read(data: bytes) -> Coordinate | None:
    solo, peer = probed()
    answer_probe(solo, peer, data)
    found = solo.serf.measured(b"peer")
    return found and Coordinate(*found[0])


@pytest.mark.parametrize("trace", load("vivaldi_traces"), ids=lambda _: "trace")
def test_a_coordinate_moves_as_the_real_one(trace: Vector) -> None:
    vivaldi = at(coordinate(trace["start"]))
    for step in trace["steps"]:
        other, before = coordinate(step["other"]), place_of(vivaldi)
        if step["distance_before_ns"] is not None:
            distance = round(before.distance(other) * 1e9)
            assert distance == pytest.approx(step["distance_before_ns"], abs=2)
        moved = vivaldi.update(step["node"], payload(other), step["rtt_ns"] / 1e9)
        assert moved != bool(step.get("rejected"))
        if moved:
            assert_near(place_of(vivaldi), coordinate(step["after"]))
        else:
            assert place_of(vivaldi) == before
    assert vivaldi.coordinate()[2] == 0


@pytest.mark.parametrize("entry", PAYLOADS, ids=ids)
def test_ping_payloads_are_read_and_written_byte_for_byte(entry: Vector) -> None:
    data, expected = bytes.fromhex(entry["hex"]), coordinate(entry["decoded"]["coordinate"])
    assert read(data) == expected
    assert at(expected).payload() == data


@pytest.mark.parametrize(
    "body",
    [
        pack([[1, -2, None, 0, 0, 0, 0, 0], 0.5, None, 3, "more"]),
        pack({"New": [{}], "Height": 3, "Error": 0.5, "Vec": [1.0, -2.0] + [0] * 6}) + b"rest",
        b"\x94" + pack([1, -2] + [0] * 6) + b"\xca\x3f\x00\x00\x00\x00\x03",
    ],
    ids=["array", "unknown and missing keys", "float of four bytes"],
)
def test_a_coordinate_is_read_in_each_form_that_go_accepts(body: bytes) -> None:
    assert read(b"\x01" + body) == Coordinate((1, -2) + (0,) * 6, 0.5, 0, 3)


def test_other_payloads_say_nothing_and_malformed_ones_are_counted() -> None:
    vivaldi, whole = at(Coordinate()), payload(Coordinate())
    assert not vivaldi.update("a", b"", 0.01)
    assert not vivaldi.update("a", b"\x02\xc0", 0.01)
    malformed = [b"\x01\x81\xa3Vec\x05", b"\x01\xc0", b"\x01\xdf\xff\xff\xff\xff"]
    malformed += [whole[:end] for end in range(1, len(whole))]
    assert not any(vivaldi.update("a", each, 0.01) for each in malformed)
    assert vivaldi.coordinate() == (astuple(Coordinate()), len(malformed), 0)


def test_what_cannot_be_believed_changes_nothing() -> None:
    vivaldi, near = at(Coordinate()), Coordinate()
    vivaldi.update("a", payload(near), 0.01)
    before = place_of(vivaldi)
    for other, rtt in (
        (Coordinate((0.0,) * 3), 0.01),
        (Coordinate((0.0,) * 9), 0.01),
        (Coordinate(()), 0.01),
        (Coordinate(error=nan), 0.01),
        (Coordinate(height=inf), 0.01),
        (Coordinate((nan,) * 8), 0.01),
        (near, -0.001),
        (near, 10.001),
        (near, nan),
    ):
        assert not vivaldi.update("a", payload(other), rtt)
    assert place_of(vivaldi) == before
    assert vivaldi.update("a", payload(near), 0.0)
    assert vivaldi.update("a", payload(near), 10.0)


def test_a_coordinate_that_became_invalid_begins_anew_and_is_counted() -> None:
    vivaldi = at(Coordinate())
    huge = Coordinate((1e200,) * 8, error=1e-300, height=1e300)
    for _ in range(50):
        vivaldi.update("a", payload(huge), 10.0)
    assert vivaldi.coordinate()[2] > 0
    assert place_of(vivaldi).valid


def test_no_coordinate_of_a_peer_is_too_large() -> None:
    """Their squares overflow."""
    sizes = (0.0, -1.0, 1e100, 1e200, -1e200, 1.7e308)
    for where, error, adjustment, height in product(sizes, repeat=4):
        vivaldi = at(Coordinate())
        other = Coordinate((where,) + (0.0,) * 7, error, adjustment, height)
        assert vivaldi.update("a", payload(other), 0.01)
        assert place_of(vivaldi).valid


def test_the_same_seed_gives_the_same_way() -> None:
    def way(seed: int) -> Coordinate:
        vivaldi = at(Coordinate(), seed)
        vivaldi.update("a", payload(Coordinate()), 0.05)
        return place_of(vivaldi)

    assert way(1) == way(1) != way(2)


def test_a_probe_moves_the_coordinate_in_the_acks_without_an_event() -> None:
    solo, peer = probed()
    answer_probe(solo, peer, payload(Coordinate()))
    here = Coordinate(*solo.serf.coordinate()[0])
    assert here != Coordinate()
    solo.hear(peer.ping(7, b"self"), source=peer)
    assert read(solo.messages("ackResp")[-1]["Payload"]) == here
    assert "pinged" not in solo.kinds()


def test_the_measured_round_trip_is_the_median_of_the_last_three() -> None:
    solo, peer = probed()
    for milliseconds, median in (2, 2), (90, 2), (1, 2), (50, 50), (3, 3):
        answer_probe(solo, peer, payload(Coordinate()), milliseconds)
        assert solo.serf.measured(b"peer") == (astuple(Coordinate()), median / 1000)


def test_a_reaped_member_returns_without_its_coordinate() -> None:
    solo, peer = probed()
    answer_probe(solo, peer, payload(Coordinate()))
    solo.hear(wire.dead(peer.name, 1, peer.name), source=peer)
    solo.serf.force_leave(b"peer", True, solo.now)
    solo.run_for(10 * SECOND)
    assert solo.serf.member(b"peer") is None
    solo.hear(peer.alive(2), source=peer)
    assert solo.serf.member(b"peer") is not None
    assert solo.serf.measured(b"peer") is None
