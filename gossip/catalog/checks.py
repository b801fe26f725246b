"""Health checks of this node's own services, while they run."""

from __future__ import annotations

import asyncio
import os
import random
from collections.abc import Callable, Coroutine
from functools import partial
from typing import Any

from gossip._patience import at_most
from gossip._tasks import spawn
from gossip.catalog.kinds import PID, TTL, Kind, Looked
from gossip.catalog.processes import open_process
from gossip.catalog.records import Health
from gossip.errors import ArgumentError

REAP_SECONDS_MIN = 60.0
LOOKING_MAX = 64
"""Checks of a node that look at the same time."""
FIRST_WITHIN = 3.0
"""Seconds until a service that was just registered is looked at."""


class Streak:
    """Counts successes and failures in a row, so that one look alone need not change the status."""

    def __init__(self, kind: Looked, status: Health) -> None:
        self.status = status
        self._kind = kind
        self._successes = self._failures = 0

    def counts(self, found: Health) -> bool:
        """Takes what a look has found. False: too few have found it yet."""
        kind = self._kind
        if found is not Health.CRITICAL:
            self._successes, self._failures = self._successes + 1, 0
            enough = self._successes >= kind.success_before_passing
        else:
            self._successes, self._failures = 0, self._failures + 1
            before_warning = kind.failures_before_warning
            enough = self._failures >= kind.failures_before_critical
            if not enough and before_warning is not None and self._failures >= before_warning:
                enough, found = True, Health.WARNING
        if enough:
            self.status = found
        return enough


class Running:
    """A check that runs. It calls `report(status, output)` when it finds something by itself, and
    `reap()` when it has been critical for too long."""

    def __init__(
        self,
        kind: Kind,
        report: Callable[[Health, str], None],
        reap: Callable[[], None],
        places: asyncio.Semaphore,
        work: Callable[[], Coroutine[Any, Any, None]] | None = None,
    ) -> None:
        """places: as many as checks may look at the same time. work: what else to do while the
        check runs. Raises ArgumentError if the process to watch cannot be found."""
        self.kind = kind
        self._report = report
        self._reap = reap
        self._places = places
        self._work = work
        self._loop = asyncio.get_running_loop()
        self._ttl: asyncio.TimerHandle | None = None
        self._reaping: asyncio.TimerHandle | None = None
        self.looking: asyncio.Task[None] | None = None
        self._process = _open_process(kind.pid) if isinstance(kind, PID) else -1

    def start(self, status: Health) -> None:
        if self._process >= 0:
            self._loop.add_reader(self._process, self._ended)
        if isinstance(self.kind, Looked):
            self._work = partial(self._look, self.kind, status)
        if self._work is not None:
            self.looking = spawn(self._work(), self._loop)
        self.renew()
        self.count(status)

    def renew(self) -> None:
        """The program has reported its status: its time begins again."""
        if isinstance(self.kind, TTL):
            if self._ttl is not None:
                self._ttl.cancel()
            self._ttl = self._loop.call_later(self.kind.seconds, self._expired)

    def count(self, status: Health) -> None:
        """Counts for how long the check has been critical."""
        after = self.kind.deregister_after
        if status is not Health.CRITICAL:
            if self._reaping is not None:
                self._reaping.cancel()
                self._reaping = None
        elif after is not None and self._reaping is None:
            self._reaping = self._loop.call_later(max(after, REAP_SECONDS_MIN), self._reap)

    async def _look(self, kind: Looked, status: Health) -> None:
        """Begins at a random moment, so that the checks of a machine do not all run at once."""
        streak = Streak(kind, status)
        wait = random.random() * min(kind.interval, FIRST_WITHIN)
        while True:
            await asyncio.sleep(wait)
            wait = kind.interval
            try:
                async with self._places, at_most(kind.timeout):
                    found, output = await kind.look()
            except TimeoutError:
                found, output = Health.CRITICAL, f"no answer within {kind.timeout:g} s"
            except Exception as error:  # whatever goes wrong there, the service does not answer
                found, output = Health.CRITICAL, f"{type(error).__name__}: {error}"
            if streak.counts(found):
                self._report(streak.status, output)

    def stop(self) -> None:
        if self.looking is not None:
            self.looking.cancel()
        for timer in (self._ttl, self._reaping):
            if timer is not None:
                timer.cancel()
        if self._process >= 0:
            self._loop.remove_reader(self._process)
            os.close(self._process)
            self._process = -1

    def _expired(self) -> None:
        self._report(Health.CRITICAL, "TTL expired")

    def _ended(self) -> None:
        self._loop.remove_reader(self._process)
        self._report(Health.CRITICAL, "the process has ended")


def _open_process(pid: int) -> int:
    try:
        return open_process(pid)
    except OSError as error:
        raise ArgumentError(f"process {pid} cannot be watched: {error.strerror}") from None
