"""Says which members may be sent entries now."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.messages import Peer
from gossip.errors import RequestError, TimeoutExpired


class Receivers:
    """An entry that was sent can go nowhere else until its receiver answers. So a member gets
    entries only if it has just answered: the keys of one that hangs may get a healthy owner first.

    Args:
        peers: the sessions, by name.
        on_answer: called when a ping has ended.
    """

    def __init__(
        self, app: AppContext, peers: Mapping[str, Peer], on_answer: Callable[[], None]
    ) -> None:
        self._app, self._peers, self._on_answer = app, peers, on_answer
        self._outcomes: dict[Peer, tuple[bool, float]] = {}  # the last, and until when it counts
        self._pings: dict[Peer, asyncio.Task[None]] = {}

    def peer(self, name: str) -> Peer | None:
        """The session with a member, if that may get a batch now."""
        if (peer := self._peers.get(name)) is None:
            return None
        succeeded, until = self._outcomes.get(peer, (False, 0.0))
        if self._app.loop.time() < until:
            return peer if succeeded else None
        if peer not in self._pings:
            self._pings[peer] = self._app.spawn(self._ping(peer))
        return None

    async def wait(self, name: str) -> None:
        """Returns when `peer` is worth another call."""
        if (peer := self._peers.get(name)) is not None and peer in self._pings:
            await asyncio.wait([self._pings[peer]], timeout=limits.REFUSED_SECONDS)
        else:
            await asyncio.sleep(limits.REFUSED_SECONDS)

    def record(self, peer: Peer, succeeded: bool) -> None:
        """Records the outcome of a batch or a ping. A failure brings a pause, and then a ping."""
        now = self._app.loop.time()
        if peer not in self._outcomes:
            self._outcomes = {each: o for each, o in self._outcomes.items() if o[1] > now}
        seconds = limits.ANSWERED_SECONDS if succeeded else limits.REFUSED_SECONDS
        self._outcomes[peer] = succeeded, now + seconds

    async def _ping(self, peer: Peer) -> None:
        succeeded = False
        with suppress(RequestError, TimeoutExpired):
            await self._app.ping.request(peer, limits.BATCH_SECONDS)
            succeeded = True
        del self._pings[peer]
        self.record(peer, succeeded)
        self._on_answer()
