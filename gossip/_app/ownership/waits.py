"""Says which member a key waits for, if the local member ranks first for it. It has no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from gossip._app.ownership.members import Member
from gossip._app.ownership.view import Groups, Tiers, View, tiers, weight
from gossip._app.ownership.vouches import Voucher, Vouches


@dataclass(eq=False)
class Waits:
    """The members that may still have keys of the local one.

    Attributes:
        own: the name of the local member.
        above: leavers that have not released, and lost members. A key waits for each of them that
            outranks the local member.
        pending: members that have not released to the local term. A key waits for each of them,
            unless a vouch covers it.
        holders: members that have announced held keys.
        strangers: members of which only gossip knows. All keys wait for them.
        groups: by their digests.
    """

    own: str
    view: View
    above: list[Member] = field(default_factory=list)
    pending: list[Member] = field(default_factory=list)
    holders: list[Member] = field(default_factory=list)
    strangers: list[str] = field(default_factory=list)
    vouches: Vouches = field(default_factory=Vouches)
    groups: Mapping[int, Groups] = field(default_factory=dict)
    _tiers: dict[str, tuple[Tiers | None, Tiers | None]] = field(default_factory=dict)

    def __bool__(self) -> bool:
        return bool(self.above or self.pending or self.holders or self.strangers)

    def awaited(self, name: str, key: bytes) -> str | None:
        """Returns the highest member that the key waits for, which is most likely its former owner.
        `name` is the first name of a group."""
        if self.strangers:
            return self.strangers[0]
        for holder in self.holders:
            if (name, key) in holder.held:
                return holder.name
        of_members, with_vouchers = self._tiers_of(name)
        if of_members is None:  # the members have no common order
            return next((each.name for each in self.above + self.pending), None)

        def rank(member: str, groups: Groups) -> tuple[int, int]:
            return (with_vouchers or of_members).get(groups, 0), weight(member, key)

        def highest(members: list[Member]) -> tuple[tuple[int, int], str]:
            unanswered = (each for each in members if (name, key) not in each.received.answers)
            ranks = ((rank(each.name, each.role.groups), each.name) for each in unanswered)
            return max(ranks, default=((0, 0), ""))

        def outranks(voucher: Voucher) -> bool:
            return rank(voucher.name, self.groups.get(voucher.groups, ())) > top

        top, member = highest(self.above)
        if top > rank(self.own, self.view.roles[self.own].groups):
            return member
        top, member = highest(self.pending)
        if not top[0] or (with_vouchers and self.vouches.has_path(outranks)):
            return None
        return member

    def unanswered(self, name: str, key: bytes) -> str | None:
        """Returns a member that has not released this key yet, either singly or with all its keys.
        Returns None if there is no such member."""
        return next(
            (it.name for it in self.pending if (name, key) not in it.received.answers), None
        )

    def _tiers_of(self, name: str) -> tuple[Tiers | None, Tiers | None]:
        if name not in self._tiers:
            versions = self.view.versions | {each.role.groups for each in self.above + self.pending}
            vouchers = {self.groups.get(each.groups, ()) for each in self.vouches.all.values()}
            self._tiers[name] = tiers(name, versions), tiers(name, versions | vouchers)
        return self._tiers[name]
