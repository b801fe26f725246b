"""Finds members that failed more than 30 s ago, for commands that run without an agent.

The member list of a push/pull has a failed member for only 30 s. A node remembers the member for
`reconnect_timeout`, though, and names it in its report.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable, Sequence
from shlex import quote
from typing import TYPE_CHECKING

from gossip._admin import limits
from gossip._admin.doctor import Finding
from gossip._admin.reports import PoolMember
from gossip._io.addresses import is_local
from gossip._util.text import listed
from gossip.cli._agentless_fallback import LocalPool
from gossip.cli._rpc_client import duration
from gossip.members import Member

if TYPE_CHECKING:
    from gossip._admin.workers import Worker


async def ask_for_failed(pool: LocalPool, *, only_local: bool) -> list[PoolMember]:
    """Returns the failed members that nodes remember, but that are missing from `pool.members`."""
    return failed_earlier(await _ask_some(pool, only_local=only_local), pool.members)


async def _ask_some(pool: LocalPool, *, only_local: bool) -> list[Worker]:
    """Asks several nodes, because a node that started after a failure may not know about it."""
    from gossip._admin.workers import ask_worker  # here, as `gossip members` rarely needs it

    live = await pool.as_seen_here(each for each in pool.members if each.status == "alive")
    local = [each for each in live if is_local(each.address.host)]
    asked = local if only_local else local + [each for each in live if each not in local]
    seconds = limits.FAILED_QUERY_SECONDS
    requests = (
        ask_worker(each, pool.keys, pool.label, seconds, can_report=each.name in pool.reporters)
        for each in asked[: limits.FAILED_QUERIES_MAX]
    )
    return await asyncio.gather(*requests)


def failed_earlier(workers: Iterable[Worker], known: Iterable[Member]) -> list[PoolMember]:
    """The failed members in the reports of `workers` that are not among `known`, latest first."""
    rows = [
        PoolMember(member, age)
        for each in workers
        if each.report
        for member, age in each.report.failed
    ]
    rows.sort(key=lambda row: row.age or 0)
    names, found = {each.name for each in known}, []
    for row in rows:
        if row.member.name not in names:
            names.add(row.member.name)
            found.append(row)
    return found


def failed_text(rows: Sequence[PoolMember]) -> str:
    """Returns a line that names the failed members. `rows` must not be empty, and must begin with
    the latest failure."""
    names, ago = [row.member.name for row in rows], f"{duration(rows[0].age or 0)} ago"
    when = ago if len(rows) == 1 else f"earlier, the last {ago}"
    return f"{listed(names)} failed {when}: gossip why {quote(names[0])}"


def failed_findings(rows: Iterable[PoolMember]) -> list[Finding]:
    """Returns a warning about the members that failed within `FAILED_WARNS_SECONDS`, if any did. It
    is only a warning, because nobody can remove these members without an agent."""
    recent = [row for row in rows if (row.age or 0) < limits.FAILED_WARNS_SECONDS]
    return [Finding("members", failed_text(recent), level="WARN")] if recent else []
