"""The history that the core keeps for `why`, and the facts that are made of it."""

from __future__ import annotations

import time

import pytest

from gossip._io import clock
from gossip._runtime.diagnostics.member_history import History
from tests.support import wire
from tests.support.core_settings import SECOND
from tests.support.solo import Solo


@pytest.fixture
def solo():
    return Solo.start()


def kinds(history, name):
    return [fact.kind for fact in history.of(name)]


def test_failed_probes_are_recorded_once_for_each_suspicion(solo):
    history = History(solo.swim, "self")
    lost = solo.member("lost", answers=False)
    solo.run_while(lambda: "suspected" not in solo.kinds(), limit=60 * SECOND)
    solo.hear(lost.alive(2))
    solo.run_while(lambda: "failed" not in solo.kinds(), limit=600 * SECOND)
    assert solo.kinds().count("unreached") > 2
    round_ = ["unreached", "suspected"]
    assert kinds(history, "lost") == [*round_, "refuted", *round_, "failed"]
    unreached, *_, failed = history.of("lost")
    assert (unreached.by, unreached.detail[:21]) == ("self", "no answer; TCP silent")
    assert (failed.by, failed.detail[:17]) == ("self", "nobody refuted in")


def test_the_last_16_facts_of_the_last_1024_members_in_trouble_are_kept(solo):
    history = History(solo.swim, "self")

    def join(name, incarnation=1):
        solo.hear(wire.alive(name, bytes((10, 9, 9, 9)), 1, incarnation))

    join(b"flaps")
    for number in range(1026):
        join(b"m%d" % number)
        solo.hear(wire.dead(b"m%d" % number, 1, b"other"))
        if number % 100 == 0:
            solo.hear(wire.suspect(b"flaps", number + 1, b"by-%d" % number))
            join(b"flaps", number + 101)
    join(b"healthy")
    assert [kinds(history, name) for name in ("healthy", "m2", "m3")] == [[], [], ["failed"]]
    assert kinds(history, "m1025") == ["failed"]
    assert kinds(history, "flaps") == ["suspected", "refuted"] * 8
    assert [fact.by for fact in history.of("flaps")[::2]] == [f"by-{n}00" for n in range(3, 11)]


def test_a_fact_has_the_time_of_its_event_whenever_it_is_read(solo, monkeypatch):
    history, gone = History(solo.swim, "self"), solo.member("gone")
    solo.hear(wire.dead(gone.name, gone.incarnation, gone.name))
    happened = solo.now / 1e9
    for later, jitter in (5, 0), (60, 0.001):
        monkeypatch.setattr(clock, "monotonic", lambda later=later: happened + later)
        monkeypatch.setattr(time, "time", lambda passed=later + jitter: 1e9 + passed)
        assert [fact.at for fact in history.of("gone")] == [pytest.approx(1e9, abs=1e-5, rel=0)]
