"""Decides which peers are unresponsive, and has the other members check those too."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from weakref import WeakKeyDictionary

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.messages import Peer
from gossip._app.ownership.members import Members


class Prober:
    """Pings peers. A peer counts as unresponsive once a ping times out, until it answers again.

    Args:
        kind: the kind of the message that asks peers to ping a member too.
        on_change: called when `is_responsive` may have changed.
    """

    def __init__(
        self,
        app: AppContext,
        kind: str,
        members: Members,
        timeout: float,
        on_change: Callable[[], None],
    ) -> None:
        self._app, self._members, self._timeout, self._on_change = app, members, timeout, on_change
        self._timed_out: dict[Peer, bool] = {}  # for each pinged peer: whether a ping timed out
        self._late: set[Peer] = set()  # whose ping has waited for a third of the timeout
        self._busy_until: WeakKeyDictionary[Peer, float] = WeakKeyDictionary()
        self._probed: set[str] = set()
        self._request = app.message(kind, self._on_request)

    def _peer(self, name: str) -> Peer | None:
        member = self._members.known.get(name)
        return None if member is None else member.peer

    def is_responsive(self, name: str) -> bool:
        """False if the member has no session, its ping has timed out, or its ping is late and
        gossip reports it as silent. The report alone may come from one end of a cut link."""
        peer = self._peer(name)
        is_silent = peer in self._late and name in self._app.silent
        return not (peer is None or self._timed_out.get(peer) or is_silent)

    def ping(self, name: str) -> None:
        peer = self._peer(name)
        if peer is not None and peer not in self._timed_out:
            self._timed_out[peer] = False
            self._app.spawn(self._ping_until_answered(peer))

    def probe(self, name: str) -> None:
        """Pings a member. If it does not answer soon, all peers ping it too, so that their votes
        come at about the same time."""
        if name not in self._probed:
            self._probed.add(name)
            self.ping(name)
            self._app.spawn(self._ask_peers(name))

    async def _ask_peers(self, name: str) -> None:
        await asyncio.sleep(self._timeout / 8)
        if (peer := self._peer(name)) is None or peer in self._timed_out:
            for member in self._members:
                if member.peer is not None and member.name != name and not member.legacy:
                    self._request.send(member.peer, name)
            await asyncio.sleep(self._timeout)
        self._probed.remove(name)

    def _on_request(self, peer: Peer, name: str) -> None:
        self.ping(name)

    async def probe_while_awaited(self, awaited: Callable[[], Collection[str]]) -> None:
        """Probes the members for which the local one has waited for a fifth of the timeout."""
        while True:
            await self._app.until(awaited)
            before = awaited()
            await asyncio.sleep(self._timeout / 5)
            for name in sorted({*before} & {*awaited()}):
                self.probe(name)

    async def _ping_until_answered(self, peer: Peer) -> None:
        health, now = self._app.health, self._app.loop.time
        began, is_busy = now(), now() < self._busy_until.get(peer, 0.0)
        timeout = limits.BUSY_DROP_SECONDS if is_busy else self._timeout
        timer = self._app.loop.call_later(self._timeout / 3, self._mark_late, peer)
        if not await health.answered(peer, timeout) and self._peer(peer.name) is peer:
            self._timed_out[peer] = True
            self._on_change()
            await health.answered(peer)
        if self._timeout < now() - began < limits.BUSY_DROP_SECONDS:
            self._busy_until[peer] = now() + limits.BUSY_SECONDS
        timer.cancel()
        if self._timed_out.pop(peer) or peer in self._late:
            self._late.discard(peer)
            self._on_change()

    def _mark_late(self, peer: Peer) -> None:
        self._late.add(peer)
        self._on_change()
