"""The members, events and records that the extension makes equal those that Python constructs."""

import copy
import dataclasses
import pickle

import pytest

import gossip
from gossip._core import member_of, public_event
from gossip._core_events import SIMPLE_EVENT_CLASSES
from gossip._serf.tags import encode_tags
from gossip.members import TAGS_SLOT
from tests.support.nodes import serf_node
from tests.support.processes import need

TAGS = {"id": "7", "role": "web"}
META = encode_tags(TAGS)
ROW = b"m\xff", bytes([10, 0, 0, 7]), 7946, META, bytes(range(6)), 1, 3, 2 * 10**9, True, False
MEMBER = gossip.Member(
    "m\udcff",
    gossip.Address("10.0.0.7", 7946),
    META,
    gossip.Status.SUSPECT,
    3,
    tuple(range(6)),
    2.0,
    TAGS,
    True,
)


def role_by_match(member):
    match member:
        case gossip.Member(str(), gossip.Address(_, 7946), tags={"role": role}):
            return role
    return None


@pytest.mark.parametrize(
    "use",
    [
        *(lambda it: it, hash, repr, copy.copy, copy.deepcopy, dataclasses.asdict, role_by_match),
        lambda it: pickle.loads(pickle.dumps(it)),
        lambda it: dataclasses.replace(it, silent=False),
        gossip.Member.as_dict,
    ],
)
def test_a_member_whose_tags_were_never_read_acts_like_any_other(use):
    member = member_of(ROW, tagged=True)
    assert TAGS_SLOT.__get__(member) is ...
    assert use(member) == use(MEMBER)


def test_pydantic_dumps_tags_that_were_never_read():
    need("pydantic")
    import pydantic

    dumped = pydantic.TypeAdapter(gossip.Member).dump_python(member_of(ROW, tagged=True))
    assert dumped["tags"] == TAGS


def test_no_caller_can_change_the_tags_that_members_share():
    member = member_of(ROW, tagged=True)
    member.tags["role"] = "db"
    assert member.tags == member_of(ROW, tagged=True).tags == TAGS
    with pytest.raises(dataclasses.FrozenInstanceError):
        member.tags = {}


EVENTS = {
    ("joined", ROW): gossip.MemberJoined(MEMBER),
    ("updated", ROW, b"old"): gossip.MemberUpdated(MEMBER),
    ("silent", ROW, b"b"): gossip.MemberSilent(MEMBER, "b"),
    ("answers", ROW): gossip.MemberAnswers(MEMBER),
    ("stability", ROW): gossip.StabilityChanged(MEMBER),
    ("suspected", ROW, b"b"): gossip.MemberSuspected(MEMBER, "b"),
    ("confirmed", ROW, b"\xff"): gossip.SuspicionConfirmed(MEMBER, "\udcff"),
    ("refuted", ROW): gossip.MemberRefuted(MEMBER),
    ("failed", ROW, b"b", 2, 10**9, "silent"): gossip.MemberFailed(MEMBER, "b", 2, 1.0, "silent"),
    ("left", ROW): gossip.MemberLeft(MEMBER),
    ("reaped", ROW): gossip.MemberReaped(MEMBER),
    ("user_event", 7, b"deploy", None, True): gossip.UserEvent("deploy", b"", 7, True),
}


@pytest.mark.parametrize("kind", SIMPLE_EVENT_CLASSES)
def test_each_simple_event_has_all_its_fields(kind):
    [(told, expected)] = [each for each in EVENTS.items() if each[0][0] == kind]
    assert (
        public_event(told, True) == pickle.loads(pickle.dumps(public_event(told, True))) == expected
    )


@pytest.mark.sockets
async def test_records_are_sorted_as_text_and_survive_pickling():
    async with serf_node("a", state=True) as node:
        written = {"b": b"", "a\ue000": b"2", "a\udcff": b"1"}
        node.state.shared.update(written)
        expected = [gossip.Record("", *each) for each in sorted(written.items())]
        assert pickle.loads(pickle.dumps(node.state.shared.find())) == expected
        assert [*node.state.shared.items()] == [*written.items()]
