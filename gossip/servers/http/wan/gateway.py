"""The server of a gateway: for gateways of other datacentres, or for the agents of its own pool."""

from __future__ import annotations

import logging
from base64 import urlsafe_b64decode
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from ipaddress import ip_address
from typing import Protocol, Self

from aiohttp import web

import gossip
from gossip._closing import Closing
from gossip._tls.trust import Trust, trust_of
from gossip.catalog.records import GATEWAY
from gossip.servers.http.access import NOBODY, is_common
from gossip.servers.http.api import path_of
from gossip.servers.http.connections import Listener
from gossip.servers.http.reading import Refusal
from gossip.servers.http.ready import Answer
from gossip.servers.http.server import Server
from gossip.servers.http.wan.elsewhere import NO_PATH, SHARED, Elsewhere, OfGateway


class Resolver(Protocol):
    """Answers a DNS packet from the catalogue. udp: whether the client uses it."""

    def __call__(self, packet: bytes, *, udp: bool) -> bytes | None: ...


SERVER_FAILURE = 2
"""How an answer of DNS says that another server may know more."""

_log = logging.getLogger("gossip")


class GatewayServer(Closing):
    """Answers who has a key of the pool that it is for, as it would answer a program here."""

    def __init__(
        self,
        served: Server,
        resolver: Resolver,
        bind: gossip.Address,
        trust: Trust | None,
        datacenter: str,
        elsewhere: Elsewhere | None = None,
    ) -> None:
        """trust: None for a pool without a key, which must be on loopback. elsewhere: where it asks
        for others; without it, it only answers questions about its own datacentre."""
        self._api, self._is_guarded = served.api, served.calls.guarded
        self._resolver = resolver
        self._listener: Listener | None = None
        self._bind = bind
        self._trust = trust
        self._datacenter = datacenter
        self._elsewhere = elsewhere

    @property
    def port(self) -> int:
        """Where it listens."""
        assert self._listener is not None
        return self._listener.address.port

    async def start(self) -> Self:
        """Opens the socket. `async with` does this for you. Raises BindError."""
        self._listener = await Listener.open(self._answer, "the gateway", self._bind, self._trust)
        return self

    async def close(self) -> None:
        """Closes all connections."""
        if self._listener is not None:
            await self._listener.close()

    async def __aenter__(self) -> Self:
        return await self.start()

    async def _answer(self, request: web.BaseRequest) -> web.StreamResponse:
        path = path_of(request)
        reason = self._objection(request, path)
        if reason is not None:
            return web.Response(status=403, text=f"{reason}\n")
        if path == "/dns":
            return await self._resolved(request)
        is_own = request.query.get("dc") == self._datacenter
        if not path.startswith(SHARED) or not (is_own or self._elsewhere):
            return web.Response(status=500, text=f"{NO_PATH}\n")
        if self._is_guarded and not is_common(request.method, path):
            text = "Permission denied: through this gateway, rules and services can only be read"
            return web.Response(status=403, text=f"{text}\n")
        answer = await self._api.answered(request, path, NOBODY)
        if isinstance(answer, Answer):
            answer.stands = None  # else it would be given before the key is looked at
        return answer

    def _objection(self, request: web.BaseRequest, path: str) -> str | None:
        """Connections last, and keys are removed because somebody else may have them."""
        if self._trust is None:  # then everybody on this machine can ask, as by HTTP
            try:
                is_service = bool(self._api.admitted(request, path))
            except Refusal as refusal:
                return str(refusal)
            return "Permission denied: this client is only a service" if is_service else None
        transport = request.transport
        if transport is None:
            return "the connection is closed"
        if self._trust.accepts(transport.get_extra_info("ssl_object").getpeercert(True)):
            return None
        transport.abort()  # so that the other side comes again, with a key that is in use
        return "the key of this connection is no longer in use"

    async def _resolved(self, request: web.BaseRequest) -> web.Response:
        query = request.query
        try:
            packet = urlsafe_b64decode(query["q"])
        except (KeyError, ValueError):
            return web.Response(status=400, text="q must be a packet of DNS in base64\n")
        udp = query.get("udp") == "1"
        if self._elsewhere is None:
            answer = self._resolver(packet, udp=udp)
        else:
            answer = await self._elsewhere.resolve(query.get("dc", ""), packet, udp)
        has_failed = answer is None or answer[3] & 0xF == SERVER_FAILURE
        return web.Response(status=500) if has_failed else web.Response(body=answer)


@asynccontextmanager
async def open_doors(
    here: gossip.Node, served: Server, resolver: Resolver, elsewhere: OfGateway
) -> AsyncIterator[None]:
    """Serves both sides of a gateway for the time of a block: gateways of other datacentres, and
    the agents of its own pool. So long its second node is a member of the pool of all gateways.

    Raises BindError.
    """
    there, datacenter = elsewhere.node, elsewhere.datacenter
    host, port = there.config.bind_address
    async with AsyncExitStack() as until:
        at = gossip.Address(host, port and (port + 1) % 65536)
        trust = trust_of(there.keyring, "wan")
        outer = GatewayServer(served, resolver, at, trust, datacenter)
        await until.enter_async_context(outer)
        until.push_async_callback(_leave, here, there)
        await there.start()
        await there.set_tags({GATEWAY: str(outer.port)})
        text = "%s: gateways reach it at ports %d and %d"
        _log.info(text, there.name, there.address.port, outer.port)

        at, trust = gossip.Address(here.config.bind_address.host, 0), trust_of(here.keyring, "lan")
        if trust is None and not ip_address(at.host).is_loopback:
            text = "%s: other agents cannot reach other datacentres through this one: give key_file"
            _log.warning(text, here.name)
        else:
            inner = GatewayServer(served, resolver, at, trust, datacenter, elsewhere)
            await until.enter_async_context(inner)
            here.state[GATEWAY] = str(inner.port).encode()
        yield


async def _leave(here: gossip.Node, there: gossip.Node) -> None:
    """Leaves the pool of gateways, which takes some seconds. If the other node has closed without
    leaving, so does this one."""
    with suppress(gossip.GossipError):
        here.state.pop(GATEWAY, None)
        await there.leave(timeout=there.config.leave_timeout)
    await there.close()
