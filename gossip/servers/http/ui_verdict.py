"""Decides what is wrong with a pool, how badly, and what the web page says first. No I/O.

Several things can be wrong at once, and a member that has failed is listed for a day. So what goes
wrong now comes before what went wrong earlier. The page's scripts only word the result.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from gossip._admin.reports import is_quiet
from gossip._util.problem_codes import FAIL, NOTE, WARN
from gossip.servers.http.ui_rows import STATUSES
from gossip.servers.http.ui_state import Row

NEWS_SECONDS = 60.0
"""For how long the failure of a member comes before warnings, unless a service is down."""

FAILED_LISTED_MAX = 4


@dataclass(frozen=True, slots=True)
class Known:
    """What the agent knows.

    Attributes:
        agent: its own state.
        members, services, nodes: the tables of `UIFeed`.
        apps: the result of `app_view.overview`.
        lost: `since`, `why` and `app` of each worker that an app has lost. The table of members may
            lack it, or have another process under its name.
        blocked: the PID of each blocked worker, if it is known.
        findings: those of the doctor, apart from the state of members and checks.
        checked_at: when the doctor began its last look; None before its first result.
        error: why the doctor has no result.
        reached: whether the machines of the other members answer the connections of an isolated
            agent, which shows that the network works; None if that is unknown.
    """

    agent: Row
    members: Mapping[str, Row]
    services: Mapping[str, Row]
    nodes: Mapping[str, Row]
    apps: Sequence[Row] = ()
    findings: Sequence[Row] = ()
    checked_at: float | None = None
    error: str = ""
    reached: bool | None = None
    lost: Mapping[str, Row] = field(default_factory=dict)
    blocked: Mapping[str, int | None] = field(default_factory=dict)


def verdict(known: Known) -> Row:
    """Returns the `headline`, and the worst `level` that `gossip doctor` would find now: `FAIL`,
    `WARN` or None.

    A headline has a `kind`, and the facts that the page needs to word it.
    """
    failed = _failed(known)
    unlisted = [it for it in known.lost if known.members.get(it, {}).get("status") != "failed"]
    concerns = [*_concerns(known, failed)]
    levels = {each["level"] for each in concerns}
    return {
        "level": next((each for each in (FAIL, WARN) if each in levels), None),
        "headline": concerns[0] if concerns else _all_clear(known),
        "apps": known.apps,
        "failed": failed[:FAILED_LISTED_MAX],
        "failed_count": len(failed),
        "unlisted": unlisted[:FAILED_LISTED_MAX],
        "unlisted_count": len(unlisted),
        "blocked": known.blocked,
        "findings": known.findings,
        "checked_at": known.checked_at,
        "error": known.error,
    }


def _concerns(known: Known, failed: Sequence[Row]) -> Iterator[Row]:
    """Yields what is wrong, the most urgent first."""
    failure = _failure(known, failed)
    yield from _of_agent(known)
    if down := [each for each in known.apps if each["is_down"]]:
        names = [each["name"] for each in down]
        yield _concern("apps-down", FAIL, names=names, text=down[0]["fault"] or down[0]["advice"])
    if failure and failure["down"]:
        yield failure
    yield from _of_services(known, FAIL)
    if failure and failure["at"] > (known.checked_at or 0):  # the findings may be its symptoms
        yield failure
    yield from _of_findings(known, FAIL)
    yield from _of_nodes(known, FAIL)
    if failure and known.agent["now"] < failure["at"] + NEWS_SECONDS:
        yield failure
    yield from _of_services(known, WARN)
    if quiet := [it for it, row in known.members.items() if is_quiet(row["status"])]:
        yield _concern("quiet", WARN, names=quiet)
    yield from _of_nodes(known, WARN)
    yield from _of_findings(known, WARN)
    if failure:
        yield failure
    if known.agent["isolated"]:
        yield _concern("reached", FAIL)
    yield from _of_nodes(known, NOTE)
    yield from _of_service_maintenance(known)


def _concern(kind: str, level: str | None, **facts: Any) -> Row:
    return {"kind": kind, "level": level, **facts}


def _of_agent(known: Known) -> Iterator[Row]:
    if not known.agent["ready"]:
        yield _concern("starting", None)
    elif known.agent["not_synced"]:
        yield _concern("not-synced", FAIL)
    elif known.agent["isolated"] and not known.reached:
        yield _concern("isolated", FAIL, is_probed=known.reached is not None)


def _failed(known: Known) -> list[Row]:
    """The failed members and the lost workers, the latest first."""
    rows = {name: {"name": name, **row} for name, row in known.lost.items()}
    for name, row in known.members.items():
        if row["status"] == "failed":
            rows[name] = {"name": name, "since": row["since"], "why": row["why"]}
    return sorted(rows.values(), key=lambda each: each["since"] or 0, reverse=True)


def _failure(known: Known, failed: Sequence[Row]) -> Row | None:
    """The failed members, and what they have affected."""
    if not failed:
        return None
    names, latest = [each["name"] for each in failed], failed[0]
    ill = [each for each in _ill_services(known) if each["status"] == STATUSES[FAIL]]
    affected = [
        it for it in ill if any(_has_failed(known, one) for one in it["instances"].values())
    ]
    return _concern(
        "failed",
        FAIL,
        at=latest["since"] or 0,
        names=names,
        why=latest["why"],
        affected=len(affected),
        down=[each["name"] for each in affected if not each["up"]],
        others=[each["name"] for each in ill if not any(each is it for it in affected)],
        apps=[_share(each) for each in known.apps if each["has_lost"]],
    )


def _has_failed(known: Known, instance: Row) -> bool:
    """The catalog defers the failure of an agent, so the table of members may know it first."""
    return "failed" in (instance["cut_off"], known.members.get(instance["node"], {}).get("status"))


def _share(app: Row) -> Row:
    return {"name": app["name"], "well": app["well"], "all": len(app["workers"])}


def _ill_services(known: Known) -> list[Row]:
    """In the order of the page's list."""
    ill = [each for each in known.services.values() if each["status"] != STATUSES[None]]
    return sorted(ill, key=lambda each: (each["rank"], each["name"]))


def _of_services(known: Known, level: str) -> Iterator[Row]:
    """The services that suffer from something other than a failed member or maintenance."""
    services, by_reason = [], dict[object, list[Row]]()
    # A service has the status of its worst instance, which must not hide the warning of another.
    for service in _ill_services(known):
        instances = (it for it in service["instances"].values() if not _has_failed(known, it))
        if ill := [it for it in instances if it["status"] == STATUSES[level]]:
            services.append(service)
        for each in ill:
            for reason in _reasons(each):
                by_reason.setdefault(reason, []).append(each)
    if services:
        first, *others = by_reason.values()
        yield _concern(
            "services",
            level,
            names=[each["name"] for each in services],
            up=services[0]["up"],
            all=len(services[0]["instances"]),
            instance=first[0],
            nodes=sorted({each["node"] for each in first if not each["cut_off"]}),
            has_more=bool(others),
        )


def _reasons(instance: Row) -> list[object]:
    if instance["cut_off"]:
        return [instance["node"]]
    return [(each["name"], each["output"], each["notes"]) for each in instance["problems"]]


def _of_nodes(known: Known, level: str) -> Iterator[Row]:
    """The checks of a failed member are out of date."""
    ill = [
        each
        for each in known.nodes.values()
        if each["status"] == STATUSES[level]
        and known.members.get(each["name"], {}).get("status") != "failed"
    ]
    if checks := [check for each in ill for check in each["problems"]]:
        yield _concern(
            "maintenance" if level == NOTE else "nodes",
            level,
            names=[each["name"] for each in ill],
            node=ill[0]["name"],
            check=checks[0],
            checks=len(checks),
        )


def _of_service_maintenance(known: Known) -> Iterator[Row]:
    instances = (it for each in _ill_services(known) for it in each["instances"].values())
    if planned := [each for each in instances if each["status"] == STATUSES[NOTE]]:
        names, first = [*dict.fromkeys(each["name"] for each in planned)], planned[0]
        yield _concern(
            "maintenance", NOTE, names=names, node=first["node"], check=first["problems"][0]
        )


def _of_findings(known: Known, level: str) -> Iterator[Row]:
    for app in known.apps:
        if app["fault"] and app["level"] == level:
            yield _concern("app", level, text=app["fault"], **_share(app))
    for finding in known.findings:
        if finding["level"] == level:
            yield _concern("finding", level, text=finding["text"])


def _all_clear(known: Known) -> Row:
    if known.error:
        return _concern("unread", None)
    if known.checked_at is None or any(it["name"] and not it["is_checked"] for it in known.apps):
        return _concern("looking", None)
    return _concern("well" if known.services or known.apps else "empty", None)
