"""Remembers the services that a caller reaches only through a gateway of its datacenter."""

from __future__ import annotations

from collections.abc import Callable, Coroutine, Iterable
from itertools import chain, islice
from time import monotonic
from typing import Any, TypeVar

from gossip._tls.spiffe import ServiceName
from gossip.mesh.endpoints import BEFORE_GATEWAYS, Route
from gossip.mesh.sockets import staggered_connect

T = TypeVar("T")

PREFER_SECONDS = 60.0
"""How long a gateway is dialed first. Then one connection tries the instances again."""


class GatewayPreference:
    """Dials a gateway first after two connections in a row have waited for silent instances, and
    then used a gateway. One such connection may just have drawn instances that had crashed."""

    def __init__(self) -> None:
        self._until: dict[ServiceName, float] = {}  # 0 after the first such connection

    async def connect(
        self,
        target: ServiceName,
        routes: Iterable[Route],
        dial: Callable[[Route], Coroutine[Any, Any, T]],
        discard: Callable[[T], object],
    ) -> T:
        """Like `staggered_connect`."""
        silent: set[Route] = set()

        def is_local_gateway(route: Route) -> bool:
            return route.is_gateway and route.target == target  # and not a failover

        async def attempt(route: Route) -> tuple[Route, T]:
            if not route.is_gateway:
                silent.add(route)
            try:
                return route, await dial(route)
            except OSError:
                silent.discard(route)
                raise

        until = self._until.get(target, 0.0)
        if is_preferred := monotonic() < until:
            rest = iter(routes)  # ordering all instances would take quadratic time
            first = sorted(islice(rest, BEFORE_GATEWAYS + 1), key=is_local_gateway, reverse=True)
            routes = chain(first, rest)
        elif until:
            self._until[target] = monotonic() + PREFER_SECONDS  # for concurrent connections
        route, connection = await staggered_connect(routes, attempt, lambda x: discard(x[1]))
        if not (is_local_gateway(route) and (is_preferred or silent)):
            self._until.pop(target, None)
        elif not is_preferred:
            self._until[target] = monotonic() + PREFER_SECONDS if target in self._until else 0.0
        return connection
