"""Keeps a board for the page: the members, the services, and what happened to them. Pure."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from typing import Any

import gossip
from gossip._plain import plain
from gossip.catalog import Catalog, Health, Instance
from gossip.catalog.records import worst
from gossip.consul import read_event
from gossip.members import Member, Status
from gossip.servers.http.board import Board, Row

ITEMS_MAX = 200
"""So many of the last things that happened are shown."""

TOGETHER = 5.0
"""If the same happens on several nodes within this many seconds, it is one item."""

NODES_MAX = 5
TEXT_MAX = 300

FOLLOWED: tuple[type[Any], ...] = (
    *(gossip.MemberJoined, gossip.MemberUpdated, gossip.MemberSuspected, gossip.MemberRefuted),
    *(gossip.MemberFailed, gossip.MemberLeft, gossip.MemberReaped),
    *(gossip.MemberSilent, gossip.MemberAnswers, gossip.PartitionHealed, gossip.UserEvent),
)


class News:
    """Is told what happens in the pool, and writes the tables `members`, `services` and `news`.

    Times are in Unix seconds.
    """

    def __init__(self, board: Board) -> None:
        self.names: set[str] = set()  # of the members, as the node has them
        self._board = board
        self._items: deque[str] = deque()
        self._count = 0
        self._indexes: Mapping[str, int] | None = None
        self._instances: dict[str, Mapping[str, Instance]] = {}  # of each service, by their places

    # Members.

    def learn(self, event: object, now: float, started: float) -> None:
        """Takes over an event. started: when the monotonic clock was 0."""
        match event:
            case gossip.MembersSnapshot(members):
                for name in self.names - {member.name for member in members}:
                    self._forget(name)
                for member in members:
                    self._show(member, started)
            case gossip.MemberReaped(member):
                self._forget(member.name)
            case gossip.MemberFailed(member):
                told = event.as_dict()
                why = {name: told[name] for name in ("by", "confirmations", "suspect_for", "cause")}
                kind = "restarted" if event.restarted else "failed"
                self._show(member, started, why)
                self._add(now, kind, node=member.name, why=why)
            case gossip.MemberJoined(member):
                self._show(member, started)
                self._add(now, "joined", node=member.name)
            case gossip.MemberLeft(member):
                self._show(member, started)
                self._add(now, "left", node=member.name)
            case (
                gossip.MemberSuspected(member)
                | gossip.MemberRefuted(member)
                | gossip.MemberUpdated(member)
            ):
                self._show(member, started)
            case gossip.MemberSilent(member) | gossip.MemberAnswers(member):
                if member.name in self.names:
                    self._show(member, started)
            case gossip.PartitionHealed(lost, regained):
                self._add(now, "healed", text=f"{len(regained)} of {len(lost)} members are back")
            case gossip.UserEvent():
                fired = read_event(event) or event
                text = plain(fired.payload)
                text = text[:TEXT_MAX] if isinstance(text, str) else ""
                self._add(now, "event", plain(fired.name), text=text)

    def _forget(self, name: str) -> None:
        self.names.discard(name)
        self._board.put("members", plain(name), None)

    def _show(self, member: Member, started: float, why: Row | None = None) -> None:
        """why: how it failed."""
        known = self._board.get("members", plain(member.name)) or {"why": None}
        has_failed = member.status is Status.FAILED
        row = {
            "status": "suspect" if member.silent else str(member.status),
            "address": str(member.address),
            "tags": plain(member.tags),
            "since": round(member.since + started) if member.since else None,
            "why": (why or known["why"]) if has_failed else None,
        }
        self.names.add(member.name)
        self._board.put("members", plain(member.name), row)

    # Services.

    def compare(self, catalog: Catalog, now: float) -> None:
        """Takes over what has changed in the catalogue since the last call."""
        before, self._indexes = self._indexes, catalog.indexes("service")
        if before is None:  # how it was at the start is no news
            for name in self._indexes:
                found = {_place(each): each for each in catalog.find(name)}
                self._put(name, found, {place: _shown(each) for place, each in found.items()})
            return
        for name in before.keys() - self._indexes.keys():
            self._compare(name, {}, now)
        for name, _ in self._indexes.items() - before.items():
            self._compare(name, {_place(each): each for each in catalog.find(name)}, now)

    def _compare(self, name: str, found: Mapping[str, Instance], now: float) -> None:
        row = self._board.get("services", name) or {"instances": {}}
        before, after = row["instances"], {}
        instances = self._instances.get(name, {})
        for place, instance in found.items():
            known = before.get(place)
            if instances.get(place) == instance:  # most of them: only one has changed
                after[place] = known
                continue
            after[place] = shown = _shown(instance)
            if known is None or known["status"] != shown["status"]:
                shown["since"] = round(now)
            else:
                shown["since"] = known["since"]
            if known is None:
                self._add(now, "registered", shown["name"], node=shown["node"])
            elif known["own"] != shown["own"]:  # that its node has failed is an item by itself
                text = "".join(each["output"] for each in shown["problems"][:1])
                self._add(now, shown["own"], shown["name"], node=shown["node"], text=text)
        for place in before.keys() - after.keys():
            gone = before[place]
            member = self._board.get("members", gone["node"])
            if member is not None and member["status"] in ("alive", "suspect"):
                self._add(now, "deregistered", gone["name"], node=gone["node"])
        self._put(name, found, after)

    def _put(self, name: str, found: Mapping[str, Instance], rows: Mapping[str, Row]) -> None:
        if found:
            self._instances[name] = found
        else:
            self._instances.pop(name, None)
        self._board.put("services", name, {"instances": rows} if rows else None)

    # What happened.

    def _add(self, now: float, kind: str, name: str = "", node: str = "", **more: Any) -> None:
        nodes = [plain(node)] if node else []
        for key in reversed(self._items):
            item = self._board.get("news", key)
            if item is None or now > item["at"] + TOGETHER:
                break
            if (item["kind"], item["name"]) == (kind, name):
                if set(nodes) & set(item["nodes"]):
                    break  # it happened to this node again
                nodes = [*item["nodes"], *nodes][:NODES_MAX]
                row = {**item, "nodes": nodes, "count": item["count"] + 1}
                self._board.put("news", key, row)
                return
        self._count += 1
        self._items.append(str(self._count))
        item = {"at": round(now, 1), "kind": kind, "name": name, "nodes": nodes, "count": 1, **more}
        self._board.put("news", self._items[-1], item)
        if len(self._items) > ITEMS_MAX:
            self._board.put("news", self._items.popleft(), None)


def _place(instance: Instance) -> str:
    return f"{plain(instance.node)}/{instance.id}"


def _shown(instance: Instance) -> Row:
    """own: its status without the failure of its node."""
    own = [check for check in instance.checks if check not in instance.host.own_checks]
    problems = [check for check in own if check.status is not Health.PASSING]
    return {
        "name": instance.name,
        "node": plain(instance.node),
        "id": instance.id,
        "address": str(gossip.Address(instance.address, instance.port)),
        "tags": list(instance.tags),
        "status": str(instance.status),
        "own": str(worst(own)),
        "since": None,
        "problems": [
            {"name": each.name, "type": each.type, "output": each.output}
            for each in sorted(problems, key=lambda check: check.status is not Health.CRITICAL)
        ],
    }
