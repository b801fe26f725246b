"""Turns pool events into the web UI's tables of members, services, nodes and news. No I/O."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Iterator, Mapping, Sequence, Set
from dataclasses import dataclass, field
from functools import partial
from itertools import islice
from typing import Any

import gossip
from gossip._admin.check_problems import node_checks
from gossip._admin.reports import status_of
from gossip._util.jsonable import to_jsonable
from gossip.catalog import Catalog, Instance
from gossip.catalog.records import CHECK, SERVICE
from gossip.consul import read_event
from gossip.members import Member, Status
from gossip.servers.http import ui_rows
from gossip.servers.http.ui_state import Row, UIState

ITEMS_MAX = 200
"""Maximum number of items in the activity feed."""

MERGE_GAP, MERGE_SPAN = 5.0, 60.0
"""Events with the same kind and reason are merged into one item of the feed. `MERGE_GAP` is the
maximum time between two such events, and `MERGE_SPAN` the maximum time that one item covers, both
in seconds."""

_GONE = "failed", "replaced", "leaving", "left"

NODES_MAX = 5
TEXT_MAX = 300

LEFT_OVER_SECONDS = 60.0
"""For how long a record from before its member's restart is expected to go."""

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
        self,
        state: UIState,
        is_news: Callable[[str], bool | None] = lambda _: True,
        predates_start: Callable[[str, str], bool] = lambda *_: False,
        agent: str = "",
    ) -> None:
        """
        Args:
            is_news: whether what the node of this name brings has just happened; None if `decide`
                will say.
            predates_start: whether the record of a node and a key is older than this agent.
            agent: the name of this node.
        """
        self._is_news = is_news
        self._predates_start = predates_start
        self._agent = agent
        self._undated: dict[str, float] = {}  # `Member.since`, where it only says when we learned
        self._left_over: dict[tuple[str, str], float] = {}  # until when, by node and key
        self._replaced: Set[str] = frozenset()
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
        deque(self.event_steps(event, now, started), maxlen=0)

    def event_steps(self, event: object, now: float, started: float) -> Iterator[None]:
        """Like `apply_event`, but yields after each member."""
        if not isinstance(event, gossip.MembersSnapshot):
            self._apply_change(event, now, started)
            yield
            return
        for name in self.names - {member.name for member in event.members}:
            self._remove_member(name)
            yield
        is_first = not self.names
        for member in event.members:
            if is_first and member.status is not Status.FAILED:
                self._undated[member.name] = member.since
            self._update_member(member, started)
            yield

    def _apply_change(self, event: object, now: float, started: float) -> None:
        match event:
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
                if not self._add_if_news(now, "joined", "", member.name):
                    self._undated[member.name] = member.since
                self._update_member(member, started)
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
                text = text if isinstance(text, str) else ""
                text = text if len(text) <= TEXT_MAX else f"{text[:TEXT_MAX]}…"
                self._add(now, "event", to_jsonable(fired.name), text=text)

    def _remove_member(self, name: str) -> None:
        self.names.discard(name)
        self._undated.pop(name, None)
        self._state.put("members", to_jsonable(name), None)

    def _update_member(self, member: Member, started: float, why: Row | None = None) -> None:
        """Updates a member's row. why: the details of its failure."""
        previous = self._state.get("members", to_jsonable(member.name)) or {"why": None}
        has_failed = member.status is Status.FAILED
        is_replaced = has_failed and why is None and previous.get("status") == "replaced"
        is_dated = member.since and member.since != self._undated.get(member.name)
        row = {
            "status": "replaced" if is_replaced else status_of(member),
            "address": str(member.address),
            "tags": to_jsonable(member.tags),
            "since": round(member.since + started) if is_dated else None,
            "why": (why or previous["why"]) if has_failed else None,
        }
        self.names.add(member.name)
        self._state.put("members", to_jsonable(member.name), row)

    def set_replaced(self, names: Set[str], catalog: Catalog) -> None:
        """Marks the failed members whose crashes are history, and drops their instances."""
        members = self._state.rows("members")
        names = {it for it in names if members.get(it, {}).get("status") in ("failed", "replaced")}
        for name in names | self._replaced:
            if (row := members.get(name)) and row["status"] in ("failed", "replaced"):
                status = "replaced" if name in names else "failed"
                self._state.put("members", name, row | {"status": status})
        changed, self._replaced = names ^ self._replaced, names
        hosts = filter(None, map(catalog.host, changed))
        for service in {each.name.lower() for host in hosts for each in catalog.on(host)}:
            self._update_service(service, self._find(catalog, service), None)

    # Services.

    def apply_catalog(self, catalog: Catalog, now: float) -> None:
        """Applies the catalog's changes since the last call."""
        deque(self.catalog_steps(catalog, now), maxlen=0)

    def catalog_steps(self, catalog: Catalog, now: float) -> Iterator[None]:
        """Like `apply_catalog`, but yields after each node and service."""
        at = None if self._indexes is None else now  # the initial state can be of any age
        self._left_over = {key: end for key, end in self._left_over.items() if end > now}
        nodes, self._node_indexes = self._node_indexes, catalog.indexes("node")
        before, self._indexes = self._indexes or {}, catalog.indexes("service")
        for name in {name for name, _ in self._node_indexes.items() ^ nodes.items()}:
            self._update_node(catalog, name, at)
            yield
        for name in {name for name, _ in self._indexes.items() ^ before.items()}:
            self._update_service(name, self._find(catalog, name), at)
            yield

    def _find(self, catalog: Catalog, name: str) -> dict[str, Instance]:
        return {
            ui_rows.instance_key(each): each
            for each in catalog.find(name)
            if not (each.host.failed and to_jsonable(each.node) in self._replaced)
        }

    def _is_old(self, now: float, node: str, key: str) -> bool:
        """Whether a record is older than this agent. If it comes with a member that has just
        joined, that member's earlier process has left it, and its end is no event either."""
        is_old, shown = self._predates_start(node, key), to_jsonable(node)
        if is_old and self._is_news(shown):
            self._left_over[shown, key] = now + LEFT_OVER_SECONDS
        return is_old

    def _update_node(self, catalog: Catalog, name: str, now: float | None) -> None:
        """Only an external node, and a node whose own checks do not pass, has a row.

        now: None if the change may be of any age.
        """
        row, previous = None, self._state.get("nodes", to_jsonable(name))
        if (host := catalog.host(name)) is not None:
            own, shown = node_checks(catalog, host), to_jsonable(host.name)
            before = previous["problems"] if previous else []
            problems = ui_rows.problems(own, previous, now, shown == self._agent)
            if now is not None:
                self._add_node_news(now, host.name, before, problems)
            external = None if host.port else host.address
            if problems or external:
                row = {
                    "name": shown,
                    "external": external,
                    "status": ui_rows.status_of(own),
                    "problems": problems,
                }
        self._state.put("nodes", to_jsonable(name), row)

    def _add_node_news(
        self, now: float, member: str, before: Sequence[Row], after: Sequence[Row]
    ) -> None:
        """One item for each of a node's own checks whose status has changed. Removes the time from
        those in `after` that may have failed for long."""
        node = to_jsonable(member)
        statuses = {each["id"]: each["status"] for each in before}
        for each in after:
            status = statuses.pop(each["id"], None)
            if status == each["status"]:
                continue
            if status is None and self._is_old(now, member, CHECK + each["id"]):
                each["at"] = None
                continue
            if status is None and not self._is_news(node):
                each["at"] = None
            if each["type"] == "maintenance":
                self._add_if_news(now, "maintenance", "", node, text=each["notes"])
            else:
                kind = f"check-{each['status']}"
                self._add_if_news(now, kind, each["name"], node, text=each["output"])
        for each in before:
            if each["id"] in statuses and (node, CHECK + each["id"]) not in self._left_over:
                is_planned = each["type"] == "maintenance"
                kind, name = ("maintained", "") if is_planned else ("check-passing", each["name"])
                self._add(now, kind, name, node)

    def _update_service(self, name: str, found: Mapping[str, Instance], now: float | None) -> None:
        """now: None if the change may be of any age."""
        row = self._state.get("services", name) or {"instances": {}}
        before, after = row["instances"], {}
        instances = self._instances.get(name, {})
        for key, instance in found.items():
            previous = before.get(key)
            if instances.get(key) == instance:  # the common case: this instance is unchanged
                after[key] = previous
            elif previous is None:
                after[key] = self._new_instance(instance, now)
            else:
                after[key] = current = self._to_json(instance, previous, now)
                is_same = previous["status"] == current["status"]
                current["since"] = previous["since"] if is_same else now and round(now)
                if (
                    now is not None and previous["own"] != current["own"]
                ):  # a node failure has its own item
                    self._add_check_result(now, current)
        for gone in (before[key] for key in before.keys() - after.keys()):
            member = self._state.get("members", gone["node"])
            is_up = member is not None and member["status"] not in _GONE
            is_old = (gone["node"], SERVICE + gone["id"]) in self._left_over
            if now is not None and is_up and not is_old:
                self._add(now, "deregistered", gone["name"], node=gone["node"])
        self._put(name, found, after)

    def _new_instance(self, instance: Instance, now: float | None) -> Row:
        if (
            now is None
            or self._is_old(now, instance.node, SERVICE + instance.id)
            or not self._add_if_news(now, "registered", instance.name, instance.node)
        ):
            return self._to_json(instance, None, None)
        return self._to_json(instance, None, now) | {"since": round(now)}

    def _to_json(self, instance: Instance, previous: Row | None, now: float | None) -> Row:
        return ui_rows.of_instance(
            instance, previous, now, to_jsonable(instance.node) == self._agent
        )

    def _add_check_result(self, now: float, instance: Row) -> None:
        kind, checks = instance["own"], instance["problems"]
        if check := ui_rows.maintenance(checks):
            kind, checks = "maintenance", [check]
        text = "".join(each["output"] or each["notes"] for each in checks[:1])
        self._add(now, kind, instance["name"], node=instance["node"], text=text)

    def _put(self, name: str, found: Mapping[str, Instance], rows: Mapping[str, Row]) -> None:
        if found:
            self._instances[name] = found
        else:
            self._instances.pop(name, None)
        self._state.put("services", name, ui_rows.of_service(rows) if rows else None)

    # The activity feed.

    def add_start(self, now: float) -> None:
        self._add(now, "started")

    def add_earlier_failure(self, name: str, at: float) -> None:
        """For one from before this agent's start."""
        self._add(at, "failed-earlier", node=name)

    def add_dismissal(self, app: str, at: float) -> None:
        self._add(at, "dismissed", to_jsonable(app))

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
            row = {"at": round(now, 3), "kind": kind, "name": name, **more}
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
            if item.group == group and abs(now - item.last) <= MERGE_GAP:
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
