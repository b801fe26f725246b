"""The routing table of the HTTP API. No I/O.

A path that ends with `/` is followed by a name or id, which may contain any character.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from gossip.servers.http.endpoints import (
    admin,
    agent,
    agent_services,
    catalog,
    catalog_register,
    config_entries,
    connect_ca,
    events,
    failed_hosts,
    failover,
    intentions,
    kv,
    raft_kv,
    snapshot,
)
from gossip.servers.http.handler_types import Handler, HandlerContext, Reply, Request, Route, Routes
from gossip.servers.http.params import HTTPError

ROUTES: Routes = {
    **catalog.ROUTES,
    **failover.ROUTES,  # wraps two of the catalog's
    **catalog_register.ROUTES,
    **agent_services.ROUTES,
    **agent.ROUTES,
    **events.ROUTES,
    **kv.ROUTES,
    **intentions.ROUTES,
    **config_entries.ROUTES,
    **connect_ca.ROUTES,
    **failed_hosts.ROUTES,
    **snapshot.ROUTES,
    **admin.ROUTES,
}

RAFT_ROUTES: Routes = {**ROUTES, **raft_kv.ROUTES}
"""The routes of an agent with Raft."""

_NEEDS_RAFT = "needs a majority that agrees: start the agents with --raft"
_NO_MESH = "is not supported: it is for Envoy, and for parts of Consul's mesh that this agent lacks"
_EDITION = "is not supported: it is for Consul Enterprise"
UNSUPPORTED: Mapping[str, str] = {
    **dict.fromkeys(("session/", "txn", "operator/raft/configuration"), _NEEDS_RAFT),
    **dict.fromkeys(
        ("acl/", "agent/token/"),
        "is not supported: an agent reads its full, read-only and service tokens from files",
    ),
    "agent/monitor": "is not supported: use `gossip monitor`",
    "agent/host": "is not supported: use the tools of the machine",
    **dict.fromkeys(
        ("query", "query/"),
        "is not supported, as there are no prepared queries: use health/service/",
    ),
    "coordinate/": "is not supported: nodes measure their distances themselves",
    "operator/": "is not supported: the Raft group adds and removes its servers itself",
    **dict.fromkeys(("partition", "partition/", "namespace/", "namespaces"), _EDITION),
    **dict.fromkeys(
        (
            *("agent/connect/", "catalog/gateway-services/"),
            *("config/", "connect/", "discovery-chain/", "exported-services"),
            *("health/ingress/", "internal/", "peering", "peering/", "peerings"),
        ),
        _NO_MESH,
    ),
}
"""Consul's routes that are not supported, each with a remedy."""


def find(routes: Routes, path: str) -> tuple[str, str]:
    """Returns the longest known prefix of `path`, and the rest. Raises HTTPError."""
    if path in routes or path in UNSUPPORTED:
        return path, ""
    end = len(path)
    while (end := path.rfind("/", 0, end)) > 0:
        known = path[: end + 1]
        if known in routes or known in UNSUPPORTED:
            return known, path[end + 1 :]
    raise HTTPError(404, f"there is no path {'/v1/' + path[:100]!a} here")


def route(method: str, path: str, routes: Routes = ROUTES) -> tuple[Route, str]:
    """Returns a request's handler and the rest of its path. Raises HTTPError."""
    known, rest = find(routes, path)
    if known not in routes:
        raise HTTPError(501, f"/v1/{known} {UNSUPPORTED[known]}")
    methods = routes[known]
    if method not in methods:
        return _method_not_allowed(method, methods), rest
    if known.endswith("/") and not rest and known != "kv/":  # often a script's empty variable
        raise HTTPError(400, f"a name or an id is missing after /v1/{known}")
    return methods[method], rest


def _method_not_allowed(method: str, methods: Iterable[str]) -> Handler:
    """Returns a handler that lists the allowed methods: status 405, or 200 for OPTIONS."""
    text = f"method {method[:20]} not allowed: use {' or '.join(methods)}\n"
    status, body = (200, b"") if method == "OPTIONS" else (405, text.encode())
    reply = Reply(status, body, allow=", ".join(("OPTIONS", *methods)))

    async def answer(context: HandlerContext, request: Request) -> Reply:
        return reply

    return answer
