"""What the web page shows of apps: the summaries of `gossip app`, without users' data."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

import gossip
from gossip import _internal
from gossip._admin import limits
from gossip._admin.app_health import app_health
from gossip._admin.app_rates import Counters, recent_rates
from gossip._admin.app_summary import summarize
from gossip._admin.connectivity import ask_for_reports, examine, sends_reports
from gossip._admin.context import AdminContext
from gossip._admin.doctor import diagnose, problem_finding
from gossip._admin.redaction import redacted, redacted_worker
from gossip._admin.reports import status_of
from gossip._admin.workers import (
    Worker,
    app_digest,
    app_digests,
    ask_worker,
    failed_worker,
    runs_app,
)
from gossip._io.randomness import rng
from gossip._io.socket_owner import find_listening_process
from gossip._util.jsonable import to_jsonable
from gossip._util.problem_codes import LEVELS, Scope, has_scope

_NEWER_ON_THE_PAGE = "members", "suspect", "checks"


async def _ask(context: AdminContext, members: Sequence[gossip.Member]) -> list[Worker]:
    """Leaves out the workers that did not answer because they have left meanwhile."""
    node = context.node
    workers = await ask_for_reports(node, members)
    _remember(context, workers)
    staying = {each.name for each in node.members() if each.status not in ("leaving", "left")}
    return [redacted_worker(it) for it in workers if it.report or it.member.name in staying]


def _remember(context: AdminContext, workers: Sequence[Worker]) -> None:
    names = (name for each in workers if each.report for name in each.report.apps)
    context.app_names.update({app_digest(name): name for name in names})


def _workers(context: AdminContext) -> list[Worker]:
    """The members that belong to apps, without reports. A worker that has failed does so for
    `FAILED_WARNS_SECONDS`, and for as long as its app is down; but not once that is stopped."""
    members = [each for each in context.node.members() if each.status != "left" and runs_app(each)]
    workers = [Worker(each) for each in members if each.status != "failed"]
    served = {it for each in workers for it in each.served_apps}
    stopped = _internal.serf(context.node).stopped_apps()
    since = time.monotonic() - limits.FAILED_WARNS_SECONDS
    for each in members:
        if each.status == "failed":
            workers.append(failed_worker(each, stopped if each.since > since else stopped | served))
    return workers


async def _with_pid(worker: Worker, counters: Counters) -> Worker:
    """A worker that sends no report has the process of its last one, or the one at its port."""
    if worker.report:
        return worker
    if last := counters.get(worker.member.name):
        return replace(worker, pid=last.pid)
    pid = await asyncio.to_thread(find_listening_process, worker.member.address)
    return replace(worker, pid=pid)


async def apps(context: AdminContext, counters: Counters) -> list[dict[str, Any]]:
    """Returns the summary of each app, with its `level`. Its functions have their rates since the
    last call with these `counters`, in place of their rows for each worker."""
    live = [it.member for it in _workers(context) if it.member.status != "failed"]
    asked = await _ask(context, live)
    workers = {it.member.name: it for it in _workers(context) if it.member.status == "failed"}
    workers |= {each.member.name: await _with_pid(each, counters) for each in asked}
    rates = recent_rates(asked, counters)
    found = summarize([*workers.values()], None, None, context.app_names.values())
    for app in found:
        app["level"] = app_health(_statuses(app), app["findings"])["level"]
        for function in app["functions"]:
            del function["workers"]
            function["failures"] = function["exceptions" if "due_entries" in function else "errors"]
            function["recent"] = rates.get((app["name"], function["name"]))
        for store in app["stores"]:
            store["fails"] = bool(store.pop("error"))
        app["live_workers"] = sum(it["status"] not in ("failed", "client") for it in app["workers"])
        app["workers"] = _worker_rows(app)
    return sorted(found, key=_worst_first)


def _worker_rows(app: Mapping[str, Any]) -> list[dict[str, Any]]:
    """Those with findings first. A row has a chip for each code that its status does not say."""
    findings: dict[str, dict[str, Any]] = {}
    for finding in app["findings"]:
        chip = {field: finding[field] for field in ("level", "code", "text")}
        for name in finding.get("workers", ()):
            findings.setdefault(name, {}).setdefault(finding["code"], chip)
    rows = sorted(
        app["workers"], key=lambda it: (it["name"] not in findings, it["status"] == "serving")
    )
    for row in rows:
        chips = findings.get(row["name"], {}).values()
        row["chips"] = [it for it in chips if it["code"] not in (row["status"], "members")]
        row["name"] = to_jsonable(row["name"])
        row.pop("unconnected", None)  # grows with the square of the workers in a partition
    return rows


def _worst_first(app: Mapping[str, Any]) -> tuple[int, str]:
    return [*LEVELS, None].index(app["level"]), app["name"] or ""


async def checkup(context: AdminContext) -> dict[str, Any]:
    """Returns the findings of `gossip doctor`, and what `overview` needs of each app. The findings
    leave out the state of members and checks, of which the page has newer data."""
    workers: list[Worker] = []

    async def ask(_: gossip.Node, members: Sequence[gossip.Member]) -> list[Worker]:
        workers.extend(asked := await _ask(context, members))
        return asked

    found = await examine(context, [], ask)
    # `_ask` has redacted those of workers.
    problems = [it if it.worker else redacted(it) for it in found.problems]
    own = map(redacted, context.node.problems())
    summaries = summarize(workers, None, None, context.app_names.values())
    # The doctor has a finding for each worker, where a summary has one for all with that problem.
    grouped = {
        it["text"]: it
        for app in summaries
        for it in app["findings"]
        if has_scope(it["code"], Scope.WORKER, Scope.APP, Scope.JOB)
    }
    kinds = {(each["code"], each["level"]) for each in grouped.values()}
    of_agent = {problem_finding(each, found.name, is_agent=True) for each in own}
    diagnosed = diagnose(replace(found, problems=(*problems,)))
    others = (
        each.as_dict()
        for each in diagnosed
        if each.code not in _NEWER_ON_THE_PAGE
        and (each in of_agent or (each.code, each.level) not in kinds)
    )
    findings = [*others, *grouped.values()]
    return {
        "findings": sorted(findings, key=lambda each: LEVELS.index(each["level"])),
        "apps": {each["name"]: _checked(each) for each in summaries},
    }


def _statuses(app: dict[str, Any]) -> dict[str, str]:
    return {each["name"]: each["status"] for each in app["workers"]}


def _checked(app: dict[str, Any]) -> dict[str, Any]:
    totals = {it: sum(each[it] for each in app["functions"]) for it in ("errors", "exceptions")}
    return {"statuses": _statuses(app), "findings": app["findings"], "totals": totals}


def overview(context: AdminContext, checked: Mapping[str | None, Any]) -> list[dict[str, Any]]:
    """Returns the `app_health` of each app, the worst first. It asks no worker.

    checked: the `apps` of the last `checkup`. The list of members is newer, and overrides them.
    """
    members: dict[str | None, dict[str, str]] = {}
    for each in _workers(context):
        for digest in sorted(each.apps):
            status = status_of(each.member) if digest in each.served_apps else "client"
            members.setdefault(context.app_names.get(digest), {})[each.member.name] = status
    found = []
    for name, statuses in members.items():
        last = checked.get(name, {"statuses": {}, "findings": [], "totals": {}})
        for worker, status in last["statuses"].items():
            if statuses.get(worker) == "alive" or (worker in statuses and status == "blocked"):
                statuses[worker] = status
        health = app_health(statuses, last["findings"])
        health["workers"] = to_jsonable(health["workers"])
        found.append({"name": name, "is_checked": name in checked, **health, **last["totals"]})
    return sorted(found, key=_worst_first)


def _apps_of(context: AdminContext, member: gossip.Member) -> list[str | None]:
    return [*map(context.app_names.get, sorted(app_digests(member)))]


async def by_member(context: AdminContext) -> dict[str, list[str | None]]:
    """Returns the apps of each member that has any, with None for a name that is unknown."""
    members = filter(runs_app, context.node.members())
    return {to_jsonable(each.name): _apps_of(context, each) for each in members}


async def learn_names(context: AdminContext) -> bool:
    """Asks one worker of each app whose name is unknown. Returns whether all names are known."""
    members, names = context.node.members(), context.app_names
    for digest in names.keys() - {it for each in members for it in app_digests(each)}:
        del names[digest]
    live = [each for each in members if each.status == "alive"]
    workers = {it: each for each in rng.sample(live, len(live)) for it in app_digests(each)}
    asked = {each.name: each for digest, each in workers.items() if digest not in names}
    await asyncio.gather(*(_ask_for_names(context, each) for each in asked.values()))
    return workers.keys() <= names.keys()


async def _ask_for_names(context: AdminContext, member: gossip.Member) -> None:
    """`_ask` would also wait for the failed workers that this one knows of."""
    node, seconds = context.node, limits.APP_NAME_SECONDS
    keys, label, able = node.keyring.keys, node.config.label, sends_reports(node, member)
    _remember(context, [await ask_worker(member, keys, label, seconds, can_report=able)])
