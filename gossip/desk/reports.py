"""What an agent knows about the members of its pool. Values only."""

from __future__ import annotations

import time
from dataclasses import dataclass
from typing import Any

from gossip._plain import Plain, plain
from gossip.evidence import Fact, Problem
from gossip.members import Address, Member


@dataclass(frozen=True, slots=True)
class PoolMember(Plain):
    """A member with what only agents of this library know. At a `serf agent` that is None.

    Attributes:
        member: the member.
        age: for how many seconds it has had its status.
        rtt: the estimated round trip between the agent and it, in seconds. None also if that is
            not known yet.
    """

    member: Member
    age: float | None = None
    rtt: float | None = None


@dataclass(frozen=True, slots=True)
class Why(Plain):
    """What an agent knows about a member in trouble.

    Attributes:
        member: the member now; None when there is none of that name.
        facts: who said what about it, and when.
        together: who failed within 10 s of it, itself included, and is still gone.
        called: what came of a connection to it just now, while it is suspected or failed:
            `connected`, `refused`, or why there was none.
        silent: members that accused it and did not say why, such as Go members.
    """

    member: PoolMember | None
    facts: tuple[Fact, ...]
    together: tuple[str, ...]
    called: str
    silent: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Path(Plain):
    """Which ways lead from an agent's node to a member.

    Attributes:
        name: the member's name.
        address: where it listens.
        udp: a ping was answered, so packets pass there and back.
        back: an answer came to a question that others passed on, so packets pass from there.
        tcp: a connection was made.
        called: what came of a connection from there: `connected`, `refused`, or why there was none.
            Empty if the member does not know the question, as a Go member.
        size: bytes of the largest packet that gets there; 0 if none does.
        ahead: by how many seconds the clock there is ahead; None if it is not known.
        others: its answer came through other members alone: they reach it, but it does not reach
            this one.
        source: the address from which connections to it come.
    """

    name: str
    address: Address
    udp: bool
    back: bool
    tcp: bool
    called: str = ""
    size: int = 0
    ahead: float | None = None
    others: bool = False
    source: str = ""


@dataclass(frozen=True, slots=True)
class Checkup(Plain):
    """What an agent has found out about its node and the ways to others.

    Attributes:
        name: the name of the node.
        address: the address that others use to reach it.
        local: whether an interface of its machine has this address.
        health: its health score; 0 is healthy.
        packet_size: the size of its largest packets, `udp_buffer_size`.
        paths: the ways to others.
        problems: what the node has noticed by itself within the last hour, and what is wrong
            around it: `keys` (no majority), `members` (some failed), `files` (too many are
            open), `clients` (HTTP takes no more), `disk`, `key-file` and `cert` (its files),
            `over` (a problem that is no more).
    """

    name: str
    address: Address
    local: bool
    health: int
    packet_size: int
    paths: tuple[Path, ...]
    problems: tuple[Problem, ...]


def shown_status(status: str, *, silent: bool) -> str:
    """A member's status for people: silence is worth more than "alive"."""
    return "silent" if silent and status == "alive" else str(status)


def row_of(row: PoolMember) -> dict[str, Any]:
    """A member with the keys of Serf's own command, and more if the agent is one of ours."""
    member, versions = row.member, row.member.versions
    fields = {
        "name": member.name,
        "addr": str(member.address),
        "port": member.address.port,
        "tags": member.tags,
        "status": str(member.status),
        "protocol": {"max": versions[4], "min": versions[3], "version": versions[5]},
    }
    if member.silent:
        fields["silent"] = True
    if row.age is not None:
        since = round(time.time() - row.age, 3)
        fields |= {"since": since, "rtt": row.rtt, "incarnation": member.incarnation}
    told = plain(fields)
    assert isinstance(told, dict)
    return told
