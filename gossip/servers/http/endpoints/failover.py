"""`/v1/health/service/` and `/v1/health/connect/`, with the setting `failover`.

If no local instance is healthy, the instances of the nearest datacenter with a healthy one are
appended to the result. The index is the catalog's index plus the number of changes seen in remote
results, so it grows with either and never goes back.

If a datacenter is silent, the result has the local and the last known remote instances, and a
header with the reason. An empty result would mean that there is no such service, so it is an error.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import quote, urlencode

from gossip.catalog.failover import HEADER, OFF, covers, usable
from gossip.servers.http.endpoints import catalog
from gossip.servers.http.handler_types import (
    BlockingQuery,
    HandlerContext,
    Reply,
    Request,
    Routes,
    to_reply,
)
from gossip.servers.http.params import HTTPError, flag
from gossip.servers.http.wan import failover

_FORWARDED_PARAMS = "passing", "tag", "node-meta", "filter"


@dataclass(frozen=True)
class _FailoverQuery(BlockingQuery):
    """Adds failover to the catalog query of a route.

    opt_in: whether a client must ask for failover with `?failover`. This applies to proxies, which
    must be prepared for a certificate that names another datacenter. They read the header, and get
    no error, since that would keep them from starting while another datacenter is down.
    """

    route: str
    opt_in: bool

    @property
    def _local(self) -> catalog.CatalogQuery:
        query = catalog.ROUTES[self.route]["GET"]
        assert isinstance(query, catalog.CatalogQuery)
        return query

    def index(self, context: HandlerContext, request: Request) -> int:
        return self._local.index(context, request) + (
            context.failover.changes if context.failover else 0
        )

    def index_getter(self, context: HandlerContext, request: Request) -> Callable[[], int]:
        if context.failover is None:
            return self._local.index_getter(context, request)
        if self._fails_over(context, request):
            return int  # `int()` is 0, which matches no index: the cached response is never used
        return super().index_getter(context, request)

    async def changed(self, context: HandlerContext, request: Request, since: int) -> None:
        if context.failover is None:
            return await self._local.changed(context, request, since)
        topic = self._local.topic(request.rest)
        while self.index(context, request) == since:
            local, polls = self._local.index(context, request), self._fails_over(context, request)
            if polls:
                await self._remote(context, request)
            if self.index(context, request) == since:
                timeout = failover.POLL_SECONDS if polls else None
                await context.services.changed(topic, local, timeout=timeout)
            if not polls:
                return

    async def read(self, context: HandlerContext, request: Request) -> Any:
        entries, failure = await self._remote(context, request)
        reply = self._read_local(context, request)
        if not entries and not failure:
            return reply
        assert isinstance(reply.body, bytes)
        entries = [*json.loads(reply.body), *entries]
        if not entries and not self.opt_in:
            raise HTTPError(500, failure)
        headers = {HEADER: failure.encode("ascii", "replace").decode()} if failure else {}
        return replace(to_reply(entries), headers=headers)

    def _read_local(self, context: HandlerContext, request: Request) -> Reply:
        reply = self._local.read_now(context, request)
        if self.opt_in and flag(request.query, "failover") and not _is_covered(context, request):
            return replace(reply, headers={HEADER: OFF})
        return reply

    async def _remote(self, context: HandlerContext, request: Request) -> failover.RemoteInstances:
        """Returns the instances to append. Stops waiting for them once a local one is healthy."""
        if context.failover is None or not self._fails_over(context, request):
            return failover.RemoteInstances([])
        remote = asyncio.create_task(context.failover.instances(self._remote_path(request)))
        recovery = asyncio.create_task(self._local_recovery(context, request))
        try:
            await asyncio.wait([remote, recovery], return_when=asyncio.FIRST_COMPLETED)
            if recovery.done():
                recovery.result()  # raises if the node has closed
            if not self._fails_over(context, request):
                return failover.RemoteInstances([])
            return await remote
        finally:
            remote.cancel()
            recovery.cancel()

    async def _local_recovery(self, context: HandlerContext, request: Request) -> None:
        while self._fails_over(context, request):
            await self._local.changed(context, request, self._local.index(context, request))

    def _fails_over(self, context: HandlerContext, request: Request) -> bool:
        query = request.query
        if not _is_covered(context, request) or query.get("dc"):
            return False
        if self.opt_in and not flag(query, "failover"):
            return False
        local = context.services.look().instances(self._local.topic(request.rest))
        matches = catalog.instance_filter(context, request, self._local.index(context, request))
        passing = flag(query, "passing")
        return not usable(catalog.matching(request, local), passing=passing, matches=matches)

    def _remote_path(self, request: Request) -> str:
        query = urlencode([each for each in request.query.items() if each[0] in _FORWARDED_PARAMS])
        return f"{self.route}{quote(request.rest, errors='surrogateescape')}?{query}"


def _is_covered(context: HandlerContext, request: Request) -> bool:
    return context.failover is not None and covers(context.failover.setting, request.rest)


ROUTES: Routes = {
    route: {"GET": _FailoverQuery(route, opt_in)}
    for route, opt_in in (("health/service/", False), ("health/connect/", True))
}
