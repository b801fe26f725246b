"""Knows whether the event loops of peers answer.

Gossip cannot tell, because the core answers gossip's pings without the GIL or the event loop.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from dataclasses import dataclass
from math import inf
from weakref import WeakKeyDictionary

from gossip._app import limits
from gossip._app.messages import Message, Peer
from gossip.errors import RequestError, TimeoutExpired


@dataclass(slots=True)
class _Record:
    """What is known of one session. `check` is the background ping that began at `checked_at`."""

    answered_at: float = -inf
    check: asyncio.Task[None] | None = None
    checked_at: float = inf


class Health:
    """Sends all pings of an app. Each feature decides by itself how long is too long.

    Args:
        has_session: whether the session with a peer is still open.
        spawn: starts a task that ends with the app.
    """

    def __init__(
        self,
        ping: Message[[], None],
        has_session: Callable[[Peer], bool],
        spawn: Callable[[Coroutine[None, None, None]], asyncio.Task[None]],
    ) -> None:
        self._ping, self._has_session, self._spawn = ping, has_session, spawn
        self._now = asyncio.get_running_loop().time
        self._records: WeakKeyDictionary[Peer, _Record] = WeakKeyDictionary()

    async def answered(self, peer: Peer, within: float = inf) -> bool:
        """Pings a peer, and returns whether the response came in time, and in this session.

        Sessions keep their order. So the peer has then read all earlier messages of this member,
        and its own earlier messages have arrived here.
        """
        deadline = self._now() + within
        while self._has_session(peer) and (left := deadline - self._now()) > 0:
            try:
                await self._ping.request(peer, min(left, limits.PING_SECONDS))
            except TimeoutExpired:
                if left <= limits.PING_SECONDS:
                    break
            except RequestError:
                if self._has_session(peer):
                    await asyncio.sleep(limits.REFUSED_SECONDS)
            else:
                self.record_answer(peer)
                return True
        return False

    async def all_answered(self, peers: list[Peer], within: float = inf) -> None:
        await asyncio.gather(*(self.answered(peer, within) for peer in peers))

    def check(self, peer: Peer) -> asyncio.Task[None]:
        """Pings a peer in the background, until it answers or its session ends. A peer that hangs
        gets one such ping, however often this is called."""

        async def ping() -> None:
            await self.answered(peer)
            record.check, record.checked_at = None, inf

        record = self._record(peer)
        if record.check is None:
            record.check, record.checked_at = self._spawn(ping()), self._now()
        return record.check

    def unanswered_seconds(self, peer: Peer) -> float:
        """How long the peer has left a `check` unanswered."""
        return max(0.0, self._now() - self._record(peer).checked_at)

    def answered_at(self, peer: Peer) -> float:
        """The loop's time of the peer's last answer."""
        return self._record(peer).answered_at

    def record_answer(self, peer: Peer) -> None:
        """For the response to any request, which says as much as that to a ping."""
        self._record(peer).answered_at = self._now()

    def _record(self, peer: Peer) -> _Record:
        return self._records.get(peer) or self._records.setdefault(peer, _Record())
