"""Turns the problems that workers report into findings, for `gossip doctor` and `gossip app`."""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Sequence
from dataclasses import replace
from statistics import median_high, median_low

from gossip._admin.doctor import CLOCK_WARNS, Finding, clock_finding, problem_finding
from gossip._admin.pool_problems import RESOLVED_AFTER_SECONDS
from gossip._admin.workers import Worker, as_seen_by, shared_problems
from gossip._io.slices import Sliced
from gossip._util.problem_codes import Scope, has_scope
from gossip._util.text import listed, printable
from gossip.evidence import Problem
from gossip.members import Member


async def reported_findings(
    workers: Sequence[Worker],
    unreachable: Collection[str],
    wanted: Callable[[Problem], bool] = lambda _: True,
) -> list[Finding]:
    """The workers of a machine often have the same problem, which becomes one finding.

    Args:
        unreachable: the members whose TCP port the caller reports itself.
    """

    def is_news(problem: Problem) -> bool:
        is_known = problem.code == "tcp" and problem.where in unreachable
        return not has_scope(problem.code, Scope.JOB) and not is_known and wanted(problem)

    reporters: dict[Finding, list[str]] = {}
    # Blocked workers come first, because they cause problems in the others.
    async for worker in Sliced(sorted(workers, key=lambda each: not each.is_blocked)):
        for finding in _findings_of(worker.member, filter(is_news, worker.problems)):
            reporters.setdefault(finding, []).append(worker.member.name)
    found = [
        replace(finding, text=_with_reporters(finding, names), workers=(*names,))
        for finding, names in reporters.items()
    ]
    # Waiting keys and late jobs come last, because most other faults also cause them.
    found.sort(key=lambda each: each.code == "owner")
    shared = [
        replace(worded, text=printable(worded.text), workers=at)
        for it, at in await shared_problems(workers)
        if wanted(it) and (worded := problem_finding(it))
    ]
    return [*[each async for each in _clock_findings(workers)], *found, *shared]


def _with_reporters(finding: Finding, names: Sequence[str]) -> str:
    """The numbers in the text of a function's error are those of one worker, and no sum."""
    each_of = "each of " if len(names) > 1 and finding.code == "function-error" else ""
    return printable(f"{each_of}{listed(names)}: {finding.text}")


async def _clock_findings(workers: Sequence[Worker]) -> AsyncIterator[Finding]:
    """One warning for each machine whose clock differs from that of most machines."""
    machines: dict[str, dict[str, float]] = {}
    async for each in Sliced(workers):
        if each.ahead is not None:
            machines.setdefault(each.member.address.host, {})[each.member.name] = each.ahead
    clocks = [_typical(each.values()) async for each in Sliced(machines.values())]
    right = _typical(clocks) if len(clocks) > 1 else 0.0
    async for host, by_worker in Sliced(machines.items()):
        wrong = {it: ahead for it, ahead in by_worker.items() if abs(ahead - right) >= CLOCK_WARNS}
        if wrong:
            finding = clock_finding(printable(listed(wrong)), _typical(wrong.values()) - right)
            yield replace(finding, at=host, level="WARN", workers=(*wrong,))


def _typical(ahead: Collection[float]) -> float:
    """The median. In a tie, the clock that is nearer to this machine's wins."""
    return min(median_low(ahead), median_high(ahead), key=abs)


def _findings_of(member: Member, problems: Iterable[Problem]) -> list[Finding]:
    since = time.time() - RESOLVED_AFTER_SECONDS
    found: list[Finding] = []
    for problem in problems:
        finding = problem_finding(as_seen_by(member.name, problem), member.name)
        if finding and problem.code == "advertise":
            found.insert(0, finding)
        elif finding and not has_scope(problem.code, Scope.MISMATCH):
            found.append(finding)
        elif finding and problem.at > since:
            found.append(replace(finding, level="WARN"))
    return found


def unconnected_text(names: Sequence[str]) -> str:
    """Continues the finding for a TCP port, with the members that do not reach it either."""
    return f"; it has no connection with {listed(names)} either" if names else ""
