"""Tells the end of a long partition from an ordinary join.

A member that failed silently long ago has mostly lost its machine, so a join alone is no gap. But
it may have published beyond a partition, and have been replaced there. Each of these signs of a
healed partition causes a gap:

* An active newcomer has a history; see `Router._has_history`.
* An idle newcomer is no new process, or does not say.
* The address of the failed member is reachable again.

Without a sign, the gap comes when the failed member is reaped; see `GapTracker.check`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from contextlib import suppress
from functools import partial
from typing import Any

from gossip._io import clock
from gossip._link.manager import Links
from gossip._topics import limits
from gossip._topics.gap_detection import GapTracker
from gossip.errors import GossipError
from gossip.members import Member, Status, encode_name


class OldFailures:
    """Looks for the last two signs. `report` calls `on_gap` of all listeners."""

    def __init__(self, links: Links, gaps: GapTracker, report: Callable[[], None]) -> None:
        self._links, self._driver, self._gaps, self._report = links, links.driver, gaps, report
        self._timer: asyncio.TimerHandle | None = None
        self._is_checking = self._is_check_due = False

    def on_failure(self) -> None:
        """Checks the address once the failure is old. If the process hung and was killed, the
        last gap then comes at that time, and not at some later join."""
        self.close()
        seconds = limits.RECENT_FAILURE_SECONDS + 1
        self._timer = self._links.dialer.call_later(seconds, self._check_addresses_soon)

    def on_join(self, member: Member, *, is_idle: bool) -> None:
        if self._gaps.may_be_partitioned() and not self._gaps.has_recent_failure():
            self._check_addresses_soon()
            if is_idle:
                self._start(partial(self._check_uptime, member))

    def close(self) -> None:
        if self._timer is not None:
            self._timer.cancel()

    def _start(self, work: Callable[[], Coroutine[Any, Any, None]]) -> None:
        """Member events come from inside the driver's pump, where an eager task must not run."""
        driver = self._driver
        self._links.dialer.call_soon(lambda: driver.closed or driver.tasks.start(work()))

    async def _check_uptime(self, member: Member) -> None:
        with suppress(GossipError):
            if self._driver.core.can(encode_name(member.name), "problems"):
                uptime = await self._links.layer.ask_uptime(member.name)
                if clock.monotonic() - uptime < member.since - limits.NEW_PROCESS_SECONDS:
                    self._report()
                return
        # A short command may have ended before it could answer.
        await asyncio.sleep(limits.CONFIRM_SECONDS)
        present = self._links.layer.member(member.name)
        if present is None or present.status not in (Status.LEAVING, Status.LEFT):
            self._report()

    def _check_addresses_soon(self) -> None:
        self._is_check_due = True
        if not self._is_checking:
            self._is_checking = True
            self._start(self._check_addresses)

    async def _check_addresses(self) -> None:
        while self._is_check_due:
            self._is_check_due, names = False, self._gaps.may_still_run()
            for start in range(0, len(names), limits.ADDRESS_CHECKS_MAX):
                some = names[start : start + limits.ADDRESS_CHECKS_MAX]
                await asyncio.gather(*map(self._check_address, some))
        self._is_checking = False

    async def _check_address(self, name: str) -> None:
        """Sends nothing, because a node of another pool may have the address now."""
        if (member := self._links.layer.member(name)) is None:
            return
        loop = self._driver.loop
        with suppress(OSError):  # includes the timeout
            may_still_run = False
            async with asyncio.timeout(self._links.layer.config.tcp_timeout):
                with suppress(ConnectionRefusedError):
                    transport, _ = await loop.create_connection(asyncio.Protocol, *member.address)
                    transport.close()
                    # The port of a process that hangs accepts, too, and it may yet publish.
                    may_still_run = not self._driver.up_at(member.address)
            self._gaps.address_answered(name, has_ended=not may_still_run)
