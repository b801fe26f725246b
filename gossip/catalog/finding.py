"""`Finding`: one node's view of the services in the whole pool, kept up to date."""

from __future__ import annotations

import asyncio
import logging
from collections import defaultdict
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from time import monotonic
from typing import Any

import gossip
from gossip._kept import Kept
from gossip._tasks import spawn
from gossip._text import printable
from gossip.catalog.external import EXTERNAL, ExternalRecords, external_key
from gossip.catalog.picking import DISTANCES_SECONDS, Lots, nearest
from gossip.catalog.records import CHECK, SERVICE, Instance
from gossip.catalog.table import MEMBER_EVENTS, Catalog, Topic, of_service
from gossip.records import Change, Record, RecordChanged, RecordDeleted

_log = logging.getLogger("gossip.catalog")


ISOLATED_MAX = 600.0
"""Seconds for which a node that hears from nobody goes on with what it knew."""

BACK_WITHIN = 30.0
"""Seconds in which the others are heard again after it. Who is not has failed."""


@dataclass(frozen=True, slots=True)
class _Failure:
    """One that is not believed yet."""

    event: gossip.MemberFailed
    timer: asyncio.TimerHandle


class Finding:
    """Follows the members and records of a pool, and answers from them."""

    def __init__(self, node: gossip.Node) -> None:
        self.node = node
        self._catalog: Catalog | None = None
        self._seen = -1
        self._cursors: dict[str, Any] = {}
        self._outside: Any = None
        self._external = ExternalRecords()
        self._waiting: defaultdict[Topic, set[asyncio.Future[None]]] = defaultdict(set)
        self._listeners: list[Callable[[], None]] = []  # hear of changes before those who wait
        self._failures: dict[str, _Failure] = {}
        self._tasks: list[asyncio.Task[None]] = []
        self._ended = False
        self._told_misfits: set[str] = set()
        self._kept = Kept(int)  # which is 0: nothing is kept before the first look

    def find(self, name: str, *, tag: str | None = None, passing: bool = False) -> list[Instance]:
        """The instances of a service in the whole pool, sorted by node and id.

        Args:
            name: the name of the service, in any case.
            tag: only instances with this tag.
            passing: only instances of which every check is passing, those of the node included.
                Instances on silent nodes are left out, unless no other one is passing.
        """
        kept, question = self._kept, (name, tag, passing)
        return [*(kept.known(question) or kept.get(question, answer, self, question))]

    def pick(self, name: str, *, tag: str | None = None, near: bool = False) -> Instance | None:
        """One passing instance for this request, drawn by weight; None if no instance passes.

        It never returns one on a suspected node while another is there.

        Args:
            name: the name of the service, in any case.
            tag: only instances with this tag.
            near: only instances that are about as near as the nearest, by `node.distance`.
        """
        question = "pick", name, tag, near and 1 + monotonic() // DISTANCES_SECONDS
        kept = self._kept
        return (kept.known(question) or kept.get(question, lots, self, name, tag, near)).draw()

    async def watch(
        self, name: str, *, tag: str | None = None, passing: bool = False
    ) -> AsyncIterator[list[Instance]]:
        """The result of `find`: now, and again after each change. Ends when the node is closed."""
        topic, before = of_service(name), None
        catalog = self.look()
        while not self._ended:
            index = catalog.index_of(topic)
            found = catalog.find(name, tag=tag, passing=passing)
            if found != before:
                before = found
                yield found
            await self._until_changed(catalog, topic, index)

    def look(self) -> Catalog:
        """The catalogue as it is now: services, nodes, checks. Call this each time instead of
        keeping the result, which changes later.

        Raises:
            StateError: the node is not started, or is closed.
        """
        catalog = self._catalog
        if catalog is None:
            catalog = self._begin()
        index = self.node.state.index
        if index == self._seen:  # a server asks for each request
            return catalog
        self._seen = index
        for prefix, cursor in self._cursors.items():
            for change in cursor.all():
                if _port(catalog, _owner(change)) != 0:
                    catalog.learn(prefix, change)
        self._look_outside(catalog)
        self._wake(catalog)
        return catalog

    def _look_outside(self, catalog: Catalog) -> None:
        """Takes over nodes without an agent, unless a member has that name."""
        for told in self._outside.all():
            for prefix, change in self._external.read(told):
                if not _port(catalog, _owner(change)):
                    catalog.learn(prefix, change)

    async def changed(self, topic: Topic, since: int, *, timeout: float | None = None) -> int:
        """Waits until the index of a topic is no longer `since`, and returns it.

        A client may pass an index that it got from an earlier run of the agent: then this returns
        at once. After `timeout` seconds, or when the node is closed, it returns the present index.
        """
        catalog = self.look()
        with suppress(TimeoutError):
            async with asyncio.timeout(timeout):
                await self._until_changed(catalog, topic, since)
        return catalog.index_of(topic)

    async def _until_changed(self, catalog: Catalog, topic: Topic, since: int) -> None:
        while catalog.index_of(topic) == since and not self._ended:
            future: asyncio.Future[None] = asyncio.get_running_loop().create_future()
            self._waiting[topic].add(future)
            try:
                await future
            finally:
                self._waiting[topic].discard(future)
                if not self._waiting[topic]:
                    del self._waiting[topic]

    # Following the pool.

    def _begin(self) -> Catalog:
        state = self.node.state
        self._cursors = {prefix: state.cursor(prefix) for prefix in (CHECK, SERVICE)}
        self._outside = state.shared.cursor(EXTERNAL)
        catalog = self._catalog = Catalog(state.index)
        catalog.learn_members(gossip.MembersSnapshot(tuple(self.node.members())))
        self._kept = state.kept()
        follow = (
            partial(self._follow_members, catalog),
            partial(self._follow_records, state, ""),
            partial(self._follow_records, state.shared, EXTERNAL),
            self._follow_suspects,
        )
        self._tasks = [spawn(self._until_closed(each)) for each in follow]
        return catalog

    async def _until_closed(self, follow: Callable[[], Awaitable[None]]) -> None:
        try:
            await follow()
        except gossip.StateError:
            pass
        finally:
            self._end()

    async def _follow_members(self, catalog: Catalog) -> None:
        async for event in self.node.events(*MEMBER_EVENTS, gossip.IsolationEnded):
            self._take(catalog, event)

    def _take(self, catalog: Catalog, event: gossip.Event) -> None:
        if isinstance(event, gossip.IsolationEnded):
            for failure in list(self._failures.values()):
                self._delay(catalog, failure.event, BACK_WITHIN)
            return
        if not isinstance(event, MEMBER_EVENTS):  # a snapshot, which tells of all members
            self._forget_failures()
        else:
            self._forget_failure(event.member.name)
            if isinstance(event, gossip.MemberFailed):
                seconds = self._patience(catalog, event)
                if seconds:
                    self._delay(catalog, event, seconds)
                    return
        self._learn(catalog, event)

    def _patience(self, catalog: Catalog, event: gossip.MemberFailed) -> float:
        """For how many seconds the services of a failed node keep their health."""
        if self.node.isolated:  # it is this node that is cut off: nobody knows better than before
            return ISOLATED_MAX
        crashed = event.process_ended
        return catalog.grace(event.member.name) if crashed else 0  # an agent's still run

    def _delay(self, catalog: Catalog, event: gossip.MemberFailed, seconds: float) -> None:
        name = event.member.name
        self._forget_failure(name)
        self._learn(catalog, gossip.MemberAnswers(event.member))  # its silence is explained
        timer = asyncio.get_running_loop().call_later(seconds, self._learn, catalog, event)
        self._failures[name] = _Failure(event, timer)

    def _forget_failure(self, name: str) -> None:
        if name in self._failures:
            self._failures.pop(name).timer.cancel()

    def _forget_failures(self) -> None:
        for name in list(self._failures):
            self._forget_failure(name)

    def _learn(self, catalog: Catalog, event: gossip.Event) -> None:
        names = self._external.nodes
        if isinstance(event, MEMBER_EVENTS):
            names &= {event.member.name}
        members = {name for name in names if _port(catalog, name)}
        catalog.learn_members(event)
        for name in names:
            if bool(_port(catalog, name)) != (name in members):
                self._change_owner(catalog, name)
        self._kept.drop()
        self._wake(catalog)

    def _change_owner(self, catalog: Catalog, name: str) -> None:
        """A member has got the name of a node without an agent, or has gone and leaves it to it."""
        catalog.forget(name)
        state = self.node.state
        if _port(catalog, name):
            for key, value in state.of(name).items():
                for prefix in self._cursors:
                    if key.startswith(prefix):
                        catalog.learn(prefix, RecordChanged(Record(name, key, value)))
            return
        for record in state.shared.find(external_key(name, "")):
            for prefix, change in self._external.read(RecordChanged(record)):
                catalog.learn(prefix, change)

    async def _follow_suspects(self) -> None:
        async for _ in self.node.events(gossip.MemberSuspected, gossip.MemberRefuted):
            self._kept.drop()

    async def _follow_records(self, records: gossip.State | gossip.Shared, prefix: str) -> None:
        while True:
            index = records.index
            self.look()
            await records.changed(prefix, since=index)

    def _wake(self, catalog: Catalog) -> None:
        for owner in catalog.misfits.keys() - self._told_misfits:
            self._told_misfits.add(owner)
            text = "records of %s are not services or checks, and are left out: %s"
            _log.warning(text, printable(owner), printable(catalog.misfits[owner]))
        for listener in self._listeners:
            listener()
        if catalog.touched:
            touched, catalog.touched = catalog.touched, set()
            for topic in touched & self._waiting.keys():
                _set(self._waiting[topic])

    def _stop(self) -> None:
        self._end()
        self._forget_failures()
        for task in self._tasks:
            task.cancel()

    def _end(self) -> None:
        self._ended = True
        self._kept = Kept(int)  # nobody tells of members any more
        for listener in self._listeners:
            listener()
        for waiting in self._waiting.values():
            _set(waiting)


def answer(finding: Finding, question: tuple[str, str | None, bool]) -> list[Instance]:
    """What `find` keeps. Only the loop of the node may make it."""
    name, tag, passing = question
    return finding.look().find(name, tag=tag, passing=passing)


def lots(finding: Finding, name: str, tag: str | None, near: bool) -> Lots[Instance]:
    """What `pick` keeps. Only the loop of the node may make it."""
    node, found = finding.node, finding.find(name, tag=tag, passing=True)
    found = [each for each in found if not is_suspected(node, each)] or found
    if near:
        found = nearest(found, partial(distance_to, node))
    return Lots(found, lambda each: each.service.weights[0])


def is_suspected(node: gossip.Node, instance: Instance) -> bool:
    member = node.member(instance.node) if instance.host.port else None
    return member is not None and member.status is gossip.Status.SUSPECT


def distance_to(node: gossip.Node, instance: Instance) -> float | None:
    """The round trip to an instance in seconds; None if it is unknown."""
    if instance.node == node.name:
        return 0.0
    return node.distance(instance.node) if instance.host.port else None


def _owner(change: Change) -> str:
    """Whose record has changed; empty if it may be anybody's."""
    if isinstance(change, RecordChanged):
        return change.record.owner
    return change.owner if isinstance(change, RecordDeleted) else ""


def _port(catalog: Catalog, name: str) -> int | None:
    """That of a member; 0 for a node without an agent, None for one that is not there."""
    host = catalog.host(name)
    return None if host is None else host.port


def _set(futures: set[asyncio.Future[None]]) -> None:
    for future in futures:
        if not future.done():
            future.set_result(None)
