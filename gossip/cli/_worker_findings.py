"""Turns the problems that workers report into findings, for `gossip doctor` and `gossip app`."""

from __future__ import annotations

import time
from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import replace

from gossip._admin.doctor import Finding, problem_findings
from gossip._admin.pool_problems import RESOLVED_AFTER_SECONDS
from gossip._admin.reports import Checkup
from gossip._admin.workers import Worker, job_problems
from gossip._util.text import printable
from gossip.evidence import Problem
from gossip.members import Member

NAMED_MAX = 5

_MAY_BE_OVER = "key", "label", "kind", "name"
"""A node keeps these problems for an hour, and only an agent checks whether they still exist."""


def reported_findings(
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
        return problem.code != "job" and not is_known and wanted(problem)

    reporters: dict[Finding, list[str]] = {}
    # Blocked workers come first, because they cause problems in the others.
    for worker in sorted(workers, key=lambda each: not each.is_blocked):
        for finding in _findings_of(worker.member, filter(is_news, worker.problems)):
            reporters.setdefault(finding, []).append(worker.member.name)
    found = [
        replace(finding, text=printable(f"{listed(names)}: {finding.text}"))
        for finding, names in reporters.items()
    ]
    # Waiting keys and late jobs come last, because most other faults also cause them.
    found.sort(key=lambda each: each.code == "owner")
    return found + [
        Finding("job", printable(it.text)) for it in job_problems(workers) if wanted(it)
    ]


def _findings_of(member: Member, problems: Iterable[Problem]) -> list[Finding]:
    since = time.time() - RESOLVED_AFTER_SECONDS
    current = tuple(each for each in problems if each.code not in _MAY_BE_OVER or each.at > since)
    checkup = Checkup(member.name, member.address, True, 0, 0, (), current)
    return [
        replace(each, level="WARN") if each.code in _MAY_BE_OVER else each
        for each in problem_findings(checkup)
    ]


def unconnected_text(names: Sequence[str]) -> str:
    """Continues the finding for a TCP port, with the members that do not reach it either."""
    return f"; it has no connection with {listed(names)} either" if names else ""


def listed(names: Sequence[str]) -> str:
    return ", ".join(sorted(names)[:NAMED_MAX]) + (" ..." if len(names) > NAMED_MAX else "")
