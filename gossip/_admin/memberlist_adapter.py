"""Adapts a plain `Memberlist` to the `Node` interface that admin commands use."""

from __future__ import annotations

from typing import Any

import gossip


class MemberlistAdapter:
    """A `Node` look-alike without tags or coordinates. Serf-only operations raise StateError."""

    def __init__(self, member: gossip.Memberlist) -> None:
        self.memberlist = member
        self.tags: dict[str, str] = {}

    def __getattr__(self, name: str) -> Any:
        if not hasattr(gossip.Memberlist, name):
            raise gossip.StateError("this agent is a bare memberlist member, which cannot do that")
        return getattr(self.memberlist, name)

    async def join(self, *seeds: str, replay: bool) -> gossip.JoinReport:
        return await self.memberlist.join(*seeds)

    def coordinate(self, _: str) -> None: ...
    async def ask_members(self, *_: str, **__: object) -> dict[str, gossip.Testimony]:
        return {}
