"""What the web page shows of apps: the summaries of `gossip app`, without users' data."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

import gossip
from gossip._admin import limits
from gossip._admin.agent_pool import AgentPool
from gossip._admin.app_health import app_health
from gossip._admin.app_rates import Counters, recent_rates
from gossip._admin.app_summary import summarize
from gossip._admin.connectivity import examine_with_roster
from gossip._admin.context import AdminContext
from gossip._admin.doctor import diagnose, problem_finding
from gossip._admin.redaction import redacted, redacted_worker
from gossip._admin.reports import status_of
from gossip._admin.roster import Roster, find_workers, learn
from gossip._admin.workers import Worker, app_digests
from gossip._io.randomness import rng
from gossip._io.slices import Sliced
from gossip._util.jsonable import to_jsonable
from gossip._util.problem_codes import LEVELS, Scope, has_scope

_OF_THE_ROSTER = "members", "crashes", "no-worker"
_NEWER_ON_THE_PAGE = *_OF_THE_ROSTER, "suspect", "checks"


async def _summaries(context: AdminContext, roster: Roster) -> dict[str, dict[str, Any]]:
    shown = {
        app: [redacted_worker(each) async for each in Sliced(workers)]
        for app, workers in roster.apps.items()
    }
    return await summarize(replace(roster, apps=shown), context.crashes.names, by_worker=False)


async def apps(context: AdminContext, counters: Counters) -> list[dict[str, Any]]:
    """Returns the summary of each app, with its `level`. Its functions have their rates since the
    last call with these `counters`."""
    roster = await find_workers(AgentPool(context))
    rates = await recent_rates(roster.asked, counters)
    found = [*(await _summaries(context, roster)).values()]
    for app in found:
        await asyncio.sleep(0)  # `app_health` goes through all workers
        statuses = {each["name"]: each["status"] for each in app["workers"]}
        app["level"] = app_health(statuses, app["findings"])["level"]
        for function in app["functions"]:
            function["failures"] = function["exceptions" if "due_entries" in function else "errors"]
            function["recent"] = rates.get((app["name"], function["name"]))
        for store in app["stores"]:
            store["fails"] = bool(store.pop("error"))
        await asyncio.sleep(0)
        app["live_workers"] = sum(it["status"] not in ("failed", "client") for it in app["workers"])
        app["workers"] = await _worker_rows(app)
    return sorted(found, key=_worst_first)


async def _worker_rows(app: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Those with findings first. A row has a chip for each code that its status does not say."""
    findings: dict[str, dict[str, Any]] = {}
    for finding in app["findings"]:
        chip = {field: finding[field] for field in ("level", "code", "text")}
        for name in finding.get("workers", ()):
            findings.setdefault(name, {}).setdefault(finding["code"], chip)
    rows = sorted(
        app["workers"], key=lambda it: (it["name"] not in findings, it["status"] == "serving")
    )
    async for row in Sliced(rows):
        chips = findings.get(row["name"], {}).values()
        row["chips"] = [it for it in chips if it["code"] not in (row["status"], "members")]
        row["name"] = to_jsonable(row["name"])
        row.pop("unconnected", None)  # grows with the square of the workers in a partition
    return rows


def _worst_first(app: Mapping[str, Any]) -> tuple[int, str]:
    return [*LEVELS, None].index(app["level"]), app["name"] or ""


async def checkup(context: AdminContext) -> tuple[dict[str, Any], list[Worker]]:
    """Returns the findings of `gossip doctor` with what `overview` needs of each app, and the
    answers of the workers. The findings leave out the state of members, crashes and checks, of
    which the page has newer data."""
    found, roster = await examine_with_roster(context, [])
    problems = [redacted(each) async for each in Sliced(found.problems)]
    summaries = await _summaries(context, roster)
    # The doctor has a finding for each worker, where a summary has one for all with that problem.
    grouped = {
        it["text"]: it
        for app in summaries.values()
        for it in app["findings"]
        if has_scope(it["code"], Scope.WORKER, Scope.APP, Scope.JOB)
    }
    kinds = {(each["code"], each["level"]) for each in grouped.values()}
    workers = {each.member.name for each in roster.asked}
    hanging = [it for it in problems if it.code == "blocked" and it.worker not in workers]
    own = [*map(redacted, context.node.problems()), *hanging]
    of_no_app = {problem_finding(each, found.name, is_agent=True) for each in own}
    others = [
        each.as_dict()
        async for each in Sliced(diagnose(replace(found, problems=(*problems,))))
        if each.code not in _NEWER_ON_THE_PAGE
        and (each in of_no_app or (each.code, each.level) not in kinds)
    ]
    result = {
        "findings": sorted([*others, *grouped.values()], key=_by_level),
        "apps": {app: _checked(each) for app, each in summaries.items()},
    }
    # The caller keeps the answers for their phases. To free all numbers at once would take long.
    async for report in Sliced(each.report for each in roster.asked if each.report):
        report.stats.clear()
        for app in report.apps.values():
            app.declared.clear()
    return result, roster.asked


def _by_level(finding: Mapping[str, Any]) -> int:
    return LEVELS.index(finding["level"])


def _checked(app: dict[str, Any]) -> dict[str, Any]:
    totals = {it: sum(each[it] for each in app["functions"]) for it in ("errors", "exceptions")}
    findings = [each for each in app["findings"] if each["code"] not in _OF_THE_ROSTER]
    return {"findings": findings, "totals": totals}


def _roster_findings(roster: Roster, app: str) -> list[dict[str, Any]]:
    return [it.as_dict() for it in map(problem_finding, roster.problems.get(app, ())) if it]


async def overview(
    context: AdminContext, roster: Roster, checked: Mapping[str, Any]
) -> list[dict[str, Any]]:
    """Returns the `app_health` of each app, the worst first.

    checked: the `apps` of the last `checkup`.
    """
    found, members = [], {each.name: each for each in context.node.members()}
    for app, workers in roster.apps.items():
        statuses = {}
        async for each in Sliced(workers):
            name, status = each.member.name, each.status_in(app)
            if status in ("alive", "serving") and name in members:
                status = status_of(members[name])
            statuses[to_jsonable(name)] = status
        last = checked.get(app, {"findings": [], "totals": {}})
        findings = sorted([*_roster_findings(roster, app), *last["findings"]], key=_by_level)
        row = {"name": context.crashes.names.get(app), "is_checked": app in checked}
        await asyncio.sleep(0)  # `app_health` goes through all workers
        found.append({**row, **app_health(statuses, findings), **last["totals"]})
    return sorted(found, key=_worst_first)


async def by_member(context: AdminContext) -> dict[str, list[str | None]]:
    """Returns the apps of each member that has any, with None for a name that is unknown."""
    return {
        to_jsonable(each.name): [*map(context.crashes.names.get, sorted(digests))]
        async for each in Sliced(context.node.members())
        if (digests := app_digests(each))
    }


async def learn_names(context: AdminContext) -> bool:
    """Asks one worker of each app whose name is unknown. Returns whether all names are known."""
    pool, unnamed = AgentPool(context), dict[str, list[gossip.Member]]()
    async for each in Sliced(pool.members()):
        for app in app_digests(each).difference(pool.log.names) if each.status == "alive" else ():
            unnamed.setdefault(app, []).append(each)
    asked = {each.name: each for each in map(rng.choice, unnamed.values())}
    await learn(pool.log, await pool.ask([*asked.values()], limits.APP_NAME_SECONDS))
    return unnamed.keys() <= pool.log.names.keys()
