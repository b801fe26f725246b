"""`Mesh`: mutual TLS for a program that is a member of the pool itself."""

from __future__ import annotations

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from os import PathLike
from typing import Any, Self

import gossip
from gossip._closing import Closing
from gossip._tls.names import Name
from gossip._tls.transport import Tls
from gossip.catalog import Instance, Services
from gossip.catalog.finding import distance_to, is_suspected
from gossip.mesh.agent import DEFAULT_URL, Agent
from gossip.mesh.contexts import Context
from gossip.mesh.own_supply import OwnSupply
from gossip.mesh.party import PEER, TAKEN, Party, finish, say
from gossip.mesh.places import GATEWAY, Place, in_turn, ways
from gossip.mesh.sockets import Ports
from gossip.mesh.supply import Supply

Handler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]

AGENT_SECONDS = 30.0
"""How long a `Mesh` waits for its agent when it starts."""

CLOSING_SECONDS = 3.0
"""How long `close` waits until connections that were closed have sent the rest."""


class Mesh(Closing):
    """One service, which calls others and is called by mutual TLS.

        async with Mesh(services, "web") as mesh:
            reader, writer = await mesh.connect("db")

    It signs its own certificate with the key of the pool. If agents have `--service-key-file`, or
    `http` or `token_file` is given, it takes certificate, roots and rules from an agent instead.
    """

    def __init__(
        self,
        services: Services,
        name: str,
        *,
        datacenter: str = "",
        http: str | None = None,
        token_file: str | PathLike[str] | None = None,
        ca_file: str | PathLike[str] | None = None,
    ) -> None:
        """
        Args:
            services: the catalogue of a node, which is started before this is.
            name: the service that this program is: letters, digits, `-` and `_`.
            datacenter: of a pool without agents; empty: that of the agents, or else `dc1`.
            http: the URL of an agent; by default `http://127.0.0.1:8500`.
            token_file: a file with the token that the agent wants.
            ca_file: the authority of an agent that serves HTTPS.

        Raises:
            ArgumentError: no service can have this name.
            ConfigError: the URL or a file cannot be used.
        """
        self.services = services
        self._party = Party(name)
        self._own = OwnSupply(services, self._party, datacenter)
        self._agent = Agent(http or DEFAULT_URL, token_file, ca_file)
        self._asks_agent = http is not None or token_file is not None
        self._ports = Ports(self.name, files_each=1)
        self._registered: list[str] = []
        self._calls: set[Tls] = set()

    @property
    def name(self) -> str:
        """The service that this program is, in lower case."""
        return self._party.service

    async def __aenter__(self) -> Self:
        """Raises StateError if the pool has no key, and AgentError."""
        try:
            if self._asks_agent or self._own.needs_agent():
                await Supply(self._agent, self._party).start(AGENT_SECONDS)
            else:
                self._own.look()
                self._agent.keep(self._own.follow(self._agent))
        except BaseException:
            await self.close()
            raise
        return self

    async def close(self) -> None:
        """Deregisters what it serves, and ends all its calls. Its contexts make no more."""
        await self._close()

    async def _close(self, grace: float = 0.0) -> None:
        while self._registered:
            with suppress(gossip.GossipError):  # the node is closed, and its records are gone
                await self.services.deregister(self._registered.pop())
        if closing := [each.lost for each in self._calls if each.is_closing()]:
            await asyncio.wait(closing, timeout=CLOSING_SECONDS)
        await self._ports.close(grace)
        await self._agent.close()
        self._party.end()
        if lost := [each.lost for each in self._calls]:
            for each in list(self._calls):
                each.abort(ConnectionAbortedError(f"the mesh of {self.name} is closed"))
            await asyncio.wait(lost)

    async def connect(self, name: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        """Calls a passing instance of a service: a near one, by weight, and another if it fails.

        Args:
            name: `db`; or `db.london` for another datacentre, which needs `http`.

        Raises:
            RefusedError: a rule forbids it. It is a `PermissionError`.
            UnreachableError: no instance took the call. It is a `ConnectionError`.
            ArgumentError: no service can have this name.
            StateError: this mesh is not open.
        """
        return _streams(await self._call(name))

    async def _call(self, name: str) -> Tls:
        target = self._party.target(name)
        is_abroad = target.datacenter != self._party.known().name.datacenter
        if is_abroad and not self._asks_agent and not self._own.needs_agent():
            text = f"only agents know the roots of {target.datacenter}: give this Mesh http=URL"
            raise gossip.StateError(text)
        return self._keep(await self._party.call(target, partial(self._ways, target)))

    def _keep(self, tls: Tls) -> Tls:
        self._calls.add(tls)
        tls.lost.add_done_callback(lambda _: self._calls.discard(tls))
        return tls

    def _ways(self, target: Name) -> Iterator[gossip.Address]:
        catalog = self.services.look()
        is_here = target.datacenter == self._party.known().name.datacenter
        direct = catalog.takers(target.service, passing=True) if is_here else []
        return ways(self._in_turn(direct), self._in_turn(catalog.find(GATEWAY, passing=True)))

    def _in_turn(self, instances: Sequence[Instance]) -> Iterator[gossip.Address]:
        node = self.services.node
        places: tuple[list[Place], list[Place]] = [], []
        for each in instances:
            address = gossip.Address(each.address, each.port)
            place = Place(address, each.service.weights[0], distance_to(node, each))
            places[is_suspected(node, each)].append(place)
        for group in places:
            yield from in_turn(group)

    async def serve(
        self, handler: Handler, host: str = "", port: int = 0, *, weight: int = 1
    ) -> gossip.Address:
        """Takes the calls that the rules allow, and registers the service. Returns its address.

        A call ends when its handler returns. If a rule turns to deny, the handler gets a
        `ConnectionAbortedError` from its next read or drain.

        Args:
            handler: gets a reader and a writer for each call, as with `asyncio.start_server`.
            host: the IP address to listen at; empty: that of the node.
            port: 0 takes a free one.
            weight: its share of the calls.

        Raises:
            BindError: it cannot listen there.
            StateError: this mesh is not open.
        """

        async def talk(tls: Tls) -> None:
            reader, writer = _streams(tls)
            try:
                await handler(reader, writer)
            except BaseException:
                tls.abort()  # the caller must not take half an answer for the whole
                raise
            writer.close()

        return await self._serve(talk, host, port, weight)

    async def _serve(
        self, talk: Callable[[Tls], Awaitable[None]], host: str, port: int, weight: int
    ) -> gossip.Address:
        async def take(sock: socket.socket) -> None:
            async with self._party.answer(sock) as (tls, _):
                say(self._keep(tls), TAKEN)
                await talk(tls)
                await finish(tls)

        self._party.known()
        place = gossip.Address(host or self.services.node.address.host, port)
        at = self._ports.open(place, take)
        id = await self.services.register(
            self.name,
            id=f"{self.name}-{at.host}-{at.port}",
            port=at.port,
            address="" if at.host in ("0.0.0.0", "::") else at.host,
            weights=(weight, 1),
            native=True,
            saved=False,
        )
        self._registered.append(id)
        return at

    def server_context(self) -> ssl.SSLContext:
        """A context for any server. It admits the services that the rules allow.

        It stays good when certificates and keys change. After a rule has turned to deny, no further
        byte of a call passes.
        """
        return Context(self._party, None)

    def client_context(self, name: str) -> ssl.SSLContext:
        """A context for any client. Only this service can answer, whatever the host is called.

        Args:
            name: `db`, or `db.london` for another datacentre.

        Raises:
            ArgumentError: no service can have this name.
            StateError: this mesh is not open.
        """
        return Context(self._party, self._party.target(name))


def _streams(tls: Tls) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    reader = asyncio.StreamReader()
    protocol = asyncio.StreamReaderProtocol(reader)
    tls.attach(protocol)
    return reader, asyncio.StreamWriter(tls, protocol, reader, asyncio.get_running_loop())


def caller(connection: Any) -> str:
    """The service at the other end of a call: `web`, or `web.london` if it is elsewhere.

    Args:
        connection: a writer or socket of a `Mesh`; or a transport or socket that one of its
            contexts has made, such as `request.transport` of aiohttp.

    Raises:
        ArgumentError: no `Mesh` has checked this connection, so its peer proves nothing.
    """
    wire = connection
    if hasattr(connection, "get_extra_info"):
        wire = connection.get_extra_info("ssl_object")
    name = getattr(wire, PEER, None)
    if not isinstance(name, str):
        raise gossip.ArgumentError("this connection is not a call of a Mesh")
    return name
