"""The timer of a periodic check, which must not wake an idle node."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sized
from typing import TypeAlias

CallLater: TypeAlias = Callable[[float, Callable[[], None]], asyncio.TimerHandle]


class CheckTimer:
    """Calls `check` every `seconds`, from `start` until `watched` is empty."""

    def __init__(
        self, call_later: CallLater, seconds: float, watched: Sized, check: Callable[[], None]
    ) -> None:
        self._call_later = call_later
        self._seconds = seconds
        self._watched = watched
        self._check = check
        self._handle: asyncio.TimerHandle | None = None

    def start(self) -> None:
        if self._watched and self._handle is None:
            self._handle = self._call_later(self._seconds, self._run)

    def close(self) -> None:
        if self._handle is not None:
            self._handle.cancel()

    def _run(self) -> None:
        self._handle = None
        self._check()
        self.start()
