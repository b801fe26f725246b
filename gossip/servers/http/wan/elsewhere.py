"""Asks other datacentres through gateways: the nearest first, and if one is silent, the next."""

from __future__ import annotations

import asyncio
import json
import logging
import random
import ssl
from abc import abstractmethod
from base64 import urlsafe_b64encode
from collections.abc import Iterable, Mapping
from typing import ClassVar, NamedTuple

import aiohttp
from yarl import URL

import gossip
from gossip._closing import Closing
from gossip._tasks import spawn
from gossip.catalog.records import GATEWAY
from gossip.servers.http.reading import Refusal

SHARED = tuple(
    f"/v1/{path}"
    for path in (
        *("catalog/", "health/", "kv/", "session/", "txn", "coordinate/", "connect/intentions"),
        *("event/fire/", "status/", "connect/ca/"),
    )
)
"""What another datacentre may be asked. The rest is about one agent."""

NO_PATH = "No path to datacenter"

CONNECTING = 5.0
ANSWERING = 10.0
"""Seconds that one gateway has, and above that the time for which the client waits for a change."""

DNS_ANSWERING = 2.0
"""The same for DNS, whose clients are less patient."""

DNS_BYTES_MAX = 4096
"""Longer questions do not fit into the head of a request."""

_NOT_SENT = aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError

_log = logging.getLogger("gossip")


class Gateway(NamedTuple):
    """A member that carries questions, and where it takes them."""

    name: str
    address: gossip.Address


class Question(NamedTuple):
    """A request to another datacentre.

    target: its path and parameters, `dc` among them. seconds: how long one gateway may take.
    """

    target: URL
    method: str = "GET"
    body: bytes = b""
    seconds: float = ANSWERING


class Told(NamedTuple):
    """What a gateway answered."""

    status: int
    headers: Mapping[str, str]
    body: bytes


class Elsewhere(Closing):
    """The other datacentres, as one agent reaches them."""

    patience = 1
    """How many silent gateways those that it asks may meet themselves."""

    purpose: ClassVar[str]
    """Of the keys by which both sides trust each other."""

    def __init__(self, node: gossip.Node, datacenter: str) -> None:
        """node: a member of the pool in which the gateways are. datacenter: the own one."""
        self.node, self.datacenter = node, datacenter
        self._tls: ssl.SSLContext | None = None
        if node.keyring.keys:
            from gossip._tls.trust import Trust  # which takes long to load

            self._tls = Trust(node.keyring, self.purpose, server=False)
        self._sessions: dict[bool, aiohttp.ClientSession] = {}
        self._following: asyncio.Task[None] | None = None
        self._asked: dict[asyncio.Timeout, str] = {}
        self._last: dict[str, str] = {}
        self._silent: set[str] = set()

    @abstractmethod
    def _gateways(self, datacenter: str) -> Iterable[Gateway]:
        """Those that know a way to it."""

    @abstractmethod
    async def datacenters(self) -> list[str]:
        """The names of all that can be reached, the nearest first."""

    async def ask(self, datacenter: str, question: Question) -> Told:
        """Raises Refusal if nobody there can be reached."""
        failure = None
        for gateway in self._ordered(datacenter):
            told = await self._told(gateway, question)
            if told is not None and not _may_be_better(told, question):
                self._last[datacenter] = gateway.name
                return told
            failure = told or failure
        if failure is None:
            raise Refusal(500, NO_PATH)
        return failure

    async def resolve(self, datacenter: str, packet: bytes, udp: bool) -> bytes | None:
        """The answer to a question of DNS; None if there is none."""
        if len(packet) > DNS_BYTES_MAX:
            return None
        query = {"dc": datacenter, "udp": str(int(udp)), "q": urlsafe_b64encode(packet).decode()}
        question = Question(URL("/dns").with_query(query), seconds=DNS_ANSWERING)
        try:
            told = await self.ask(datacenter, question)
        except (Refusal, gossip.GossipError):
            return None
        return told.body if told.status == 200 else None

    async def close(self) -> None:
        """Ends all questions."""
        if self._following is not None:
            self._following.cancel()
            await asyncio.wait([self._following])
        for session in self._sessions.values():
            await session.close()

    def _ordered(self, datacenter: str) -> list[Gateway]:
        """The one that answered last comes first: indexes are its own, so who waits for a change
        stays with it."""
        last = self._last.get(datacenter)

        def order(gateway: Gateway) -> tuple[bool, float, float]:
            return gateway.name != last, self._distance(gateway.name), random.random()

        return sorted(self._gateways(datacenter), key=order)

    def _distance(self, name: str) -> float:
        distance = self.node.distance(name)
        return float("inf") if distance is None else distance

    async def _told(self, gateway: Gateway, question: Question) -> Told | None:
        """None if it is silent."""
        limit = asyncio.timeout(question.seconds * self.patience)
        try:
            async with limit:
                self._asked[limit] = gateway.name
                told = await self._sent(gateway.address, question)
                self._silent.discard(gateway.name)
                return told
        except (aiohttp.ClientError, OSError) as error:  # a TimeoutError is an OSError
            why = f"the gateway {gateway.name} at {gateway.address} does not answer"
            if gateway.name not in self._silent:  # else every question would have a line
                _log.warning("%s: %s", why, str(error) or "it took too long")
                self._silent.add(gateway.name)
            if question.method != "GET" and not isinstance(error, _NOT_SENT):
                text = f"{why}: it may or may not have carried out the request"
                raise Refusal(500, text) from None
            return None
        finally:
            self._asked.pop(limit, None)

    async def _sent(self, address: gossip.Address, question: Question) -> Told:
        if self._following is None:
            self._following = spawn(self._follow())
        target = question.target
        url = URL.build(
            scheme="https" if self._tls else "http",
            host=address.host,
            port=address.port,
            path=target.raw_path,
            query_string=target.raw_query_string,
            encoded=True,
        )
        session = self._session(is_write=question.method != "GET")
        async with session.request(question.method, url, data=question.body or None) as reply:
            return Told(reply.status, reply.headers, await reply.read())

    def _session(self, *, is_write: bool) -> aiohttp.ClientSession:
        """aiohttp repeats a request if a connection that it has used before ends, so each write has
        a new one."""
        if is_write not in self._sessions:
            self._sessions[is_write] = aiohttp.ClientSession(
                connector=aiohttp.TCPConnector(
                    limit=0, ssl=self._tls or False, force_close=is_write
                ),
                cookie_jar=aiohttp.DummyCookieJar(),
                timeout=aiohttp.ClientTimeout(sock_connect=CONNECTING),
            )
        return self._sessions[is_write]

    async def _follow(self) -> None:
        """Does not wait for members that have failed."""
        async for event in self.node.events(gossip.MemberFailed, snapshot=False):
            for limit, name in self._asked.items():
                if name == event.member.name and not limit.expired():
                    limit.reschedule(0.0)


def _may_be_better(told: Told, question: Question) -> bool:
    """Whether another gateway should be asked: this one has just started, or is cut off."""
    repeatable = question.method == "GET" or told.body.startswith(NO_PATH.encode())
    return told.status == 500 and repeatable


class OfGateway(Elsewhere):
    """For a gateway itself. Its node is a member of the WAN pool, with all other gateways. There a
    tag has the port."""

    purpose = "wan"

    def _gateways(self, datacenter: str) -> Iterable[Gateway]:
        for member in self.node.alive():
            port = port_in(member.tags.get(GATEWAY, ""))
            if port and datacenter_of(member).lower() == datacenter.lower():
                yield Gateway(member.name, gossip.Address(member.address.host, port))

    async def datacenters(self) -> list[str]:
        """The names of all that can be reached, the nearest first."""
        found: dict[str, float] = {}
        for member in self.node.alive():
            if member.tags.get(GATEWAY):
                name, distance = datacenter_of(member), self._distance(member.name)
                found[name] = min(distance, found.get(name, distance))
        found[self.datacenter] = -1.0
        return sorted(found, key=lambda name: (found[name], name))


class ThroughGateways(Elsewhere):
    """For other agents: the gateways of their own pool carry their questions."""

    purpose, patience = "lan", 3

    def _gateways(self, datacenter: str) -> Iterable[Gateway]:
        for record in self.node.state.find(GATEWAY):
            member = self.node.member(record.owner)
            port = port_in(record.value.decode("ascii", "replace"))
            if port and member is not None and record.status is gossip.Status.ALIVE:
                yield Gateway(member.name, gossip.Address(member.address.host, port))

    async def datacenters(self) -> list[str]:
        """The names of all that can be reached, the nearest first."""
        target = URL("/v1/catalog/datacenters").with_query(dc=self.datacenter)
        try:
            told = await self.ask(self.datacenter, Question(target))
        except Refusal:
            return [self.datacenter]
        found: list[str] = json.loads(told.body) if told.status == 200 else [self.datacenter]
        return found


def datacenter_of(member: gossip.Member) -> str:
    """The last part of a gateway's name."""
    return member.name.rpartition(".")[2]


def port_in(text: str) -> int:
    """0 if it is none."""
    is_number = text.isascii() and text.isdigit() and len(text) <= 5
    return int(text) if is_number and int(text) <= 65535 else 0
