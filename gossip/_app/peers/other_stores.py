"""Notices members that serve an app with another store, as when each machine has its own folder."""

from __future__ import annotations

from contextlib import suppress

from gossip._app.context import AppContext
from gossip._util.text import printable
from gossip.errors import ClosedError, ConfigError

_REMEDY = "all workers need the same one, so several machines need a postgresql:// URL"


class OtherStores:
    def __init__(self, app: AppContext) -> None:
        self._app = app
        self._members: set[str] = set()

    def status(self) -> dict[str, str]:
        """The part of `hello` that names the store."""
        return {} if self._app.store is None else {"store": self._app.store.id}

    def on_open(self, name: str, id: object) -> None:
        if self._app.store is not None and id not in (None, self._app.store.id):
            self._members.add(name)
            self._app.warn(text := f"has another store than {name}: {_REMEDY}")
            self._app.note_problem("store", name, text)

    def on_close(self, name: str) -> None:
        if name in self._members:
            self._members.remove(name)
            with suppress(ClosedError):
                self._app.node._require_open().problems.resolve("store", f"{self._app.name}/{name}")

    def require_none(self) -> None:
        """Keeps a worker from starting, and from taking keys whose rows it does not have."""
        if self._members:
            name = printable(min(self._members))
            raise ConfigError({"store": f"{name} has another store: {_REMEDY}"})
