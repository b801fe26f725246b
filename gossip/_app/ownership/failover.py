"""Chooses who acts on a key of a declaration with `failover=True`, if its owner is not *ready*.

A call that was sent can go nowhere else, because it may have run. So it is sent only to a member
that has just said that it is ready: its event loop runs, and its store works. The owners stay as
they are. A member with the option serves one more name, so members that have never met it know that
too, and an owner without the option is never passed over.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from math import inf
from weakref import WeakKeyDictionary

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.messages import Peer
from gossip._app.ownership.feature import Ownership
from gossip.errors import RequestError, TimeoutExpired


def option_name(name: str) -> str:
    return f"{name} with failover"


class Failover:
    """A member that was not ready once is *late*, until it has been ready many times in a row."""

    def __init__(self, app: AppContext, kind: str, ownership: Ownership) -> None:
        self._app, self._kind, self._ownership = app, kind, ownership
        self.patience = app.node.config.probe_timeout
        self.ready_at: WeakKeyDictionary[Peer, float] = WeakKeyDictionary()
        self._late: set[str] = set()
        self._checks: dict[str, asyncio.Task[None]] = {}
        self._off_until = -inf
        self._ready = app.message(f"{kind}.ready", self._on_ready)

    def has_option(self, member: str | None, name: str) -> bool:
        role = self._ownership.view.roles.get(member or "")
        return role is not None and (option_name(name),) in role.groups

    def ranking(self, name: str, key: bytes) -> list[str]:
        """The members that may act on the key, the owner first; none if that lacks the option."""
        members = self._ownership.view.servers(name).ranking(key)
        chosen = [member for member in members if self.has_option(member, name)]
        return chosen if chosen[:1] == members[:1] else []

    async def first_ready(self, members: list[str]) -> str | None:
        for member in members:
            if await self.is_ready(member):
                return member
        return None

    async def waits_in_vain(self, name: str, key: bytes) -> bool:
        """Whether a key of this member waits for a former owner that may be passed over."""
        member = self._ownership.awaited(name, key) or ""
        return self.has_option(member, name) and not await self.is_ready(member)

    def peer(self, member: str | None) -> Peer | None:
        app = self._app
        if app.closed or member in app.silent:
            return None
        return app.local if member == app.local.name else self._ownership.peers.get(member or "")

    def was_just_ready(self, member: str) -> bool:
        if (peer := self.peer(member)) is None:
            return False
        now, is_steady = self._app.loop.time(), not (member in self._late or peer.congested)
        is_recent = now < self.ready_at.get(peer, -inf) + self.patience / 2
        return (is_steady and is_recent) or now < self._off_until

    async def is_ready(self, member: str) -> bool:
        """Asks the member if need be, which takes at most `patience`."""
        if self.was_just_ready(member):
            return True
        if member not in self._late and (peer := self.peer(member)):
            if member not in self._checks:
                self._checks[member] = self._app.spawn(self._check(member, peer))
            await asyncio.wait([self._checks[member]])
        is_off = self._app.loop.time() < self._off_until
        return self.peer(member) is not None and (is_off or member not in self._late)

    async def _check(self, member: str, peer: Peer) -> None:
        app, began = self._app, self._app.loop.time()
        is_ready = await self._ask(member)
        if not is_ready and app.loop.time() > began + 1.5 * self.patience:
            is_ready = await self._ask(member)  # this member's own loop was blocked
        del self._checks[member]
        if not is_ready and self.peer(member):
            self._late.add(member)
            # If most members are late, the fault is here, in the whole network or in the store.
            if 2 * len(self._late - app.silent) > len(self._ownership.view.active):
                self._off_until = app.loop.time() + limits.NO_FAILOVER_SECONDS
            if began >= app.warned_late_at.get(peer, -inf) + limits.NO_FAILOVER_SECONDS:
                app.warned_late_at[peer] = began
                app.warn(f"finds that {member} answers late, or that its store fails")
            app.spawn(self._watch(member, peer.generation))

    async def _watch(self, member: str, generation: int) -> None:
        app, where, answers = self._app, f"{self._kind}/{member}", 0
        text = f"passes over {member} for {self._kind}s: it answers late, or its store fails"
        try:
            while answers < limits.READY_ANSWERS and app.loop.time() >= self._off_until:
                app.note_problem("failover", where, text)
                await asyncio.sleep(self.patience)
                if (peer := self.peer(member)) and peer.generation != generation:
                    break  # the new process may be of a release that does not know the question
                answers = answers + 1 if await self._ask(member) else 0
                if member not in self._ownership.view.roles:
                    break
        finally:
            self._late.remove(member)
            app.resolve_problem("failover", where)

    async def _ask(self, member: str) -> bool:
        with suppress(RequestError, TimeoutExpired):
            if (peer := self.peer(member)) and await self._ready.request(peer, self.patience):
                self.ready_at[peer] = self._app.loop.time()
                return True
        return False

    async def _on_ready(self, peer: Peer) -> bool:
        store = self._app.store
        if store is not None and store.error is None and store.status()["waiting"]:
            from gossip._store.rows import StoreError  # only an app with a store pays for it

            with suppress(StoreError):  # a store that hangs has no error for some seconds
                await store.last_deletion()
        return store is None or store.error is None
