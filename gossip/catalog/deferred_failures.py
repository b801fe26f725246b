"""Delays the failure of a member on its way to the catalog.

There are two cases: this node is isolated, so the member may be fine; or the member is a crashed
agent, whose services are separate processes that keep running.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass

import gossip
from gossip.catalog.table import MEMBER_EVENTS, Catalog

ISOLATED_MAX = 600.0
"""Seconds for which an isolated node ignores member failures and serves its last known catalog."""

REJOIN_SECONDS = 30.0
"""After this node's isolation ends, members that it saw fail have this many seconds to reappear.
Meanwhile they count as silent, so a lookup uses them only if no other instance passes. Then the
catalog marks them as failed."""


@dataclass(frozen=True, slots=True)
class _DeferredFailure:
    """A member failure that is not yet applied to the catalog."""

    event: gossip.MemberFailed
    timer: asyncio.TimerHandle


class DeferredFailures:
    """Passes member events to `apply`: failures after their delay, all others at once."""

    def __init__(self, node: gossip.Node, apply: Callable[[Catalog, gossip.Event], None]) -> None:
        self._node, self._apply = node, apply
        self.by_name: dict[str, _DeferredFailure] = {}
        self.listeners: list[Callable[[gossip.Event], None]] = []  # get each event without delay

    def handle_event(self, catalog: Catalog, event: gossip.Event) -> None:
        for listener in self.listeners:
            listener(event)
        if isinstance(event, gossip.IsolationEnded):
            for failure in list(self.by_name.values()):
                self._await_rejoin(catalog, failure.event)
            return
        if not isinstance(event, MEMBER_EVENTS):  # a snapshot of all members
            self.cancel_all()
            catalog.unconfirmed.clear()
        elif not isinstance(event, gossip.StabilityChanged):  # it can follow a failure
            self._cancel(event.member.name)
            catalog.unconfirmed.discard(event.member.name)
            if isinstance(event, gossip.MemberFailed):
                seconds = self._delay(catalog, event)
                if seconds:
                    # Clear the member's silent mark, so that its instances stay in use while the
                    # failure is deferred.
                    self._apply(catalog, gossip.MemberAnswers(event.member))
                    self._defer(catalog, event, seconds)
                    return
        self._apply(catalog, event)

    def cancel_all(self) -> None:
        for name in list(self.by_name):
            self._cancel(name)

    def _delay(self, catalog: Catalog, event: gossip.MemberFailed) -> float:
        """Returns for how many seconds the services of a failed node keep their health."""
        if self._node.isolated:  # the failure says nothing about the member
            return ISOLATED_MAX
        crashed = event.process_ended
        return catalog.grace(event.member.name) if crashed else 0  # services outlive their agent

    def _await_rejoin(self, catalog: Catalog, event: gossip.MemberFailed) -> None:
        """Gives a member that failed during this node's isolation `REJOIN_SECONDS` to reappear.

        Meanwhile, lookups treat the member as silent. The exception is a crashed agent whose
        services have a grace period: these services keep their health.

        Lists of checks show the member as passing in both cases. Unlike a lookup, a list cannot
        fall back to silent nodes when no other instance is left. If it showed them as critical, a
        load balancer that reads the list would drop all instances just after a partition heals.
        """
        name = event.member.name
        self._defer(catalog, event, REJOIN_SECONDS)
        if not (event.process_ended and catalog.grace(name)):
            catalog.unconfirmed.add(name)
            self._apply(catalog, gossip.MemberSilent(event.member, self._node.name))

    def _defer(self, catalog: Catalog, event: gossip.MemberFailed, seconds: float) -> None:
        name = event.member.name
        self._cancel(name)
        timer = asyncio.get_running_loop().call_later(seconds, self._apply, catalog, event)
        self.by_name[name] = _DeferredFailure(event, timer)

    def _cancel(self, name: str) -> None:
        if name in self.by_name:
            self.by_name.pop(name).timer.cancel()
