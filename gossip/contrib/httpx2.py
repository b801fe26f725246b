"""The transports of `gossip.contrib.httpx`, for httpx2."""

from __future__ import annotations

import httpcore2
import httpx2

from gossip.contrib._httpcore_router import Library
from gossip.contrib._httpx_transports import AsyncRouting, SyncRouting

__all__ = ["AsyncTransport", "Transport"]

_LIBRARY = Library(httpx2, httpcore2)


class AsyncTransport(AsyncRouting, httpx2.AsyncBaseTransport):
    """Like `gossip.contrib.httpx.AsyncTransport`, for an `httpx2.AsyncClient`."""

    _library = _LIBRARY


class Transport(SyncRouting, httpx2.BaseTransport):
    """Like `gossip.contrib.httpx.Transport`, for an `httpx2.Client`."""

    _library = _LIBRARY
