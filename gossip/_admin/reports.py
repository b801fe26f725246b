"""Value types for an agent's reports on members and connectivity."""

from __future__ import annotations

import time
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from gossip._util.jsonable import Jsonable, to_jsonable
from gossip.evidence import Fact, Problem
from gossip.members import UP, Address, Member


@dataclass(frozen=True, slots=True)
class PoolMember(Jsonable):
    """A member with details that only gossip-core agents report; from a `serf agent` they are None.

    Attributes:
        member: the member.
        age: for how many seconds it has had its status.
        rtt: the round-trip time of the agent's latest probes, in seconds; None before the first.
    """

    member: Member
    age: float | None = None
    rtt: float | None = None


@dataclass(frozen=True, slots=True)
class Why(Jsonable):
    """An agent's evidence about a suspected or failed member.

    Attributes:
        member: the member now; None when there is none of that name.
        facts: the reports about it, each with its author and time.
        together: members that failed within 10 s of it and are still down, itself included.
        called: the result of a TCP connection attempt, made if it is suspected or failed:
            `connected`, `refused`, or another error.
        silent: members that accused it and did not say why, such as Go members.
    """

    member: PoolMember | None
    facts: tuple[Fact, ...]
    together: tuple[str, ...]
    called: str
    silent: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Path(Jsonable):
    """The connectivity between an agent's node and one member.

    Attributes:
        name: the member's name.
        address: where it listens.
        udp: a ping was acked, so UDP works in both directions.
        back: it acked a gossiped query, so UDP from it to this node works.
        tcp: a TCP connection to it succeeded.
        called: the result of its TCP connection to this node: `connected`, `refused`, or another
            error. Empty if it does not support this test, as with Go members.
        size: bytes of the largest packet that reaches it; 0 if none does.
        ahead: by how many seconds its clock is ahead; None if unknown.
        others: its ack arrived only through relays, so it reaches other members but not this one.
        source: the local address of connections to it.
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
class Checkup(Jsonable):
    """An agent's diagnosis of its node and of its connectivity.

    Attributes:
        name: the name of the node.
        address: the address that others use to reach it.
        local: whether an interface of its machine has this address.
        health: its health score; 0 is healthy.
        packet_size: the size of its largest packets, `udp_buffer_size`.
        paths: its connectivity to other members.
        problems: those that the node has recorded within the last hour, and current ones:
            `keys` (the Raft group), `members` (some failed), `files` (too many are open),
            `clients` (HTTP is at its limit), `disk`, `key-file` and `cert` (its files),
            `over` (a resolved problem), and those of the workers of apps, also `blocked`.
        raft: describes its Raft group if that is healthy; otherwise empty.
    """

    name: str
    address: Address
    local: bool
    health: int
    packet_size: int
    paths: tuple[Path, ...]
    problems: tuple[Problem, ...]
    raft: str = ""


def display_status(status: str, *, silent: bool, unstable: bool) -> str:
    """Returns the status that the commands and the web page show.

    An alive or suspect member is shown as `silent` or `unstable` if it has that flag. So a member
    that is shown as `alive` or `suspect` always counts as answering.
    """
    if status not in UP:
        return str(status)
    return "silent" if silent else "unstable" if unstable else str(status)


def is_quiet(status: str) -> bool:
    """Whether a member with this `display_status` does not answer, but has not failed yet."""
    return status in ("suspect", "silent")


def status_of(member: Member) -> str:
    """The `display_status` of a member."""
    return display_status(member.status, silent=member.silent, unstable=member.unstable)


def status_of_json(member: Mapping[str, Any]) -> str:
    """The `display_status` of a member in the form that `Member.as_dict` returns."""
    return display_status(
        member["status"], silent="silent" in member, unstable="unstable" in member
    )


def member_to_json(row: PoolMember) -> dict[str, Any]:
    """Converts a member to the JSON of `serf members`, plus gossip-core's fields if known."""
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
    if member.unstable:
        fields["unstable"] = True
    if row.age is not None:
        since = round(time.time() - row.age, 3)
        fields |= {"since": since, "rtt": row.rtt, "incarnation": member.incarnation}
    result = to_jsonable(fields)
    assert isinstance(result, dict)
    return result
