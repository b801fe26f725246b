"""Decides which addresses of its seeds an automatic join skips."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from gossip._io import limits
from gossip._io.seed_resolver import Seed
from gossip._io.tcp import address_family
from gossip.members import Address


class SeedFilter:
    """Skips members, once `JOINS_AT_ONCE` addresses were dialed and one of them has responded. The
    other addresses may belong to a separate pool.

    Args:
        is_member: None if no address may be skipped.
    """

    def __init__(self, is_member: Callable[[Address], bool] | None) -> None:
        self.dials = 0
        self.has_response = False
        self._is_member = is_member
        self._duplicates: dict[Seed, set[Address]] = {}

    def skips(self, address: Address, seed: Seed, addresses: Sequence[Address]) -> bool:
        """addresses: all addresses of `seed`."""
        if self._is_member is None or not self.has_response or self.dials < limits.JOINS_AT_ONCE:
            return False
        if seed not in self._duplicates:
            self._duplicates[seed] = _unused_family(addresses, self._is_member)
        return address in self._duplicates[seed] or self._is_member(address)


def _unused_family(
    addresses: Sequence[Address], is_member: Callable[[Address], bool]
) -> set[Address]:
    """A dual-stack name has two addresses for each machine, and a member advertises only one.
    Returns the half of the addresses whose family no member advertises, if there is such a half."""
    used = {address_family(each) for each in addresses if is_member(each)}
    unused = {each for each in addresses if address_family(each) not in used}
    return unused if 2 * len(unused) == len(addresses) else set()
