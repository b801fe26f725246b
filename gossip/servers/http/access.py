"""Who asks, and what they may ask: by a token, or by the user that the kernel names."""

from __future__ import annotations

import os
from collections.abc import Mapping
from contextlib import suppress
from typing import TypeAlias

from aiohttp import web

from gossip._guard import objection
from gossip._tls.users import is_own, owner_of
from gossip.servers.http.heads import Head
from gossip.servers.http.page import is_file
from gossip.servers.http.reading import Refusal
from gossip.servers.http.tokens import READING, SECRET, Tokens, given

Incoming: TypeAlias = web.BaseRequest | Head
"""A request, whoever has read it."""

Scope: TypeAlias = frozenset[str] | None
"""The services, in lower case, that a client may be and change. None: all."""

NOBODY: Scope = frozenset()


def _paths(names: str) -> tuple[str, ...]:
    return tuple(f"/v1/{name}" for name in names.split())


_COMMON = _paths("kv/ session/ txn event/fire/ agent/connect/authorize")
_OF_ONE_SERVICE = _paths(
    "agent/service/ agent/check/ agent/connect/ca/leaf/ agent/connect/calls/"
    " agent/connect/authorize"
)
"""These routes look at the scope themselves."""
_READ_BY_SERVICES = _paths(
    "agent/self agent/services agent/connect/ca/roots connect/ca/roots connect/intentions health/"
    " catalog/connect/"
)
_READ_BY_GATEWAYS = _paths("agent/members catalog/datacenters")


def is_common(method: str, path: str) -> bool:
    """Whether a request reads no secret, and changes neither a rule, a service nor the agent."""
    return not path.startswith(SECRET) if method in READING else path.startswith(_COMMON)


def admitted(
    request: Incoming, path: str, tokens: Tokens, users: Mapping[str, int] | None
) -> Scope:
    """The scope of a client that may pass. Raises Refusal.

    users: who is which service; None if all users of the machine are alike.
    """
    if not tokens:
        _refuse(objection(request.headers, is_page=path in ("/", "/ui", "/ui/")))
        return None if users is None else _of_user(request, path, users)
    if is_file(path):  # they say nothing of the pool, and ask for the token
        return NOBODY
    token = given(request.headers, request.query)
    own = tokens.services_of(token)
    if not token and users and objection(request.headers) is None:
        own = _services_of(_user(request), users)
    if not own:
        _refuse(tokens.objection(request.method, path, request.headers, request.query))
        return None
    readable = _READ_BY_SERVICES + (_READ_BY_GATEWAYS if "mesh-gateway" in own else ())
    is_read = request.method in READING and path.startswith(readable)
    if not is_read and not path.startswith(_OF_ONE_SERVICE):
        _refuse(f"Permission denied: this client is only the service {', '.join(sorted(own))}")
    return own


def _of_user(request: Incoming, path: str, users: Mapping[str, int]) -> Scope:
    if is_common(request.method, path):
        return NOBODY
    user = _user(request)
    if user in (0, os.geteuid()):
        return None
    if not path.startswith(_OF_ONE_SERVICE):
        _refuse("Permission denied: with --identity, only root and the agent's user may do this")
    return _services_of(user, users)


def _services_of(user: int | None, users: Mapping[str, int]) -> frozenset[str]:
    return frozenset(name for name, each in users.items() if each == user)


def _user(request: Incoming) -> int | None:
    """None for the agent itself: a service can redirect an HTTP check to any path here."""
    if request.transport is None:
        return None
    ends = [request.transport.get_extra_info(each) for each in ("peername", "sockname")]
    owner = owner_of(*ends)
    with suppress(OSError):
        # The second look shows that the socket was still open while `is_own` looked for it.
        if owner is not None and not is_own(owner) and owner_of(*ends) == owner:
            return owner.user
    return None


def _refuse(reason: str | None) -> None:
    if reason is not None:
        raise Refusal(403, reason)
