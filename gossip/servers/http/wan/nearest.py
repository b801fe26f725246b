"""Chooses the datacenter to which a lookup fails over, for HTTP and for DNS.

All datacenters are asked at once. A forwarded request names its datacenter, and such a request
never fails over, so there are no loops. A service does not exist only if every datacenter says so.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import Any, Protocol, TypeVar

import gossip
from gossip._io.tasks import cancel_and_wait, spawn
from gossip._util.text import printable
from gossip.servers.http.params import HTTPError

T = TypeVar("T")

LOOKUP_TIMEOUT = 3.0
"""Timeout for a whole lookup. DNS clients give up after 5 s."""

SLOW_SECONDS = 1.0
"""A datacenter is probed if a request fails after this long. A quick failure delays no client, and
may concern only that request."""

PROBE_SECONDS, PROBES_MAX = 0.5, 60
"""The interval and number of the probes of a silent datacenter. While they go on, lookups do not
wait for that datacenter."""

MISSING_SECONDS = 300.0
"""How long a gateway still lists a datacenter whose last gateway has left, since that one may be
restarting. Also how long an agent still expects a datacenter that is no longer listed, since the
local gateway may have restarted."""

_PROBE_PATH = "health/service/mesh-gateway"  # short, and an error until the gateway has joined

_log = logging.getLogger("gossip")


class Remote(Protocol):
    """The part of a `Forwarder` that is needed here."""

    datacenter: str

    async def known(self) -> list[str]: ...
    async def get(self, datacenter: str, path: str) -> Any: ...


class _Silent:
    """The result of a request to a datacenter that has not answered."""


class NearestDatacenter:
    """Asks the other datacenters, and remembers which of them are silent."""

    def __init__(self, remote: Remote) -> None:
        self._remote = remote
        self._probes: dict[str, asyncio.Task[None]] = {}
        self._missing_since: dict[str, float | None] = {}
        self._logged: set[str] = set()

    async def find(self, ask: Callable[[str], Awaitable[T | None]]) -> T | None:
        """Returns the result of the nearest datacenter that has one, or None if none has.

        ask: returns the result of a datacenter, or None. Raises HTTPError if there is no answer.

        Raises UnavailableError if there is no result, and a datacenter has not answered.
        """
        deadline = asyncio.get_running_loop().time() + LOOKUP_TIMEOUT
        local = self._remote.datacenter
        listed = await self._request(local, self._remote.known, deadline)
        if isinstance(listed, _Silent):
            raise _unavailable([local])
        names = [name for name in listed if name.lower() != local.lower()]
        silent = self._missing(names)
        tasks = {x: spawn(self._request(x, partial(ask, x), deadline)) for x in names}
        try:
            for name, task in tasks.items():
                if isinstance(found := await task, _Silent):
                    silent.append(name)
                elif found is not None:
                    return found
        finally:
            for task in tasks.values():
                task.cancel()
        if silent:
            raise _unavailable(silent)
        return None

    async def close(self) -> None:
        """Ends the probes."""
        await cancel_and_wait(*self._probes.values())

    async def _request(
        self, datacenter: str, send: Callable[[], Awaitable[T]], deadline: float
    ) -> T | _Silent:
        if datacenter in self._probes:
            return _Silent()
        began = monotonic()
        with suppress(HTTPError, gossip.GossipError, TimeoutError):
            async with asyncio.timeout_at(deadline):
                found = await send()
            self._logged.discard(datacenter)
            return found
        if datacenter not in self._logged:
            self._logged.add(datacenter)
            _log.warning("%s", _unavailable([datacenter]))
        if monotonic() - began >= SLOW_SECONDS and datacenter not in self._probes:
            self._probes[datacenter] = spawn(self._probe(datacenter))
        return _Silent()

    async def _probe(self, datacenter: str) -> None:
        try:
            for _ in range(PROBES_MAX):
                if await self._remote.get(datacenter, _PROBE_PATH) is not None:
                    return
                await asyncio.sleep(PROBE_SECONDS)
        finally:
            del self._probes[datacenter]

    def _missing(self, listed: list[str]) -> list[str]:
        """Returns the datacenters that were listed until recently."""
        now = monotonic()
        since = {x: at or now for x, at in self._missing_since.items() if x not in listed}
        missing = {name: at for name, at in since.items() if is_recent(at)}
        self._missing_since = {**missing, **dict.fromkeys(listed)}
        return [*missing]


def is_recent(since: float) -> bool:
    """Returns whether a datacenter that went missing at this time is still expected back."""
    return monotonic() - since < MISSING_SECONDS


def _unavailable(datacenters: list[str]) -> gossip.UnavailableError:
    names = printable(", ".join(sorted(datacenters)))
    return gossip.UnavailableError(f"No path to datacenter {names} for failover")
