"""Notices members that serve an app with another store, as when each machine has its own folder."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from functools import partial

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.messages import Peer
from gossip._util.text import printable
from gossip.errors import ClosedError, ConfigError, RequestError, TimeoutExpired

_REMEDY = "all workers need the same one, so several machines need a postgresql:// URL"
_TOKEN_SECONDS = 60


class OtherStores:
    def __init__(self, app: AppContext) -> None:
        self._app = app
        self._members: set[str] = set()
        self._checks: dict[str, asyncio.Task[None]] = {}
        self._token = app.message("store.token", self._on_token)

    def status(self) -> dict[str, object]:
        """The part of `hello` that names the store."""
        store = self._app.store
        return {} if store is None else {"store": store.id, "store.token": store.copies_share_id}

    def on_open(self, name: str, id: object, reads_tokens: object = False) -> None:
        if self._app.store is None or id is None:
            return
        if id != self._app.store.id:
            self._add(name)
        elif reads_tokens:
            self._checks[name] = self._app.spawn(self._check(self._app.peers[name]))

    async def _check(self, peer: Peer) -> None:
        """Notices that one of two stores with the same ID is a copy."""
        from gossip._store.rows import StoreError  # imported only when needed

        assert self._app.store is not None
        with suppress(StoreError, RequestError, TimeoutExpired):  # each is reported elsewhere
            if not await self._app.store.is_shared(
                partial(self._token.request, peer, _TOKEN_SECONDS)
            ):
                self._add(peer.name)

    async def _on_token(self, peer: Peer, token: bytes) -> bool:
        """Returns False only if the store has answered that it lacks the token."""
        from gossip._store.rows import StoreError

        with suppress(StoreError):
            return self._app.store is None or await self._app.store.has_token(token)
        return True

    def _add(self, name: str) -> None:
        self._members.add(name)
        self._app.warn(text := f"has another store than {name}: {_REMEDY}")
        self._app.note_problem("store", name, text)

    async def wait_for_checks(self) -> None:
        if self._checks:
            await asyncio.wait(self._checks.values(), timeout=limits.CONNECT_SECONDS)

    def on_close(self, name: str) -> None:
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
