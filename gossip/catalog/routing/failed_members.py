"""Knows which members have failed, and probes the connections that still stream from them.

A failed member does not mean a dead stream: only the server's agent may have died. So TCP's
keep-alive decides. It is off until then, because it would end a stream in any short outage.
"""

from __future__ import annotations

from collections.abc import Callable, Collection
from contextlib import suppress
from math import inf
from typing import Any

import gossip
from gossip._io import clock
from gossip._io.tcp import KeepAlive, tune
from gossip._io.tcp_state import CLOSED
from gossip.catalog.routing.endpoints import Endpoint
from gossip.catalog.routing.targets import Target

PROBES = KeepAlive(idle=1, interval=3, probes=5)
"""Ends a dead connection after about 15 s."""

RESTART_SECONDS = 15.0
"""For how long after a worker's crash its server may be starting another worker."""

CRASH_NEWS_SECONDS = 1.0
"""How much later than its broken or refused connections a crash may be reported."""

GetSocket = Callable[[], Any]
"""Returns the socket of a response, or None."""


class FailedMembers:
    """`on_event` runs on the node's loop. The other methods work on any thread, without a lock."""

    def __init__(self, node: gossip.Node) -> None:
        self._node = node
        self._crashed_at: dict[str, float] = {}  # -inf for a failure that is no known crash
        self._refused_at: dict[gossip.Address, float] = {}
        self._streams: dict[object, tuple[Endpoint, GetSocket]] = {}

    def on_event(self, event: gossip.Event) -> None:
        if isinstance(event, gossip.MemberFailed):
            crashed_at = clock.monotonic() if event.process_ended else -inf
            self._crashed_at[event.member.name] = crashed_at
        elif isinstance(event, gossip.MembersSnapshot):  # events were lost
            failed = [each.name for each in event.members if each.status is gossip.Status.FAILED]
            self._crashed_at = dict.fromkeys(failed, -inf)
        elif isinstance(event, gossip.MemberLeft | gossip.MemberReaped):
            self._crashed_at.pop(event.member.name, None)
        if isinstance(event, gossip.MemberFailed | gossip.MemberLeft | gossip.MembersSnapshot):
            for endpoint, get_socket in self._streams.copy().values():
                self._probe_if_failed(endpoint, get_socket)

    def have_failed(self, members: Collection[str]) -> bool:
        """Whether all these members have failed. Reads the node's member list, so it also works for
        members whose instances are no longer in the catalog."""
        try:
            found = [*map(self._node.member, members)]
        except gossip.StateError:  # the node has closed, but a request may still succeed
            return False
        return all(each is not None and each.status is gossip.Status.FAILED for each in found)

    def is_gone(self, name: str) -> bool:
        """Whether this member has failed or left."""
        try:
            member = self._node.member(name)
        except gossip.StateError:
            return False
        return member is None or member.status in (gossip.Status.FAILED, gossip.Status.LEFT)

    def has_any_crashed(self, members: Collection[str], since: float) -> bool:
        return any(self._crashed_at.get(name, -inf) >= since for name in members)

    def may_restart(self, target: Target) -> bool:
        """Whether a healthy worker has just crashed there, so that a new one may get its port."""
        if not (target.failed and target.restartable):
            return False
        crashed_at = max(self._crashed_at.get(name, -inf) for name in target.restartable)
        if self._refused_at.get(target.address, -inf) > crashed_at - CRASH_NEWS_SECONDS:
            return False  # the master is gone too, so any program may get the port
        return clock.monotonic() < crashed_at + RESTART_SECONDS

    def on_refused(self, address: gossip.Address) -> None:
        """Records a refused connection. Unlike the other methods, it needs `Routes.lock`."""
        now = clock.monotonic()
        oldest = now - RESTART_SECONDS - CRASH_NEWS_SECONDS
        recent = {each: at for each, at in self._refused_at.items() if at > oldest}
        self._refused_at = recent | {address: now}

    def add_stream(self, key: object, endpoint: Endpoint, get_socket: GetSocket) -> None:
        self._streams[key] = endpoint, get_socket
        if self._crashed_at:
            self._probe_if_failed(endpoint, get_socket)

    def remove_stream(self, key: object) -> bool:
        """Returns False if the stream was removed before."""
        return self._streams.pop(key, None) is not None

    def _probe_if_failed(self, endpoint: Endpoint, get_socket: GetSocket) -> None:
        members = endpoint.target.members
        if not any(name in self._crashed_at for name in members):
            return
        # A live worker of the same port shows that the machine is up.
        if all(map(self.is_gone, members)):
            with suppress(*CLOSED):
                tune(get_socket(), PROBES)
