"""Discovers the Raft servers of a group, and their addresses, through gossip.

Each server advertises `port id group` in a tag of its node that is hidden from users. In the
agents' group, a second tag marks a spare, so that an agent without an engine can count the voters.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from gossip import (
    Address,
    ArgumentError,
    Event,
    Member,
    MemberFailed,
    MemberJoined,
    MemberLeft,
    MemberReaped,
    MembersSnapshot,
    MemberUpdated,
    Node,
    Status,
)
from gossip._serf.tags import internal_tags
from gossip.events import InternalUpdate

CHANGES = MemberJoined, MemberUpdated, InternalUpdate, MemberFailed, MemberLeft, MemberReaped
AGENTS_TAG = "raft-keys"
NO_GROUP = "-"
SPARE_MARK = f"0 {'0' * 16} {NO_GROUP}"  # in the form that every release hides from users


def tag_of(port: int, server: str, group: str) -> str:
    return f"{port} {server} {group or NO_GROUP}"


def peer_of(member: Member, tag: str) -> dict[str, object] | None:
    """Parses a member's Raft tag into a peer for the engine; None if it is missing or malformed."""
    port, _, rest = internal_tags(member.meta).get(tag, "").partition(" ")
    server, _, group = rest.partition(" ")
    if not (port.isascii() and port.isdigit() and int(port) <= 65535 and server and group):
        return None
    return {
        "id": server,
        "name": member.name,
        "address": str(Address(member.address.host, int(port))),
        "group": "" if group == NO_GROUP else group,
        "alive": member.status in (Status.ALIVE, Status.SUSPECT, Status.LEAVING),
    }


def spare_tag(tag: str) -> str:
    return f"{tag}-spare"


def describe_lost_quorum(members: Iterable[Member], tag: str) -> str:
    """Like `describe_voters`, for a node that knows the group only from gossip."""
    voters = [
        (member.name, bool(peer["alive"]))
        for member in members
        if (peer := peer_of(member, tag)) and peer["group"] and not peer_of(member, spare_tag(tag))
    ]
    return describe_voters(voters)


def describe_voters(voters: Sequence[tuple[str, bool]]) -> str:
    """Names the missing voters if the group has lost its quorum; otherwise returns "".

    voters: the name of each, and whether it is alive.
    """
    away = sorted(name for name, is_alive in voters if not is_alive)
    left = len(voters) - len(away)
    if len(away) < max(left, 1):
        return ""
    return f"{left} of {len(voters)} voters are left; missing: {', '.join(away)}"


class Servers:
    """The other Raft servers among the members, updated from member events.

    `newest` returns the current record of a member, since a delayed event may carry outdated tags.
    """

    def __init__(self, local_name: str, tag: str, newest: Callable[[str], Member | None]) -> None:
        self._local_name = local_name
        self._tag = tag
        self._newest = newest
        self._by_name: dict[str, dict[str, object]] = {}

    @property
    def peers(self) -> list[dict[str, object]]:
        return list(self._by_name.values())

    def handle_event(self, event: Event) -> bool:
        """Applies a member event. Returns whether the peers changed."""
        before = dict(self._by_name)
        match event:
            case MembersSnapshot(members):
                self.reset(members)
            case MemberReaped(member):
                self._by_name.pop(member.name, None)
            case MemberJoined() | MemberUpdated() | MemberFailed() | MemberLeft():
                self._update(self._newest(event.member.name) or event.member)
        return self._by_name != before

    def reset(self, members: Iterable[Member]) -> None:
        self._by_name.clear()
        for member in members:
            self._update(member)

    def _update(self, member: Member) -> None:
        peer = None if member.name == self._local_name else peer_of(member, self._tag)
        if peer is None:
            self._by_name.pop(member.name, None)
        else:
            self._by_name[member.name] = peer


async def set_tag(node: Node, tag: str, value: str | None, *, is_spare: bool = False) -> None:
    """Sets a server's tag, or removes it if `value` is None. The user's tags are unchanged."""

    async def update(mark: str | None) -> None:
        present = internal_tags(node.local_member.meta)
        wanted = {tag: value, spare_tag(tag): mark}
        if changed := {name: text for name, text in wanted.items() if present.get(name) != text}:
            await node.update_tags(changed)

    try:
        await update(SPARE_MARK if value and is_spare and tag == AGENTS_TAG else None)
    except ArgumentError:  # the tags are too long, and only `gossip doctor` reads the mark
        await update(None)
