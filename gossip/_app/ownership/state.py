"""Derives which keys the local member owns, and whom they wait for, from what it knows of others.

Statuses arrive in any order, and members come and go between them. If each message decided by
itself who may act on a key, each order would need a proof of its own. So a message only records
facts, and `OwnerState.derive` computes everything else from all facts. The numbered rules are those
of docs/internals/protocol/app.md, "Owners of keys".

    inputs                                          outputs
    `Members`: roles, sessions, losses              `view`: who ranks first for a key
    `record_status`, `record_vouch`                 `awaited`: who may still have a key
    `set_phase`: the local role                     `settled`, `term`
    the time, strangers, unresponsive members       `vouch`, `suspects`: what the peers are told

The time is the argument `now`. Timers, tasks and messages are in `Ownership`.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterable
from typing import NamedTuple

from gossip._app import limits
from gossip._app.ownership import majority
from gossip._app.ownership.members import Member, Members, Received, digest_of
from gossip._app.ownership.status import Status
from gossip._app.ownership.syncs import Syncs
from gossip._app.ownership.view import Groups, Phase, Role, View
from gossip._app.ownership.vouches import Vouches
from gossip._app.ownership.waits import Waits


class Derived(NamedTuple):
    """The work that `OwnerState.derive` leaves to its caller.

    Attributes:
        strangers: the members to look for again soon, because no event announces their end.
        release_again: the members that need the local member's state once more.
    """

    strangers: list[str]
    release_again: list[Member]


class OwnerState:
    """The local member's part in the ownership of one feature.

    Args:
        name: the name of the local member.
        role: its first role, which is "starting" or "client".
        new_term: returns a random number.
        accepts_any_key: see `Ownership`.

    Attributes:
        takes_part: whether the local member is in the views of others, and so is no client.
        group_of: the group of each name that it serves, or is about to announce.
        added: the names that it has announced since it was last settled.
        started: whether it has met its pool and so may settle, or has begun to drain.
        term: a random number that names its present request for releases. The first is drawn here,
            and each later one by `begin_term`.
        settled: whether all members have released to it in this term. A client never settles.
        suspects: its votes against unresponsive members; see `majority.suspects`.
        former_views: the `active_id` of its latest views.
    """

    def __init__(
        self,
        name: str,
        role: Role,
        members: Members,
        syncs: Syncs,
        new_term: Callable[[], int],
        accepts_any_key: bool = False,
    ) -> None:
        self._name = name
        self._members = members
        self._new_term = new_term
        self._accepts_any_key = accepts_any_key
        self._leaves = False
        self._pass_on_at = 0.0  # from when it passes on its vouches, if it has not settled
        self.syncs = syncs
        self.role = role
        self.takes_part = role.phase != "client"
        self.group_of = {each: group for group in role.groups for each in group}
        self.added: set[str] = set()
        self.started = False
        self.settled = False
        self.term = new_term()
        self.vouches = Vouches()
        self.suspects: dict[str, bool] = {}
        self.view = View({name: role} if self.takes_part else {})
        self.former_views: deque[int] = deque(maxlen=limits.FORMER_VIEWS)
        self.waits = Waits(name, self.view)

    # Inputs. They take effect in `view` and `waits` at the next `derive`.

    def set_phase(self, phase: Phase, groups: Groups, now: float) -> None:
        """Gives the local member a new role. Unless it drains, it then needs new releases."""
        if phase != "draining":
            self.begin_term(now)
        elif self.role.phase == "starting":
            groups = ()  # a member that has never been active outranks no other
        self.role = Role(self.role.id, self.role.version + 1, phase, groups)
        self._members.mark_all()

    def prepare_to_drain(self) -> None:
        """A leaver does not vouch, so the local member passes on all its vouches now."""
        self.started = True
        self._leaves = True
        self._pass_on_at = 0.0

    def close(self) -> None:
        self.settled = False

    def begin_term(self, now: float) -> None:
        """Voids all releases and vouches, so that this member owns nothing until new ones come."""
        self.term = self._new_term()
        self.vouches = Vouches()
        self.settled = False
        for member in self._members.known.values():
            member.received = Received()
            if self._accepts_any_key:
                # Its state may go to a member that has released to the new term already.
                member.done = False
        self._members.mark_all()
        self._pass_on_at = now + limits.RECHECK_SECONDS
        self.syncs.on_new_term()

    def record_status(self, member: Member, phase: Phase, status: Status, now: float) -> bool:
        """Records a member's release, if it is for the present term. `phase` is that of the status.

        Returns True if the member had dropped the local one. Others may then have acted on its keys
        meanwhile, so it begins a new term: rule 9 (Return).
        """
        member.session.status = status
        # A new session begins with `seen` 0, and calls may follow that status at once.
        if status.seen != self.term and not (status.epoch and member.received.own_epoch):
            return False
        epoch_before = member.received.own_epoch
        member.received.own_epoch = status.epoch
        if epoch_before not in (0, status.epoch):
            self.begin_term(now)
            return True
        if status.released and status.seen == self.term:
            member.received.released = phase
            member.done = phase == "draining"
        return False

    def record_vouch(self, member: Member, status: Status, vouch: bytes) -> None:
        """Stores the vouch that came with a status, if the local member needs it."""
        if vouch and status.seen == self.term and (member.returned or not self.settled):
            self.vouches.add(vouch)

    # The derivation.

    def derive(
        self,
        now: float,
        find_strangers: Callable[[], list[str]],
        is_responsive: Callable[[str], bool] | None = None,
    ) -> Derived:
        """Brings `view`, `waits` and `settled` up to date. It looks only at `Members.dirty`.

        Args:
            find_strangers: returns the members of which only gossip knows. That takes time for each
                member of the pool, so it is called only if the answer counts.
            is_responsive: if it is given, a majority drops the members that do not respond.
        """
        members = self._members
        self._select_members(is_responsive)
        strangers = self._strangers(find_strangers)
        if members.lost and not (strangers or self.syncs.needs_copies(self.settled)):
            members.lost.clear()
        self._derive_view(now)
        if not self.takes_part:
            return Derived(strangers, [])
        if self.started:
            self.syncs.complete(self.view, strangers)
        dirty = [member for member in members.dirty if member.epoch]
        self._count_releases(dirty)
        release_again = self._settle() if self._may_settle(strangers) else []
        if self.settled:
            self._complete_returns(dirty)
        self.waits = self._build_waits(dirty, strangers)
        return Derived(strangers, release_again)

    def _select_members(self, is_responsive: Callable[[str], bool] | None) -> None:
        members = self._members
        if is_responsive is None:
            members.select(set())
            return
        members.mark_all()  # any vote can drop any member
        voters = [each for each in members.known.values() if each.role.phase != "client"]
        self.suspects = majority.suspects(voters, members.lost, is_responsive)
        members.select(majority.dropped(voters, self.suspects, is_responsive), is_responsive)

    def _strangers(self, find_strangers: Callable[[], list[str]]) -> list[str]:
        """Rule 8 (Forget): a lost member may have vouched to members that this one has not met."""
        if not self.started:
            return []
        if self._members.lost:
            return find_strangers() + self._members.starting_unseen()
        return [] if self.settled or self.vouches.direct else find_strangers()

    def _derive_view(self, now: float) -> None:
        before = self.view
        roles = self._members.roles.copy()
        if self.takes_part:
            roles[self._name] = self.role
        view = before if roles == before.roles else View(roles, before)
        if (view.active, view.versions) != (before.active, before.versions):
            was_ordered = self.syncs.is_ordered
            self.syncs.is_ordered = view.is_ordered
            if not (was_ordered and self.syncs.is_ordered):
                self.begin_term(now)
        needs_new_id = self.syncs.update()
        if needs_new_id and self.takes_part:
            self.role = self.role._replace(version=self.role.version + 1)
            view = View({**roles, self._name: self.role}, view)
        if view.active is not before.active:
            self.former_views.append(before.active_id)
        if view is not before:
            self.syncs.view_since = now
        self.view = view

    def _count_releases(self, dirty: list[Member]) -> None:
        """Rules 1 (Release) and 6 (Ask): a release replaces the answers for single keys, and the
        answers of a lost member no longer count."""
        members = self._members
        for member in dirty:
            if not any(self._released_in(member)):
                members.unreleased[member] = None
                continue
            members.unreleased.pop(member, None)
            if member.received.answers and not self._is_unreleased_leaver(member):
                member.received.answers.clear()
        for member in members.lost:
            member.received.answers.clear()

    def _may_settle(self, strangers: list[str]) -> bool:
        """Rule 4 (Vouch): this member is settled once all members have released to it."""
        if self.settled or not self.started or self._members.lost:
            return False
        if strangers and not self._knows_earlier_members():
            return False
        return not any(self._unreleased())

    def _settle(self) -> list[Member]:
        """Returns the members to which this one must release again."""
        self.settled = True
        self.added.clear()
        if not (self._accepts_any_key and self.role.groups):
            return []
        self._members.mark_all()
        return self._unvouched()

    def _complete_returns(self, dirty: list[Member]) -> None:
        """Rule 9 (Return): a settled member needs vouches only until the members that have returned
        have released."""
        if self._pending(dirty):
            return
        self.vouches = Vouches()
        if _has_healed(dirty):
            for member in dirty:
                member.returned = False

    def _build_waits(self, dirty: list[Member], strangers: list[str]) -> Waits:
        """Rule 5 (Own): the members that may still have keys of this one. Changes nothing."""
        return Waits(
            self._name,
            self.view,
            above=[*self._members.lost, *filter(self._is_unreleased_leaver, dirty)],
            pending=self._pending(dirty),
            holders=[member for member in dirty if member.held],
            strangers=[] if self._knows_earlier_members() else strangers,
            vouches=Vouches() if self.syncs.replace_releases else self.vouches,
            groups=self._members.groups,
        )

    def _pending(self, dirty: list[Member]) -> list[Member]:
        if not self.settled:
            lost = (each for each in self._members.lost if not each.received.released)
            return [*self._unreleased(), *lost]
        # The other side of a partition has owned all keys.
        return [each for each in self._unreleased() if each.returned] if _has_healed(dirty) else []

    def _unreleased(self) -> Iterable[Member]:
        if self._knows_earlier_members():
            return (each for each in self._members.unreleased if each.role.phase != "starting")
        return self._members.unreleased

    def _knows_earlier_members(self) -> bool:
        """A voucher's list has all members that became active before this one."""
        return self.settled or bool(self.vouches.direct and not self.syncs.replace_releases)

    def _released_in(self, member: Member) -> tuple[Phase | None, Phase | None]:
        """The member's phases at its last sync, and at its last release if that counts."""
        return (
            member.received.synced,
            None if self.syncs.replace_releases else member.received.released,
        )

    def _is_unreleased_leaver(self, member: Member) -> bool:
        return member.role.phase == "draining" and "draining" not in self._released_in(member)

    def _unvouched(self) -> list[Member]:
        """The active members that have not said that they are settled."""
        active = (each for each in self._members if each.role.phase == "active")
        return [each for each in active if each.session.status.term not in self.vouches.settled]

    # Outputs. They change nothing.

    def awaited(self, name: str, key: bytes) -> str | None:
        """The member for which a key waits, if the local member ranks first for it."""
        if not self.waits:
            return None
        awaited = self.waits.awaited(self.group_of[name][0], key)
        if awaited is None and name in self.added:
            return self.waits.unanswered(name, key)
        return awaited

    def provisional(self) -> list[Member]:
        """The members that may have got state after their release to this one. No vouch covers a
        key in which one of them outranks the voucher."""
        if self.settled or not self.waits.pending:
            return []
        active = (each for each in self._members if each.role.phase == "active")
        releasing = [each for each in active if not each.session.status.released]
        return self._unvouched() + releasing + [m for m in self.waits.above if m.role.groups]

    def holds_back_vouches(self, now: float) -> bool:
        """Passing on vouches takes long messages, so a member that may settle soon waits."""
        return not self.settled and now < self._pass_on_at

    def vouch(self, now: float) -> bytes:
        """Rule 4 (Vouch): the local member's vouch for its peers; empty if it cannot vouch."""
        if self.settled:
            is_sure = not self.waits.pending
        else:
            is_sure = bool(self.vouches.direct) and not self.holds_back_vouches(now)
        if self.role.phase != "active" or self.syncs.are_needed or not is_sure:
            return b""
        if any(not each.received.released for each in self.waits.holders):
            return b""  # a sync does not wait for held keys, and a vouch would cover them
        groups = digest_of(self.role.groups)
        return self.vouches.encode(self.term, self._name, groups, self._present_vouchers())

    def _present_vouchers(self) -> set[int]:
        """The terms that a vouch can leave out, because their members vouch by themselves. A member
        that is about to leave could not add them later."""
        if self.settled or self._leaves or not self._members.are_many:
            return set()
        active = (each for each in self._members.reachable if each.role.phase == "active")
        statuses = (each.session.status for each in active)
        return {self.term, *(each.term for each in statuses if not each.syncs)}


def _has_healed(members: list[Member]) -> bool:
    """Whether a member that has returned has had a session. Gossip alone shows no partition."""
    return any(each.returned and each.met for each in members)
