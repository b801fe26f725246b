"""Caches a gateway's lookups, so that calls go on while an agent restarts or stalls."""

from __future__ import annotations

import asyncio
from math import inf
from time import monotonic
from typing import Any, TypeAlias

from gossip._io.tasks import cancel_and_wait, hold, spawn
from gossip.mesh.agent_client import AgentClient
from gossip.mesh.endpoints import STALE_SECONDS
from gossip.mesh.errors import AgentError

FRESH_SECONDS = 1.0
"""How long a response is used without a new lookup."""

LOOKUP_SECONDS = 2.0
"""How long calls share one lookup, and wait for it if they have an older response. Later calls
start another lookup, because the first may be waiting for a machine that is gone."""

ENTRIES_MAX = 1024

Lookups: TypeAlias = set[asyncio.Task[Any]]


class LookupCache:
    """The latest response of the agent for each path."""

    def __init__(self, agent: AgentClient) -> None:
        self._agent = agent
        self._responses: dict[str, tuple[float, Any]] = {}
        self._lookups: dict[str, tuple[float, asyncio.Task[Any]]] = {}
        self._tasks: Lookups = set()

    async def get(self, path: str, waiting_since: float = inf, late: Lookups | None = None) -> Any:
        """Returns the JSON at a path. If the lookup fails or is slow, returns a response that is
        up to `STALE_SECONDS` old. Raises AgentError if there is none.

        waiting_since: when the call began an earlier lookup, whose time counts too.
        late: gets the lookup if that is still running when an older response is returned.
        """
        now = monotonic()
        fetched_at, body = self._responses.get(path, (-inf, None))
        if now - fetched_at < FRESH_SECONDS:
            return body
        deadline, lookup = self._lookups.get(path, (-inf, None))
        if lookup is None or deadline <= now:
            deadline = now + LOOKUP_SECONDS
            lookup = hold(self._tasks, spawn(self._look_up(path)))
            self._lookups[path] = deadline, lookup
        has_fallback = now - fetched_at <= STALE_SECONDS
        seconds = min(deadline, waiting_since + LOOKUP_SECONDS) - now
        await asyncio.wait([lookup], timeout=seconds if has_fallback else None)
        if lookup.done() and not isinstance(lookup.result(), AgentError):
            return lookup.result()
        if not has_fallback:
            raise lookup.result()
        if late is not None and not lookup.done():
            late.add(lookup)
        _, body = self._responses.get(path, (fetched_at, body))  # an earlier lookup may have ended
        return body

    async def close(self) -> None:
        """Cancels the running lookups."""
        await cancel_and_wait(*self._tasks)

    async def _look_up(self, path: str) -> Any:
        """Returns an AgentError instead of raising it, since all calls may have stopped waiting."""
        try:
            body = (await self._agent.request(path)).body
        except AgentError as error:
            return error
        finally:
            if path in self._lookups and self._lookups[path][1] is asyncio.current_task():
                del self._lookups[path]
        if len(self._responses) >= ENTRIES_MAX:
            self._responses.clear()
        self._responses[path] = monotonic(), body
        return body
