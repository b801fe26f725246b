"""The session of this process: it keeps its locks and leads in the group as long as this lasts.

The application's own event loop renews it, so a process that hangs loses its locks even if its
engine runs on. The group ends a session if its leader got no renewal for `LIFE` seconds. This side
gives up `MARGIN` seconds earlier, counted from when it sent the last renewal that was answered.
"""

from __future__ import annotations

import asyncio
import contextlib
import secrets
import time
from collections.abc import Callable
from typing import Protocol

from gossip import GossipError
from gossip.consensus.requests import Requests, SessionEnded

LIFE = 8.0
MARGIN = 1.0  # for the body of a lead to end, before the group gives the lead to another
RENEW_EVERY = 1.0
LOOK_EVERY = 0.4  # how soon a machine that slept notices that its time is over
FAREWELL_SECONDS = 0.7

# On macOS, unlike on Linux, CLOCK_MONOTONIC goes on during sleep. `time.monotonic` does on neither.
_CLOCK: int = getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)


class Holder(Protocol):
    def lose(self, why: str) -> None: ...


def now() -> float:
    """Goes on while the machine sleeps."""
    return time.clock_gettime(_CLOCK)


class Session:
    """One session, from `open` to its end. Its holders are told when it is over.

    forget: called with the id when the session is over and its last holder has stopped. The group
    can then give their locks to others at once.
    """

    def __init__(self, requests: Requests, member: str, forget: Callable[[str], None]) -> None:
        self._requests = requests
        self._member = member
        self._forget = forget
        self._holders: set[Holder] = set()
        self._until = 0.0
        self._tasks: list[asyncio.Task[None]] = []
        self.id = secrets.token_hex(8)
        self.over = False

    async def open(self) -> None:
        sent = now()
        await self._requests.write(
            "open", session=self.id, member=self._member, life=round(LIFE * 1000)
        )
        self._until = sent + LIFE - MARGIN
        if now() - sent > RENEW_EVERY:  # there was no leader: much of the time is over
            await self._renew()
        self._tasks = [asyncio.create_task(self._keep()), asyncio.create_task(self._look())]

    async def _renew(self) -> None:
        sent = now()
        await self._requests.ask("renew", {"session": self.id}, LIFE - MARGIN)
        self._until = sent + LIFE - MARGIN

    async def _keep(self) -> None:
        while not self.over:
            await asyncio.sleep(RENEW_EVERY)
            try:
                await self._renew()
            except SessionEnded:
                self.end("the group has heard nothing from this process for too long")
            except GossipError:
                continue  # the time runs on

    async def _look(self) -> None:
        while not self.over:
            left = self._until - now()
            if left <= 0:
                self.end(f"no leader has answered for {LIFE - MARGIN:g} s")
                return
            await asyncio.sleep(min(left, LOOK_EVERY))

    def enter(self, holder: Holder) -> None:
        self._holders.add(holder)

    def leave(self, holder: Holder) -> None:
        self._holders.discard(holder)
        if self.over and not self._holders:
            self._forget(self.id)

    def end(self, why: str) -> None:
        """Ends the session on this side, and tells its holders."""
        if self.over:
            return
        self.over = True
        for task in self._tasks:
            if task is not asyncio.current_task():
                task.cancel()
        for holder in list(self._holders):
            holder.lose(why)
        if not self._holders:
            self._forget(self.id)


class Sessions:
    """The session that a process has now; a new one when it is over."""

    def __init__(self, requests: Requests, member: str, forget: Callable[[str], None]) -> None:
        self._requests = requests
        self._member = member
        self._forget = forget
        self._now: Session | None = None
        self._opening = asyncio.Lock()

    async def get(self) -> Session:
        async with self._opening:
            if self._now is None or self._now.over:
                fresh = Session(self._requests, self._member, self._forget)
                await fresh.open()
                self._now = fresh
            return self._now

    def end(self, why: str) -> None:
        if self._now is not None:
            self._now.end(why)


class Presence:
    """The session that says that this agent is there: sessions of its clients end with it.

    It belongs to the engine's folder. So an agent that crashed and is back in time still has it.

    Attributes:
        id: set when the engine runs.
        grace: seconds for which it lasts after a crash; 0: it ends at once.
    """

    def __init__(self, requests: Requests, member: str) -> None:
        self._requests = requests
        self._member = member
        self._opened = asyncio.Event()
        self._is_open = True  # perhaps one from before a crash
        self.id = ""
        self.grace = 0.0

    async def open(self) -> None:
        """Opens it, or gives it its whole time again."""
        life = round(max(self.grace, LIFE) * 1000)
        await self._requests.write(
            "open", session=self.id, member=self._member, life=life, stays=self.grace > 0
        )
        self._is_open = True
        self._opened.set()

    async def keep(self) -> None:
        """Renews it as long as there is one, first of all that of before a crash."""
        while True:
            self._opened.clear()
            try:
                await self._requests.ask("renew", {"session": self.id})
                self._is_open = True
            except SessionEnded:
                self._is_open = False
                await self._opened.wait()
            except GossipError:  # a new leader gives it its whole time again
                pass
            await asyncio.sleep(RENEW_EVERY)

    async def end(self) -> None:
        """Says that this agent goes, and has not crashed."""
        if self._is_open:
            with contextlib.suppress(GossipError):
                await self._requests.write("end", FAREWELL_SECONDS, session=self.id)
