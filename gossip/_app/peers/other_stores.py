"""Notices members that serve an app with another store, as when each machine has its own folder."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.messages import Peer
from gossip._io.tasks import hold, shield
from gossip._util.text import printable
from gossip.errors import ClosedError, ConfigError, RequestError, TimeoutExpired

_REMEDY = "all workers need the same one, so several machines need a postgresql:// URL"
_TOKEN_SECONDS = 60
_STARTING = "starting"
"""A starting member sends this instead of True in `store.token`. It checks all its peers with one
token, so the running members need not each write a token."""


class OtherStores:
    def __init__(self, app: AppContext) -> None:
        self._app = app
        self._members: set[str] = set()
        self._checks: dict[str, asyncio.Task[None]] = {}
        self._running: set[asyncio.Task[None]] = set()
        self._skipped: set[str] = set()  # the peers that do the check themselves
        self._written: asyncio.Future[bytes | None] | None = None  # the present token
        self._started = asyncio.Event()
        self._token = app.message("store.token", self._on_token)

    def status(self) -> dict[str, object]:
        """The part of `hello` that names the store."""
        store = self._app.store
        if store is None:
            return {}
        checks_all = store.copies_share_id and not self._started.is_set()
        return {
            "store": store.id,
            "store.token": _STARTING if checks_all else store.copies_share_id,
        }

    def on_open(self, name: str, id: object, reads_tokens: object = False) -> None:
        if self._app.store is None or id is None:
            return
        if id != self._app.store.id:
            self._add(name)
        elif reads_tokens == _STARTING and self._started.is_set():
            self._skipped.add(name)
            self._checks[name] = self._app.spawn(self._check_unless_asked(self._app.peers[name]))
        elif reads_tokens:
            self._begin_check(self._app.peers[name])

    async def _check_unless_asked(self, peer: Peer) -> None:
        """The peer may fail to write its token, or may take this member for a starting one, too."""
        await asyncio.sleep(_TOKEN_SECONDS)
        self._skipped.discard(peer.name)
        self._begin_check(peer)

    def _begin_check(self, peer: Peer) -> None:
        if self._written is None:
            self._written = self._app.loop.create_future()
            self._app.spawn(self._keep_token(self._written))
        check = self._checks[peer.name] = self._app.spawn(self._check(peer, self._written))
        hold(self._running, check)

    async def _keep_token(self, written: asyncio.Future[bytes | None]) -> None:
        """Writes one token for all checks of the start, or for later checks that overlap."""
        from gossip._store.rows import StoreError  # imported only when needed

        assert self._app.store is not None
        try:
            async with self._app.store.token() as token:
                written.set_result(token)
                await self._started.wait()
                while self._running:
                    await asyncio.wait(self._running)
        except StoreError:  # the store reports it
            written.set_result(None)
        finally:
            self._written = None

    async def _check(self, peer: Peer, written: asyncio.Future[bytes | None]) -> None:
        """Notices that one of two stores with the same ID is a copy."""
        from gossip._store.rows import StoreError

        assert self._app.store is not None
        token = await shield(written)
        with suppress(StoreError, RequestError, TimeoutExpired):  # each is reported elsewhere
            if token is None or await self._token.request(peer, _TOKEN_SECONDS, token):
                return
            if await self._app.store.has_token(token):  # a failover may have lost the row
                self._add(peer.name)

    async def _on_token(self, peer: Peer, token: bytes) -> bool:
        """Returns False only if the store has answered that it lacks the token."""
        from gossip._store.rows import StoreError

        has_token = True
        with suppress(StoreError):
            has_token = self._app.store is None or await self._app.store.has_token(token)
        if peer.name in self._skipped:
            self._skipped.remove(peer.name)
            self._checks.pop(peer.name).cancel()
            if not has_token:  # so that this member reports the copy, too
                self._begin_check(peer)
        return has_token

    def _add(self, name: str) -> None:
        self._members.add(name)
        self._app.warn(text := f"has another store than {name}: {_REMEDY}")
        self._app.note_problem("store", name, text)

    async def wait_for_checks(self) -> None:
        if self._checks:
            await asyncio.wait(self._checks.values(), timeout=limits.CONNECT_SECONDS)
        self._started.set()

    def on_close(self, name: str) -> None:
        self._skipped.discard(name)
        if check := self._checks.pop(name, None):
            check.cancel()
        if name in self._members:
            self._members.remove(name)
            with suppress(ClosedError):
                self._app.node._require_open().problems.resolve("store", f"{self._app.name}/{name}")

    def require_none(self) -> None:
        """Keeps a worker from starting, and from taking keys whose rows it does not have."""
        if self._members:
            name = printable(min(self._members))
            raise ConfigError({"store": f"{name} has another store: {_REMEDY}"})
