"""The transports for httpx and for httpx2, which have the same interface under two names.

Each request passes once through httpx's own transport, with the name of the service in its URL,
because OpenTelemetry and pytest-httpx patch that class. Our router replaces its connection pool.
"""

from __future__ import annotations

import inspect
import ssl
from abc import ABC, abstractmethod
from collections.abc import Iterable
from typing import Any, ClassVar

from gossip.catalog.routing.balancer import Source
from gossip.contrib._http_routing import HttpBalancer, port_error
from gossip.contrib._httpcore_router import AsyncRouter, Library, SyncRouter


class _Routing(ABC):
    _library: ClassVar[Library]

    def __init__(
        self,
        services: Source,
        *,
        patience: float | None = None,
        verify: ssl.SSLContext | bool = True,
        http1: bool = True,
        http2: bool = False,
        limits: Any = None,
        local_address: str | None = None,
        socket_options: Iterable[Any] | None = None,
    ) -> None:
        httpx = self._library.httpx
        balancer = HttpBalancer(services, patience=patience)
        limits = limits or httpx.Limits(max_connections=100, max_keepalive_connections=20)
        settings = {
            "ssl_context": httpx.create_ssl_context(verify=verify),
            "max_connections": limits.max_connections,
            "max_keepalive_connections": limits.max_keepalive_connections,
            "keepalive_expiry": limits.keepalive_expiry,
            "http1": http1,
            "http2": http2,
            "local_address": local_address,
            "socket_options": socket_options and [*socket_options],
        }
        transport_class, router_class = self._classes()
        self._transport = transport_class(verify=settings["ssl_context"])
        if not hasattr(self._transport, "_pool"):  # httpx would look the service up in DNS
            raise ImportError(f"gossip does not support {httpx.__name__} {httpx.__version__}")
        router = router_class(self._library, balancer, settings)
        self._transport._pool = router  # noqa: SLF001  httpx takes no pool as an argument

    @abstractmethod
    def _classes(self) -> tuple[Any, type[SyncRouter | AsyncRouter]]:
        """Returns the classes of httpx's transport and of our router."""

    def _forward(self, method: str, request: Any) -> Any:
        url = request.url
        if url.port is not None:
            raise self._library.httpx.UnsupportedProtocol(port_error(url.host, url.port))
        if hasattr(vars(self).get(method), "__wrapped__"):
            # OpenTelemetry's `instrument_client` has wrapped our method. If `instrument` has
            # wrapped that of httpx too, the request would get a second span.
            plain = inspect.unwrap(getattr(type(self._transport), method))
            return plain(self._transport, request)
        return getattr(self._transport, method)(request)


class SyncRouting(_Routing):
    def _classes(self) -> tuple[Any, type[SyncRouter]]:
        return self._library.httpx.HTTPTransport, SyncRouter

    def handle_request(self, request: Any) -> Any:
        return self._forward("handle_request", request)

    def close(self) -> None:
        self._transport.close()


class AsyncRouting(_Routing):
    def _classes(self) -> tuple[Any, type[AsyncRouter]]:
        return self._library.httpx.AsyncHTTPTransport, AsyncRouter

    async def handle_async_request(self, request: Any) -> Any:
        return await self._forward("handle_async_request", request)

    async def aclose(self) -> None:
        await self._transport.aclose()
