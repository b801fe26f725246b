"""The pool of a running node, as `find_workers` needs it."""

from __future__ import annotations

from collections.abc import Sequence

from gossip import _internal
from gossip._admin.context import AdminContext
from gossip._admin.workers import Worker, ask_workers
from gossip._io.slices import Sliced
from gossip._runtime.remote.report_request import encode_request
from gossip.members import Member, encode_name


class AgentPool:
    def __init__(self, context: AdminContext) -> None:
        self.log = context.crashes
        self._node = context.node

    def members(self) -> Sequence[Member]:
        return self._node.members()

    def sends_reports(self, member: Member) -> bool:
        """A failed member is asked only if it was a worker. The node need not ask itself."""
        core = _internal.require_open(self._node).core
        return member.name != self._node.name and (
            member.status == "failed" or core.can(encode_name(member.name), "problems")
        )

    async def ask(self, members: Sequence[Member], seconds: float) -> list[Worker]:
        """Also tells them the names of apps, which they return after this node's restart."""
        able = {each.name async for each in Sliced(members) if self.sends_reports(each)}
        keys, label = self._node.keyring.keys, self._node.config.label
        request = encode_request(names=self.log.names.values())
        return await ask_workers(members, keys, label, seconds, request, able)

    async def refresh(self) -> None:
        """The members of a running node are always up to date."""
