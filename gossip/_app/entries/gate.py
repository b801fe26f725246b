"""What the executor awaits around a function whose entries are in a store."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Protocol

from gossip._app.metrics import Metrics


class Gate(Protocol):
    async def run(
        self, key: bytes | None, nested: bool, start_by: float, call: Callable[[], Awaitable[bytes]]
    ) -> bytes:
        """Loads the entry of `key`, or all entries of this member, and awaits `call`. Returns its
        response once the store has confirmed what it has read and changed.

        Args:
            nested: whether a caller of this call holds the key.
            start_by: the time of the loop after which `call` must not begin.

        Raises:
            UnavailableError: `call` did not run.
            RequestError: it ran, and its changes may or may not be kept.
        """

    def is_unsaved(self, key: bytes) -> bool:
        """Whether the entry of this key has no row, and nothing is about to write one."""

    def stats(self) -> Metrics:
        """Any thread may call this."""
