"""Gets one key from its former owner, before that member has released all its keys."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from typing import Any

from gossip._app import limits
from gossip._app.backoff import retry_pause
from gossip._app.context import AppContext
from gossip._app.messages import Peer
from gossip._app.ownership.members import Member
from gossip.errors import RequestError, TimeoutExpired


class Asks:
    """Sends and answers asks.

    Args:
        kind: the kind of the message.
        release_key: gives up a key to a peer in a term. Returns False if it must not.
        term: returns the local term.
    """

    def __init__(
        self,
        app: AppContext,
        kind: str,
        release_key: Callable[[Peer, int, str, bytes], Coroutine[Any, Any, bool]],
        term: Callable[[], int],
    ) -> None:
        self._app, self._release_key, self._term = app, release_key, term
        self._message = app.message(kind, self._on_ask)
        self._asking: set[tuple[Member, str, bytes]] = set()
        self._answering = 0

    @property
    def are_open(self) -> bool:
        """Whether any request for a key, from this member or to it, is still unanswered."""
        return bool(self._asking or self._answering)

    def ask(self, member: Member, name: str, key: bytes) -> None:
        """Calls `app.notify` when the ask has ended. If it has failed, ask again."""
        ask = member, name, key
        if member.peer and ask not in self._asking and len(self._asking) < limits.CALLS_MAX:
            self._asking.add(ask)
            self._app.spawn(self._run(member.peer, *ask))

    async def _run(self, peer: Peer, member: Member, name: str, key: bytes) -> None:
        term, phase, released = self._term(), member.role.phase, False
        with suppress(RequestError, TimeoutExpired):
            released = await self._message.request(peer, 2 * limits.ASK_SECONDS, term, name, key)
        if not released:
            await asyncio.sleep(self._pause_after_refusal(member))
        elif (term, phase) == (self._term(), member.role.phase):
            if len(member.received.answers) >= limits.ANSWERS_MAX:
                member.received.answers.clear()
            member.received.answers.add((name, key))
            member.received.refuses_since = None
        self._asking.remove((member, name, key))
        self._app.notify()

    def _pause_after_refusal(self, member: Member) -> float:
        now = self._app.loop.time()
        member.received.refuses_since = member.received.refuses_since or now
        return retry_pause(limits.REFUSED_SECONDS, now - member.received.refuses_since)

    async def _on_ask(self, peer: Peer, term: int, name: str, key: bytes) -> bool:
        if self._answering >= limits.CALLS_MAX:
            return False
        self._answering += 1
        try:
            async with asyncio.timeout(limits.ASK_SECONDS):
                return await self._release_key(peer, term, name, key)
        except TimeoutError:
            return False
        finally:
            self._answering -= 1
