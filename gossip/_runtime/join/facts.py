"""What a node's attempts to join have shown, for the layers that ask whether it is in its pool."""

from __future__ import annotations

from collections.abc import Set
from typing import NamedTuple

from gossip._io.addresses import is_loopback
from gossip.config import SeedFunction


class JoinFacts(NamedTuple):
    """The facts at one moment. The defaults are those of a node that has not started.

    Attributes:
        seeds: those that were given. The node's `config.seeds` also has the owner of a shared port.
        local_hosts: the node's own IP addresses.
        reached_other_machine: a member or a seed on another machine has responded since the start.
        seed_answered: a seed on another machine has responded.
        reached_itself: a seed has turned out to be this node.
        may_miss_pool: a seed that has not answered may belong to a pool that this node is not in.
        misses_former_machines: the node knew other machines before its stop, and has reached no
            other machine since. Missing members alone prove nothing: they may have been replaced.
    """

    seeds: tuple[str | SeedFunction, ...] = ()
    local_hosts: frozenset[str] = frozenset()
    reached_other_machine: bool = False
    seed_answered: bool = False
    reached_itself: bool = False
    may_miss_pool: bool = False
    misses_former_machines: bool = False

    def is_here(self, host: str) -> bool:
        return is_same_machine(host, self.local_hosts)


def is_same_machine(host: str, local_hosts: Set[str]) -> bool:
    """Whether an IP address is of this machine. That includes loopback: `localhost` may also be
    ::1, and Debian resolves a machine's own name to 127.0.1.1. Only among nodes that are bound
    to 127.x.x.x does each such address stand for a machine of its own."""
    if host in local_hosts:
        return True
    return is_loopback(host) and not all(each.startswith("127.") for each in (host, *local_hosts))
