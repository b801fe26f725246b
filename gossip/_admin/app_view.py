"""What the web page shows of apps: the summaries of `gossip app`, without users' data."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

import gossip
from gossip._admin import limits
from gossip._admin.app_rates import Counters, recent_rates
from gossip._admin.app_summary import summarize
from gossip._admin.connectivity import ask_for_reports, examine
from gossip._admin.context import AdminContext
from gossip._admin.doctor import diagnose
from gossip._admin.redaction import redacted, redacted_worker
from gossip._admin.workers import Worker, app_digest, app_digests, runs_app
from gossip._io.randomness import rng
from gossip._io.timeouts import wait_at_most
from gossip._util.jsonable import to_jsonable
from gossip._util.problem_codes import LEVELS, Scope, has_scope


async def _ask(node: gossip.Node, members: Sequence[gossip.Member]) -> list[Worker]:
    """Leaves out the workers that did not answer because they have left meanwhile."""
    workers = await ask_for_reports(node, members)
    staying = {each.name for each in node.members() if each.status not in ("leaving", "left")}
    return [redacted_worker(it) for it in workers if it.report or it.member.name in staying]


async def apps(node: gossip.Node, counters: Counters) -> list[dict[str, Any]]:
    """Returns the summary of each app. Its functions have their rates since the last call with
    these `counters`, in place of their rows for each worker."""
    members = [*filter(runs_app, node.members())]
    since = time.monotonic() - limits.FAILED_WARNS_SECONDS
    workers = {it.name: Worker(it) for it in members if it.status == "failed" and it.since > since}
    asked = await _ask(node, [each for each in members if each.status not in ("failed", "left")])
    workers |= {each.member.name: each for each in asked}
    rates = recent_rates(asked, counters)
    found = summarize([*workers.values()], None, None)
    for app in found:
        for function in app["functions"]:
            del function["workers"]
            function["recent"] = rates.get((app["name"], function["name"]))
        for store in app["stores"]:
            store["fails"] = bool(store.pop("error"))
        for worker in app["workers"]:
            worker["name"] = to_jsonable(worker["name"])
            worker.pop("unconnected", None)  # grows with the square of the workers in a partition
    return found


async def checkup(context: AdminContext) -> dict[str, Any]:
    """Returns the findings of `gossip doctor`, and the worst finding of each app. Both leave out
    failed members, of which the page has newer data."""
    workers: list[Worker] = []

    async def ask(node: gossip.Node, members: Sequence[gossip.Member]) -> list[Worker]:
        workers.extend(asked := await _ask(node, members))
        return asked

    found = await examine(context, [], ask)
    own = {(each.code, each.where, each.text) for each in context.node.problems()}
    problems = (
        redacted(it) if (it.code, it.where, it.text) in own else it for it in found.problems
    )
    summaries = summarize(workers, None, None)
    # The doctor has a finding for each worker, where a summary has one for all with that problem.
    grouped = {
        it["text"]: it
        for app in summaries
        for it in app["findings"]
        if has_scope(it["code"], Scope.WORKER, Scope.APP, Scope.JOB)
    }
    skipped = {"members", *(each["code"] for each in grouped.values())}
    diagnosed = diagnose(replace(found, problems=(*problems,)))
    findings = [*(it.as_dict() for it in diagnosed if it.code not in skipped), *grouped.values()]
    return {
        "findings": sorted(findings, key=lambda each: LEVELS.index(each["level"])),
        "apps": [*map(_health, summaries)],
    }


def _health(app: dict[str, Any]) -> dict[str, Any]:
    faults = [it for it in app["findings"] if it["level"] != "NOTE" and it["code"] != "members"]
    return {
        "name": app["name"],
        "level": faults[0]["level"] if faults else None,
        "text": faults[0]["text"] if faults else None,
        "workers": sorted({name for each in faults for name in each.get("workers", ())}),
    }


async def by_member(node: gossip.Node, names: dict[str, str]) -> dict[str, list[str | None]]:
    """Returns the apps of each member that has any, with None for a name that is unknown.

    names: those of apps by their digests. One worker is asked for each digest that is missing.
    """
    members = [*filter(runs_app, node.members())]
    live = [each for each in members if each.status == "alive"]
    workers = {it: each for each in rng.sample(live, len(live)) for it in app_digests(each)}

    async def learn(member: gossip.Member) -> None:
        worker, *_ = await ask_for_reports(node, [member])
        if worker.report:
            names.update({app_digest(name): name for name in worker.report.apps})

    asked = {each.name: each for digest, each in workers.items() if digest not in names}
    await wait_at_most(limits.APP_NAME_SECONDS, asyncio.gather(*map(learn, asked.values())))
    return {to_jsonable(it.name): [*map(names.get, sorted(app_digests(it)))] for it in members}
