"""Fetches instances and DNS responses from the nearest other datacenter that has a healthy one."""

from __future__ import annotations

import asyncio
from time import monotonic
from typing import Any, NamedTuple

import gossip
from gossip._io.tasks import cancel_and_wait, shield, spawn
from gossip.catalog import Health
from gossip.catalog.failover import FailoverSetting
from gossip.servers.http.params import HTTPError
from gossip.servers.http.wan.forwarder import NO_PATH, Forwarder

POLL_SECONDS = 1.0
"""How long the instances of another datacenter are cached."""

STALE_SECONDS = 60.0
"""How long the last known instances of a silent datacenter are still returned."""

CACHE_MAX = 4096
"""Maximum number of cached results. It allows one path for each HTTP connection, because evicting a
result ends the blocking queries that wait on it."""

_NO_SUCH_NAME = 3


class RemoteInstances(NamedTuple):
    """The result of a `health/` path in another datacenter.

    failure: why `entries` are only the last known ones, if any; empty if they are current.
    """

    entries: list[Any]
    failure: str = ""


class _Cached(NamedTuple):
    """source: the datacenter that has returned the entries. confirmed: when it last did."""

    result: RemoteInstances
    expires: float = 0.0
    source: str = ""
    confirmed: float = 0.0


_NOTHING = _Cached(RemoteInstances([]))


class Failover:
    """Requests and caches the instances of other datacenters.

    Attributes:
        setting: which services fail over.
        changes: how often a result has differed from the one before.
    """

    def __init__(self, forwarder: Forwarder, setting: FailoverSetting = True) -> None:
        self._forwarder, self.setting = forwarder, setting
        self._cache: dict[str, _Cached] = {}
        self._requests: dict[str, asyncio.Task[RemoteInstances]] = {}
        self.changes = 0

    async def instances(self, path: str) -> RemoteInstances:
        """Returns the result of a `health/` path in the nearest datacenter where it has an
        instance that is not critical. It has no entries if there is none."""
        if path in self._cache and monotonic() < self._cache[path].expires:
            return self._cache[path].result
        # One request serves all clients that wake together. It goes on if they give up, so that
        # their next attempts do not wait for a silent datacenter again.
        if path not in self._requests:
            self._requests[path] = spawn(self._request(path))
        return await shield(self._requests[path])

    async def close(self) -> None:
        """Ends the requests in flight."""
        await cancel_and_wait(*self._requests.values())

    async def _request(self, path: str) -> RemoteInstances:
        answered = set()

        async def ask(datacenter: str) -> tuple[str, list[Any]] | None:
            entries: list[Any] | None = await self._forwarder.get(datacenter, path)
            if entries is None:
                raise HTTPError(500, NO_PATH)
            answered.add(datacenter)
            statuses = ({check["Status"] for check in each["Checks"]} for each in entries)
            is_healthy = any(Health.CRITICAL not in each for each in statuses)
            return (datacenter, entries) if is_healthy else None

        try:
            source, found = await self._forwarder.nearest.find(ask) or ("", [])
            result, confirmed = RemoteInstances(found), monotonic()
        except gossip.UnavailableError as error:
            last, _, source, confirmed = self._cache.get(path, _NOTHING)
            is_kept = source not in answered and monotonic() - confirmed < STALE_SECONDS
            result = RemoteInstances(last.entries if is_kept else [], str(error))
        finally:
            del self._requests[path]
        self.changes += result != self._cache.pop(path, _NOTHING).result
        self._cache[path] = _Cached(result, monotonic() + POLL_SECONDS, source, confirmed)
        if len(self._cache) > CACHE_MAX:
            evicted = self._cache.pop(next(iter(self._cache)))
            self.changes += any(evicted.result)  # a later change could no longer be detected
        return result


async def resolve_nearest(forwarder: Forwarder, packet: bytes, udp: bool) -> bytes | None:
    """Returns the DNS response of the nearest other datacenter in which the name exists, or None.
    Raises UnavailableError if that is not known."""

    async def ask(datacenter: str) -> bytes | None:
        response = await forwarder.resolve(datacenter, packet, udp)
        if response is None:
            raise HTTPError(500, NO_PATH)
        return None if response[3] & 0xF == _NO_SUCH_NAME else response

    return await forwarder.nearest.find(ask)
