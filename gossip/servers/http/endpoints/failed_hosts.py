"""`/v1/agent/connect/failed`: the addresses of failed members. Proxies probe their connections to
these addresses (see `mesh/dead_peer_reset.py`)."""

from __future__ import annotations

import asyncio
from zlib import crc32

import gossip
from gossip._io.tasks import spawn
from gossip.catalog.failed_hosts import failed_hosts, failure_changes
from gossip.catalog.records import GATEWAY
from gossip.servers.http.handler_types import BlockingQuery, HandlerContext, Request, Routes


class _FailedHosts(BlockingQuery):
    """A blocking query whose index is a checksum of its result."""

    cacheable = False

    def index(self, context: HandlerContext, request: Request) -> int:
        return crc32(ascii(_hosts(context)).encode()) + 1

    async def changed(self, context: HandlerContext, request: Request, since: int) -> None:
        async def wait(node: gossip.Node) -> None:
            async for _ in failure_changes(node):
                if self.index(context, request) != since:
                    return

        waits = [spawn(wait(node)) for node in _nodes(context)]
        try:
            await asyncio.wait(waits, return_when=asyncio.FIRST_COMPLETED)
        finally:
            for each in waits:
                each.cancel()

    async def read(self, context: HandlerContext, request: Request) -> list[str]:
        return _hosts(context)


def _nodes(context: HandlerContext) -> set[gossip.Node]:
    """Returns the agent's node, and its node in the WAN pool if it is a gateway."""
    node, forwarder = context.services.node, context.forwarder
    return {node, forwarder.node} if forwarder and GATEWAY in node.state else {node}


def _hosts(context: HandlerContext) -> list[str]:
    catalog = context.services.look()
    return sorted({host for node in _nodes(context) for host in failed_hosts(node, catalog)})


ROUTES: Routes = {"agent/connect/failed": {"GET": _FailedHosts()}}
