"""The vouches that a member has got. They let it own keys before all members have released.

A settled member V vouches to a newcomer N: "for a key in which I outrank a member X, X does not act
before I have left, and I will tell X of you before that". N can pass this on to a later newcomer,
but only for keys in which N outranks X too. So the vouches form a graph, and a key need not wait
for X if a path leads from a settled member to the local one through members that all outrank X.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from gossip._app import limits
from gossip._app.values.codec import Codec


class Voucher(NamedTuple):
    """A member in one of its terms.

    Attributes:
        groups: the digest of its groups.
        parents: the terms of those that have vouched to it; empty if it was settled.
    """

    term: int
    name: str
    groups: int
    parents: list[int]


_VOUCH = Codec(list[Voucher], "a vouch")


class Vouches:
    """The vouches of one term.

    Attributes:
        all: the vouchers, by their terms.
        direct: the terms of those that have vouched to the local member.
        settled: those of them that were settled then.
    """

    def __init__(self) -> None:
        self.all: dict[int, Voucher] = {}
        self.direct: set[int] = set()
        self.settled: set[int] = set()

    def add(self, data: bytes) -> None:
        """Stores a peer's vouch, whose first voucher is that peer. Raises WrongTypeError."""
        vouchers: list[Voucher] = _VOUCH.decode(data)
        if len(self.all.keys() | {each.term for each in vouchers}) > limits.VOUCHERS_MAX:
            return  # without a vouch, keys only wait longer
        for voucher in vouchers:
            before = self.all.get(voucher.term, voucher)
            parents = before.parents and voucher.parents and {*before.parents, *voucher.parents}
            self.all[voucher.term] = voucher._replace(parents=sorted(parents))
        self.direct.update(each.term for each in vouchers[:1])
        self.settled.update(each.term for each in vouchers[:1] if not each.parents)

    def encode(self, term: int, name: str, groups: int) -> bytes:
        """The vouch of the local member. Without vouchers it says that this member is settled."""
        return _VOUCH.encode([Voucher(term, name, groups, sorted(self.direct)), *self.all.values()])

    def is_settled(self, term: int) -> bool:
        return term in self.all and not self.all[term].parents

    def has_path(self, outranks: Callable[[Voucher], bool]) -> bool:
        """Whether a path leads here from a settled member through vouchers that pass the test."""
        todo, seen = [*self.direct], {*self.direct}
        while todo:
            voucher = self.all.get(todo.pop())
            if voucher is not None and outranks(voucher):
                if not voucher.parents:
                    return True
                todo += {*voucher.parents} - seen
                seen.update(voucher.parents)
        return False
