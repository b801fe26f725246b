"""The pool of a command that runs without an agent, as `find_workers` needs it."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

from gossip._admin.workers import Worker, ask_workers
from gossip._runtime.remote.report_request import encode_request
from gossip._serf.crash_log import CrashLog
from gossip.cli._agentless_fallback import LocalPool
from gossip.errors import RequestError
from gossip.members import Member


class CommandPool:
    """key: a key of the apps, which the workers describe too. by_name: see `as_seen_here`."""

    def __init__(self, pool: LocalPool, key: str | None = None, *, by_name: bool = False) -> None:
        self.log = CrashLog()
        self._pool = pool
        self._request = encode_request(key)
        self._by_name = by_name

    def members(self) -> Sequence[Member]:
        return self._pool.members

    def sends_reports(self, member: Member) -> bool:
        """A failed member is asked only if it was a worker."""
        return member.status == "failed" or member.name in self._pool.reporters

    async def ask(
        self, members: Sequence[Member], seconds: float, request: bytes | None = None
    ) -> list[Worker]:
        pool, able = self._pool, {each.name for each in members if self.sends_reports(each)}
        located = await pool.as_seen_here(members, by_name=self._by_name)
        request = request or self._request
        return await ask_workers(located, pool.keys, pool.label, seconds, request, able)

    async def refresh(self) -> None:
        with suppress(RequestError):
            await self._pool.read()
