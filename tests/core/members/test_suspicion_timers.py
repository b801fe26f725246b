"""Suspicion timers (protocol §18): who counts as an accuser, and when a suspicion ends."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from gossip._core import suspicion_timeout_ns
from tests.support import wire
from tests.support.core_settings import SECOND
from tests.support.solo import Solo


def test_more_confirmations_than_there_is_room_for_are_not_wanted() -> None:
    solo = Solo.start(suspicion_mult=50)
    solo.members(60)
    for number in range(100):
        solo.hear(wire.suspect(b"peer-0", 1, b"accuser-%d" % number))
    counted = [event[2] for event in solo.events_of("confirmed")]
    assert counted == [b"accuser-%d" % number for number in range(1, 33)]
    solo.run_for(89 * SECOND)  # the minimum is 50 s * log10(61)
    assert solo.state(b"peer-0") == "suspect"
    solo.run_for(SECOND)
    assert solo.state(b"peer-0") == "dead"


def test_a_confirmation_that_comes_late_ends_the_suspicion_at_once() -> None:
    solo = Solo.start(last_call=0)
    solo.members(4)
    solo.hear(wire.suspect(b"peer-0", 1, b"a"))
    solo.run_for(12 * SECOND)
    assert solo.state(b"peer-0") == "suspect"
    solo.hear(wire.suspect(b"peer-0", 1, b"b"))
    solo.run_for(0)
    assert solo.state(b"peer-0") == "dead"


@pytest.mark.parametrize("accuser", [b"first", b"", b"x" * 255], ids=len)
def test_the_first_accuser_is_remembered_up_to_the_longest_name(accuser: bytes) -> None:
    solo = Solo.start()
    solo.members(4)
    solo.hear(wire.suspect(b"peer-0", 1, accuser), wire.suspect(b"peer-0", 1, b"second"))
    solo.hear(wire.dead(b"peer-0", 1, b"third"))
    assert [event[2] for event in solo.events_of("failed")] == [accuser]


def test_suspicions_keep_their_member_and_accuser_while_others_come_and_go() -> None:
    solo = Solo.start(suspicion_mult=2)
    peers = solo.members(180)
    for peer in peers[:100]:
        solo.hear(wire.suspect(peer.name, 1, b"of-" + peer.name))
    for peer in peers[:100:2]:
        solo.hear(peer.alive(2))
    for peer in peers[100:]:
        solo.hear(wire.suspect(peer.name, 1, b"of-" + peer.name))
    solo.run_for(5 * SECOND)
    failed = sorted((event[1][0], event[2]) for event in solo.events_of("failed"))
    suspects = peers[1:100:2] + peers[100:]
    assert failed == sorted((peer.name, b"of-" + peer.name) for peer in suspects)


@given(
    k=st.integers(1, 32),
    min_ns=st.integers(1, 100 * SECOND),
    times=st.integers(1, 10),
    confirmations=st.integers(0, 31),
)
def test_a_confirmation_never_lengthens_a_suspicion_nor_cuts_it_below_the_minimum(
    k: int, min_ns: int, times: int, confirmations: int
) -> None:
    max_ns = times * min_ns
    before = suspicion_timeout_ns(k, min(confirmations, k - 1), min_ns, max_ns)
    after = suspicion_timeout_ns(k, min(confirmations, k - 1) + 1, min_ns, max_ns)
    assert min_ns <= after <= before <= max_ns
