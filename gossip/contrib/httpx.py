"""Transports for httpx that take the host of a URL as the name of a service.

client = httpx.AsyncClient(transport=AsyncTransport(services))
await client.get("http://web/path")
"""

from __future__ import annotations

import httpcore
import httpx

from gossip.contrib._httpcore_router import Library
from gossip.contrib._httpx_transports import AsyncRouting, SyncRouting

__all__ = ["AsyncTransport", "Transport"]

_LIBRARY = Library(httpx, httpcore)


class AsyncTransport(AsyncRouting, httpx.AsyncBaseTransport):
    """Sends the requests of an `httpx.AsyncClient` to the instances of services.

        client = httpx.AsyncClient(transport=AsyncTransport(services))
        await client.post("http://model/v1", json=prompt, extensions={"repeat": True, "key": user})

    A request raises `httpx.ConnectError` if its service has no healthy instance, and
    `httpx.ReadError` if the instance's member fails before it responds.

    Args:
        services: a `Services`, or a function that returns it; see `gossip.catalog.Balancer`.
        patience: seconds after which a repeatable request goes to another instance.
        verify: an `ssl.SSLContext`, or whether to verify certificates. They must name the service.
        http1: this argument, `http2`, `local_address` and `socket_options` mean the same as in
            `httpx.AsyncHTTPTransport`.
        limits: the `httpx.Limits` of each instance's connections.
    """

    _library = _LIBRARY


class Transport(SyncRouting, httpx.BaseTransport):
    """Like `AsyncTransport`, for an `httpx.Client`. It is thread-safe."""

    _library = _LIBRARY
