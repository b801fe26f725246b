"""Judges the health checks of the catalog, for `gossip doctor` and for the web page."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable

from gossip._util.problem_codes import FAIL, LEVELS, NOTE, WARN
from gossip._util.text import listed, printable
from gossip.catalog import Catalog, Check, Health, Host
from gossip.evidence import Problem


def level_of(checks: Iterable[Check]) -> str | None:
    """The level of an instance or a node with these checks; None if all pass.

    Maintenance is intended, so it is a note. It hides warnings, because nobody calls the instance.
    """
    levels = {_level(each) for each in checks if each.status is not Health.PASSING}
    return next((each for each in (FAIL, NOTE, WARN) if each in levels), None)


def _level(check: Check) -> str:
    if check.type == "maintenance":
        return NOTE
    return FAIL if check.status is Health.CRITICAL else WARN


def node_checks(catalog: Catalog, host: Host) -> list[Check]:
    """Those that belong to no service, without the built-in one."""
    return [each for each in catalog.checks_on(host)[len(host.own_checks) :] if not each.service_id]


async def check_problems(catalog: Catalog) -> list[Problem]:
    """One problem for all that fails, and one for all that warns. The checks of a failed member
    are out of date, and it has a problem of its own."""
    names: dict[str | None, dict[str, None]] = {level: {} for level in (*LEVELS, None)}
    hosts = [host for host in catalog.troubled_hosts() if not host.failed]
    for service in sorted({each.name for host in hosts for each in catalog.on(host)}):
        for each in catalog.find(service):
            if not each.host.failed:
                names[level_of(each.checks)][service] = None
        await asyncio.sleep(0)  # a catalog can be large
    for host in hosts:
        names[level_of(node_checks(catalog, host))][f"the node {host.name}"] = None
    return [
        Problem(time.time(), "checks", "", printable(listed(names[level])), variant=variant)
        for level, variant in ((FAIL, ""), (WARN, "warning"))
        if names[level]
    ]
