"""Turns pool events into the web UI's tables of members, services, nodes and news. No I/O."""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Any

import gossip
from gossip._admin.check_problems import level_of, node_checks
from gossip._admin.reports import status_of
from gossip._util.jsonable import to_jsonable
from gossip._util.problem_codes import FAIL, NOTE, WARN
from gossip.catalog import Catalog, Check, Health, Instance
from gossip.catalog.records import worst
from gossip.consul import read_event
from gossip.members import Member, Status
from gossip.servers.http.ui_state import Row, UIState

ITEMS_MAX = 200
"""Maximum number of items in the activity feed."""

MERGE_GAP, MERGE_SPAN = 5.0, 60.0
"""Events with the same kind and reason are merged into one item of the feed. `MERGE_GAP` is the
maximum time between two such events, and `MERGE_SPAN` the maximum time that one item covers, both
in seconds."""

STATUSES = {FAIL: "critical", WARN: "warning", NOTE: "maintenance", None: "passing"}
"""The status of a check, an instance, a service or a node, by its level. The worst is first."""

NODES_MAX = 5
TEXT_MAX = 300

FEED_EVENTS: tuple[type[Any], ...] = (
    *(gossip.MemberJoined, gossip.MemberUpdated, gossip.MemberSuspected, gossip.MemberRefuted),
    *(gossip.MemberFailed, gossip.MemberLeft, gossip.MemberReaped, gossip.StabilityChanged),
    *(gossip.MemberSilent, gossip.MemberAnswers, gossip.PartitionHealed, gossip.UserEvent),
)


class UIFeed:
    """Consumes pool events, and updates the tables `members`, `services`, `nodes` and `news`.

    Times are in Unix seconds.
    """

    def __init__(
        self, state: UIState, is_news: Callable[[str], bool | None] = lambda _: True
    ) -> None:
        """is_news: whether a join or a registration on the node of this name has just happened;
        None if `decide` will say."""
        self._is_news = is_news
        self._undecided: deque[Callable[[], None]] = deque(maxlen=ITEMS_MAX)
        self.names: set[str] = set()  # member names, unescaped
        self._state = state
        self._recent: deque[_Item] = deque(maxlen=ITEMS_MAX)
        self._count = 0
        self._indexes: Mapping[str, int] | None = None
        self._node_indexes: Mapping[str, int] = {}
        self._instances: dict[str, Mapping[str, Instance]] = {}  # by service, then by node/id

    # Members.

    def apply_event(self, event: object, now: float, started: float) -> None:
        """Applies an event. started: the Unix time at which the monotonic clock was 0."""
        match event:
            case gossip.MembersSnapshot(members):
                for name in self.names - {member.name for member in members}:
                    self._remove_member(name)
                for member in members:
                    self._update_member(member, started)
            case gossip.MemberReaped(member):
                self._remove_member(member.name)
            case gossip.MemberFailed(member):
                fields = event.as_dict()
                why = {
                    name: fields[name] for name in ("by", "confirmations", "suspect_for", "cause")
                }
                kind = "restarted" if event.restarted else "failed"
                self._update_member(member, started, why)
                self._add(now, kind, node=member.name, why=why)
            case gossip.MemberJoined(member):
                self._update_member(member, started)
                self._add_if_news(now, "joined", "", member.name)
            case gossip.MemberLeft(member):
                self._update_member(member, started)
                self._add(now, "left", node=member.name)
            case (
                gossip.MemberSuspected(member)
                | gossip.MemberRefuted(member)
                | gossip.MemberUpdated(member)
            ):
                self._update_member(member, started)
            case (
                gossip.MemberSilent(member)
                | gossip.MemberAnswers(member)
                | gossip.StabilityChanged(member)
            ):
                if member.name in self.names:
                    self._update_member(member, started)
            case gossip.PartitionHealed(lost, regained):
                self._add(now, "healed", text=f"{len(regained)} of {len(lost)} members are back")
            case gossip.UserEvent():
                fired = read_event(event) or event
                text = to_jsonable(fired.payload)
                text = text[:TEXT_MAX] if isinstance(text, str) else ""
                self._add(now, "event", to_jsonable(fired.name), text=text)

    def _remove_member(self, name: str) -> None:
        self.names.discard(name)
        self._state.put("members", to_jsonable(name), None)

    def _update_member(self, member: Member, started: float, why: Row | None = None) -> None:
        """Updates a member's row. why: the details of its failure."""
        previous = self._state.get("members", to_jsonable(member.name)) or {"why": None}
        has_failed = member.status is Status.FAILED
        row = {
            "status": status_of(member),
            "address": str(member.address),
            "tags": to_jsonable(member.tags),
            "since": round(member.since + started) if member.since else None,
            "why": (why or previous["why"]) if has_failed else None,
        }
        self.names.add(member.name)
        self._state.put("members", to_jsonable(member.name), row)

    # Services.

    def apply_catalog(self, catalog: Catalog, now: float) -> None:
        """Applies the catalog's changes since the last call."""
        self._update_nodes(catalog, now)
        before, self._indexes = self._indexes, catalog.indexes("service")
        if before is None:  # the initial state produces no feed items
            for name in self._indexes:
                found = {_instance_key(each): each for each in catalog.find(name)}
                self._put(
                    name, found, {key: _to_json(each, None, now) for key, each in found.items()}
                )
            return
        for name in before.keys() - self._indexes.keys():
            self._update_service(name, {}, now)
        for name, _ in self._indexes.items() - before.items():
            self._update_service(
                name, {_instance_key(each): each for each in catalog.find(name)}, now
            )

    def _update_nodes(self, catalog: Catalog, now: float) -> None:
        """Only an external node, and a node whose own checks do not pass, has a row."""
        before, self._node_indexes = self._node_indexes, catalog.indexes("node")
        for name in {name for name, _ in self._node_indexes.items() ^ before.items()}:
            row, previous = None, self._state.get("nodes", to_jsonable(name))
            if (host := catalog.host(name)) is not None:
                own = node_checks(catalog, host)
                problems = _problems(own, previous, now)
                was_in_maintenance = _maintenance(previous["problems"] if previous else [])
                check = _maintenance(problems)
                if check and not was_in_maintenance and before:
                    self._add_if_news(now, "maintenance", "", host.name, text=check["notes"])
                external = None if host.port else host.address
                if problems or external:
                    row = {
                        "name": to_jsonable(host.name),
                        "external": external,
                        "status": _status(own),
                        "problems": problems,
                    }
            self._state.put("nodes", to_jsonable(name), row)

    def _update_service(self, name: str, found: Mapping[str, Instance], now: float) -> None:
        row = self._state.get("services", name) or {"instances": {}}
        before, after = row["instances"], {}
        instances = self._instances.get(name, {})
        for key, instance in found.items():
            previous = before.get(key)
            if instances.get(key) == instance:  # the common case: this instance is unchanged
                after[key] = previous
                continue
            after[key] = current = _to_json(instance, previous, now)
            if previous is not None:
                is_same = previous["status"] == current["status"]
                current["since"] = previous["since"] if is_same else round(now)
                if previous["own"] != current["own"]:  # a node failure has its own item
                    self._add_check_result(now, current)
            elif self._add_if_news(now, "registered", current["name"], current["node"]):
                current["since"] = round(now)
        for key in before.keys() - after.keys():
            gone = before[key]
            member = self._state.get("members", gone["node"])
            if member is not None and member["status"] not in ("failed", "leaving", "left"):
                self._add(now, "deregistered", gone["name"], node=gone["node"])
        self._put(name, found, after)

    def _add_check_result(self, now: float, instance: Row) -> None:
        kind, checks = instance["own"], instance["problems"]
        if check := _maintenance(checks):
            kind, checks = "maintenance", [check]
        text = "".join(each["output"] or each["notes"] for each in checks[:1])
        self._add(now, kind, instance["name"], node=instance["node"], text=text)

    def _put(self, name: str, found: Mapping[str, Instance], rows: Mapping[str, Row]) -> None:
        if found:
            self._instances[name] = found
        else:
            self._instances.pop(name, None)
        self._state.put("services", name, _service(rows) if rows else None)

    # The activity feed.

    def _add_if_news(self, now: float, kind: str, name: str, node: str, **more: Any) -> bool:
        add = partial(self._add, now, kind, name, node, **more)
        is_news = self._is_news(to_jsonable(node))
        if is_news:
            add()
        elif is_news is None:
            self._undecided.append(add)
        return bool(is_news)

    def decide(self, *, are_news: bool) -> None:
        """Adds or drops the items for which `is_news` has returned None."""
        while self._undecided:
            add = self._undecided.popleft()
            if are_news:
                add()

    def _add(self, now: float, kind: str, name: str = "", node: str = "", **more: Any) -> None:
        node = to_jsonable(node)
        reason = more["why"]["cause"] if "why" in more else more.get("text")
        if kind == "event":  # merge by name, or a flood would push out all other items
            reason = name
        item = self._find_mergeable(now, (kind, reason), (name, node))
        if item is None:
            self._count += 1
            row = {"at": round(now, 1), "kind": kind, "name": name, **more}
            item = _Item(str(self._count), (kind, reason), row)
            self._recent.append(item)
            self._state.put("news", str(self._count - ITEMS_MAX), None)
        self._state.put("news", item.key, item.add(now, name, node))

    def _find_mergeable(self, now: float, group: object, subject: tuple[str, str]) -> _Item | None:
        """Returns a recent item of the same group to merge an event into, or None.

        The search stops at an item with the same subject, so that the events of one service and
        node stay in order.
        """
        while self._recent and now > self._recent[0].row["at"] + MERGE_SPAN:
            self._recent.popleft()
        for item in reversed(self._recent):
            if subject in item.subjects:
                break
            if item.group == group and now <= item.last + MERGE_GAP:
                return item
        return None


@dataclass(slots=True)
class _Item:
    """An item of the feed, into which further events can be merged.

    group: its kind and reason. subjects: the (service, node) pairs that it covers.
    """

    key: str
    group: object
    row: Row
    last: float = 0.0
    subjects: set[tuple[str, str]] = field(default_factory=set)
    names: dict[str, None] = field(default_factory=dict)
    nodes: dict[str, None] = field(default_factory=dict)

    def add(self, now: float, name: str, node: str) -> Row:
        """Adds a subject, and returns the row."""
        self.last, self.names[name] = now, None
        if node:
            self.nodes[node] = None
            self.subjects.add((name, node))
        return self.row | {
            "names": [*islice(self.names, NODES_MAX)],
            "services": len(self.names),
            "nodes": [*islice(self.nodes, NODES_MAX)],
            "count": len(self.nodes),
        }


def _instance_key(instance: Instance) -> str:
    return f"{to_jsonable(instance.node)}/{instance.id}"


def _service(instances: Mapping[str, Row]) -> Row:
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


def _status(checks: Sequence[Check]) -> str:
    return STATUSES[level_of(checks)]


def _cut_off(instance: Instance) -> str | None:
    """The state of its member, if that is why it is down. The checks of a failed member are old."""
    if instance.host.failed:
        return "failed"
    if level_of(instance.checks[: len(instance.host.own_checks)]) is None:
        return None
    return "silent" if instance.host.silent else "unstable"


def _maintenance(problems: Sequence[Row]) -> Row | None:
    return next((each for each in problems if each["type"] == "maintenance"), None)


def _to_json(instance: Instance, previous: Row | None, now: float) -> Row:
    """Returns an instance's row. `own` is its status ignoring a failure of its node."""
    own = instance.checks[len(instance.host.own_checks) :]
    return {
        "name": instance.name,
        "node": to_jsonable(instance.node),
        "id": instance.id,
        "address": str(gossip.Address(instance.address, instance.port)),
        "tags": list(instance.tags),
        "status": _status(instance.checks),
        "own": str(worst(own)),
        "cut_off": _cut_off(instance),
        "since": None,
        "problems": _problems(own, previous, now),
    }


def _problems(checks: Sequence[Check], previous: Row | None, now: float) -> list[Row]:
    """The checks that do not pass, the critical ones first. By default, all checks of a service
    have the same name, so their IDs tell them apart.

    `at` is when an output has arrived: one that keeps changing is replicated less and less often.
    """
    arrived = (
        {(it["id"], it["output"]): it["at"] for it in previous["problems"]} if previous else {}
    )
    names = Counter(each.name for each in checks)
    problems = [each for each in checks if each.status is not Health.PASSING]
    problems.sort(key=lambda each: (each.status is not Health.CRITICAL, each.type == "maintenance"))
    return [
        {
            "name": each.name if names[each.name] == 1 else f"{each.name} ({each.id})",
            "id": each.id,
            "at": arrived.get((each.id, each.output), round(now)),
            "type": each.type,
            "status": _status([each]),
            "output": each.output,
            "notes": each.notes if each.type == "maintenance" else "",
        }
        for each in problems
    ]
