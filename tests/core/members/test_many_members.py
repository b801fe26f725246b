"""The list of a large pool costs as much a member as that of a small one."""

import gc
import pickle

import pytest

import gossip
from gossip._core import member_of
from gossip._serf.tags import encode_tags
from tests.support import wire
from tests.support.call_counts import python_calls
from tests.support.core_settings import serf as serf_settings
from tests.support.solo import Solo

ROWS = [
    (
        b"m-%d" % number,
        bytes((10, 0, number >> 8, number & 255)),
        7946,
        b"",
        bytes(6),
        0,
        1,
        0,
        False,
        False,
    )
    for number in range(1000)
]


@pytest.fixture(scope="module")
def serf():
    """The members of ROWS, each with a long tag of its own."""
    solo = Solo.start(serf=serf_settings())
    for name, ip, port, *_ in ROWS:
        meta = encode_tags({"id": name.decode().ljust(30)})
        solo.hear(wire.alive(name, ip, port + 1, 1, meta, wire.SERF_VSN))
    return solo.serf


def test_no_collection_of_garbage_looks_through_the_members_that_are_made(serf):
    collections = []
    gc.collect(0)
    gc.callbacks.append(lambda phase, _: collections.append(phase))
    try:
        members = serf.members(objects=True)
    finally:
        gc.callbacks.pop()
    assert collections == []
    assert gc.isenabled()
    assert [member.name for member in members[1:3]] == ["m-0", "m-1"]


def test_the_collector_stays_off_where_the_program_has_turned_it_off(serf):
    gc.disable()
    try:
        assert serf.members(objects=True)[0].status is gossip.Status.ALIVE
        assert not gc.isenabled()
    finally:
        gc.enable()


@pytest.mark.parametrize(
    ("ip", "host"),
    [
        (bytes((0, 9, 10, 99)), "0.9.10.99"),
        (bytes((100, 205, 255, 110)), "100.205.255.110"),
        (bytes(15) + b"\1", "::1"),
        (bytes(10) + b"\xff\xff\1\2\3\4", "1.2.3.4"),
        (b"\1", "01"),
    ],
)
def test_a_row_becomes_the_member_that_the_constructor_makes(ip, host):
    meta = encode_tags({"a": "b", "gs": "1"})
    row = (b"\xff", ip, 1, meta, bytes(range(6)), 6, 7, 10**9, False, True)
    fields = "\udcff", gossip.Address(host, 1), meta, gossip.Status.LEAVING, 7, (*range(6),), 1.0
    assert member_of(row) == gossip.Member(*fields, {}, False, True)
    tagged = member_of(row, tagged=True)
    assert tagged == gossip.Member(*fields, {"a": "b"}, False, True)
    assert tagged == pickle.loads(pickle.dumps(tagged))
    assert (type(tagged.address), tagged.meta.decode()[:4]) == (gossip.Address, "\\xff")


def test_a_row_that_a_peer_has_damaged_raises():
    for at, value in (5, 99), (0, None), (1, "text"):
        with pytest.raises((IndexError, TypeError)):
            member_of((*ROWS[0][:at], value, *ROWS[0][at + 1 :]))
    with pytest.raises(IndexError):
        member_of(ROWS[0][:-1])


def test_no_python_code_runs_for_members_with_tags_of_their_own(serf):
    with python_calls() as calls:
        members = serf.members(objects=True)
    assert calls == []
    assert members[-1].tags == {"id": "m-999".ljust(30)}
