"""Turns services, instances and checks into rows of the web UI's tables. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence

from gossip._admin.check_problems import level_of
from gossip._util.jsonable import to_jsonable
from gossip._util.problem_codes import FAIL, NOTE, WARN
from gossip.catalog import Check, Health, Instance
from gossip.catalog.local_checks import OUTPUT_BYTES_MAX
from gossip.catalog.records import OUTPUT_BYTES_SENT, worst
from gossip.members import Address
from gossip.servers.http.ui_state import Row

STATUSES = {FAIL: "critical", WARN: "warning", NOTE: "maintenance", None: "passing"}
"""The status of a check, an instance, a service or a node, by its level. The worst is first."""


def instance_key(instance: Instance) -> str:
    return f"{to_jsonable(instance.node)}/{instance.id}"


def of_service(instances: Mapping[str, Row]) -> Row:
    """A service has the status of its worst instance. Those that only warn are `up`.

    The worst instances come first. The page sorts services by `rank`: by the share of instances
    that are up, so 1 of 3 precedes 29 of 30; then by status. Maintenance alone is no loss.
    """
    order = [*STATUSES.values()]
    statuses = Counter(each["status"] for each in instances.values())
    status = min(statuses, key=order.index)
    up = statuses["passing"] + statuses["warning"]
    rows = sorted(instances.items(), key=lambda it: (order.index(it[1]["status"]), it[0]))
    return {
        "name": next(iter(instances.values()))["name"],
        "status": status,
        "up": up,
        "rank": [1 if status == "maintenance" else up / len(instances), order.index(status)],
        "instances": dict(rows),
    }


def status_of(checks: Sequence[Check]) -> str:
    return STATUSES[level_of(checks)]


def _cut_off(instance: Instance) -> str | None:
    """The state of its member, if that is why it is down. The checks of a failed member are old."""
    if instance.host.failed:
        return "failed"
    if level_of(instance.checks[: len(instance.host.own_checks)]) is None:
        return None
    return "silent" if instance.host.silent else "unstable"


def maintenance(checks: Sequence[Row]) -> Row | None:
    return next((each for each in checks if each["type"] == "maintenance"), None)


def of_instance(found: Instance, previous: Row | None, now: float | None, is_own: bool) -> Row:
    """`own` is its status ignoring a failure of its node. For the arguments, see `problems`."""
    own = found.checks[len(found.host.own_checks) :]
    return {
        "name": found.name,
        "node": to_jsonable(found.node),
        "id": found.id,
        "address": str(Address(found.address, found.port)),
        "tags": list(found.tags),
        "status": status_of(found.checks),
        "own": str(worst(own)),
        "cut_off": _cut_off(found),
        "since": None,
        "problems": problems(own, previous, now, is_own),
    }


def _marked(output: str, most: int) -> str:
    """An output is cut after `most` bytes, between two characters of up to four bytes."""
    return f"{output}…" if len(output.encode("utf-8", "replace")) > most - 4 else output


def problems(
    checks: Sequence[Check], previous: Row | None, now: float | None, is_own: bool
) -> list[Row]:
    """The checks that do not pass, the critical ones first. By default, all checks of a service
    have the same name, so their IDs tell them apart.

    `at` is when an output has arrived: one that keeps changing is replicated less and less often.
    now: None if it may be of any age. is_own: the checks are this agent's, and so have more output.
    """
    most = OUTPUT_BYTES_MAX if is_own else OUTPUT_BYTES_SENT
    arrived = (
        {(it["id"], it["output"]): it["at"] for it in previous["problems"]} if previous else {}
    )
    names = Counter(each.name for each in checks)
    failing = [each for each in checks if each.status is not Health.PASSING]
    failing.sort(key=lambda each: (each.status is not Health.CRITICAL, each.type == "maintenance"))
    return [
        {
            "name": each.name if names[each.name] == 1 else f"{each.name} ({each.id})",
            "id": each.id,
            "at": arrived.get((each.id, _marked(each.output, most)), now and round(now)),
            "type": each.type,
            "status": status_of([each]),
            "output": _marked(each.output, most),
            "notes": each.notes if each.type == "maintenance" else "",
        }
        for each in failing
    ]
