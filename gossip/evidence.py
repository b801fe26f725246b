"""What a node remembers about members in trouble, and about its own problems. Values only."""

from __future__ import annotations

from dataclasses import dataclass

from gossip._plain import Plain
from gossip.members import Member


@dataclass(frozen=True, slots=True)
class Fact(Plain):
    """Something that happened to a member, as this node learned it.

    Attributes:
        at: when, in Unix seconds.
        kind: `unreached` (a probe had no answer), `blocked` (its UDP packets are lost, but it is
            alive), `elsewhere` (it does not answer at its address, but speaks from another one),
            `suspected`, `confirmed`, `refuted`, `failed`, `left`, `reaped` or `joined`. An agent
            that is asked calls failed members, and adds `misfit` (another key or label is there),
            `renamed` (another member has the address), `hangs` (a process is there, but silent) or
            `isolated` (nobody answers the agent).
        by: the node that said so; empty if it was the member itself, or is not known.
        detail: more about it, in words; can be empty.
        health: of `unreached`: the health score of the node that had no answer; 0 is healthy.
    """

    at: float
    kind: str
    by: str = ""
    detail: str = ""
    health: int = 0


@dataclass(frozen=True, slots=True)
class Evidence(Plain):
    """What happened to a member: the answer of `node.why`.

    Attributes:
        member: the member now; None if there is none of this name.
        facts: the last 16 things that happened to it since its trouble began, the oldest first.
    """

    member: Member | None
    facts: tuple[Fact, ...]


@dataclass(frozen=True, slots=True)
class Problem(Plain):
    """Something that a node has noticed and that does not go away by itself: an item of
    `node.problems()`.

    Attributes:
        at: when it was noticed last, in Unix seconds.
        code: `key`, `label`, `kind`, `name`, `advertise`, `mtu`, `buffer`, `late`, `topics` (this
            node cannot open its connections for topics) or `task` (a background task failed).
        where: the other node or address; empty if it is about this node alone.
        text: what is wrong, in words.
        times: how often it was noticed.
    """

    at: float
    code: str
    where: str
    text: str
    times: int = 1


@dataclass(frozen=True, slots=True)
class Testimony(Plain):
    """What a member says when it is asked: an item of the answer of `node.ask_members`.

    Attributes:
        ahead: by how many seconds its wall clock is ahead of that of this node.
        called: what came of its TCP connection to this node: `connected`, `refused`, or why there
            was none. Empty if it was asked about a member.
        facts: what it has found out about that member by itself.
    """

    ahead: float
    called: str
    facts: tuple[Fact, ...]
