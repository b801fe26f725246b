"""The rules of ownership alone: facts go in, and the view and the waits come out."""

import itertools
from types import SimpleNamespace

import pytest

from gossip._app import limits
from gossip._app.ownership.members import Members, digest_of
from gossip._app.ownership.state import OwnerState
from gossip._app.ownership.status import Status
from gossip._app.ownership.syncs import Syncs
from gossip._app.ownership.view import Role, Servers
from gossip._app.ownership.vouches import Vouches

GROUPS = (("count",),)


class Local:
    """The member "me", which has just become active beside these active members."""

    def __init__(self, *others, replicated=False, accepts_any_key=False):
        self.ids = itertools.count(1)
        self.now = 0.0
        self.strangers = []
        app = SimpleNamespace(loop=SimpleNamespace(time=lambda: self.now), is_alive=lambda _: False)
        self.members = Members(app)
        syncs = Syncs(self.members, lambda: replicated, None)
        role = Role(next(self.ids), 0, "starting", GROUPS)
        self.state = OwnerState("me", role, self.members, syncs, self.ids.__next__, accepts_any_key)
        for name in others:
            self.meet(name)
        self.state.started = True
        self.state.set_phase("active", GROUPS, self.now)

    def meet(self, name, phase="active"):
        peer = SimpleNamespace(name=name, generation=1)
        return self.members.open(peer, Role(next(self.ids), 1, phase, GROUPS))

    def hear(self, name, phase="active", **fields):
        member = self.members.known[name]
        if phase != member.role.phase:
            self.members.set_role(member, Role(member.role.id, 2, phase, GROUPS))
        status = Status(**{"term": member.role.id, "seen": self.state.term, "epoch": 1} | fields)
        return self.state.record_status(member, phase, status, self.now)

    def get_vouch(self, name):
        member = self.members.known[name]
        self.hear(name, released=True)
        vouch = Vouches().encode(member.role.id, name, digest_of(GROUPS))
        self.state.record_vouch(member, member.session.status, vouch)

    def lose(self, name):
        self.members.close(name, orderly=True)

    def derive(self, is_responsive=None):
        return self.state.derive(self.now, lambda: self.strangers, is_responsive)

    def awaited(self, *ranking):
        """Whom a key waits for, in which the members rank in this order."""
        self.derive()
        keys = (b"%d" % number for number in itertools.count())
        key = next(key for key in keys if Servers(ranking).ranking(key) == [*ranking])
        assert self.state.view.servers("count").owner(key) == "me"
        return self.state.awaited("count", key)


def settled(*others, **options):
    local = Local(*others, **options)
    for name in others:
        local.hear(name, released=True)
    local.derive()
    assert local.state.settled
    return local


def test_a_key_waits_for_the_highest_member_that_has_not_released():
    local = Local("a", "b")
    assert local.awaited("me", "a", "b") == "a"
    local.hear("a", released=True)
    assert local.awaited("me", "a", "b") == "b"
    assert not local.state.settled
    local.hear("b", released=True)
    assert local.awaited("me", "a", "b") is None
    assert local.state.settled


def test_a_release_to_an_earlier_term_does_not_count():
    local = Local("a")
    local.hear("a")
    local.hear("a", released=True, seen=local.state.term - 1)
    assert local.awaited("me", "a") == "a"


def test_a_vouch_covers_only_the_members_that_the_voucher_outranks():
    local = Local("a", "b")
    local.get_vouch("a")
    assert local.awaited("me", "a", "b") is None
    assert local.awaited("me", "b", "a") == "b"


def test_an_unsettled_member_passes_on_its_vouches_only_after_a_pause():
    local = Local("a", "b")
    local.get_vouch("a")
    local.derive()
    assert not local.state.vouch(local.now)
    received = Vouches()
    received.add(local.state.vouch(local.now + limits.RECHECK_SECONDS))
    assert [each.name for each in received.all.values()] == ["me", "a"]
    assert not received.settled


def test_strangers_and_starting_members_count_only_until_the_first_vouch():
    local = Local("a")
    local.meet("starter", "starting")
    local.strangers = ["stranger"]
    assert local.awaited("me", "a") == "stranger"
    local.get_vouch("a")
    assert local.awaited("me", "a") is None
    assert local.state.settled


def test_only_the_keys_of_a_leaver_wait_for_its_release():
    local = settled("a")
    local.hear("a", "draining")
    assert local.awaited("a", "me") == "a"
    assert local.awaited("me", "a") is None
    local.hear("a", "draining", released=True)
    assert local.awaited("a", "me") is None


def test_the_keys_of_a_lost_member_wait_while_there_is_a_stranger():
    local = settled("a")
    local.strangers = ["stranger"]
    local.lose("a")
    assert local.derive().strangers == ["stranger"]
    assert local.awaited("a", "me") == "a"
    local.strangers = []
    assert local.awaited("a", "me") is None


def test_replicated_keys_of_a_lost_member_wait_for_a_sync():
    local = settled("a", "b", replicated=True)
    local.lose("a")
    assert local.awaited("a", "me", "b") == "a"
    assert not local.state.vouch(local.now)
    local.hear("b", synced=local.state.view.id)
    assert local.awaited("a", "me", "b") is None


def test_a_member_that_a_peer_has_dropped_needs_all_releases_again():
    local = settled("a", "b")
    assert local.hear("a", epoch=2)
    local.hear("a", epoch=2, released=True)
    assert local.awaited("me", "a", "b") == "b"


@pytest.mark.parametrize(("votes", "view"), [({}, "a b me"), ({"b": True}, "a me")])
def test_only_a_majority_drops_an_unresponsive_member(votes, view):
    local = settled("a", "b")
    local.members.known["a"].suspects = votes
    local.derive(is_responsive=lambda name: name != "b")
    assert local.state.suspects == {"b": True}
    assert sorted(local.state.view.roles) == view.split()


@pytest.mark.parametrize(("accepts_any_key", "names"), [(False, []), (True, ["b"])])
def test_a_member_that_accepts_any_key_releases_again_to_unsettled_ones(accepts_any_key, names):
    local = Local("a", "b", accepts_any_key=accepts_any_key)
    local.get_vouch("a")
    local.hear("b", released=True)
    assert [each.name for each in local.derive().release_again] == names
    assert not local.derive().release_again
