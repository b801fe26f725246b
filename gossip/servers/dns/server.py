"""The DNS server of an agent: UDP and TCP on one port."""

from __future__ import annotations

import asyncio
import random
import socket
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import Any, Self, TypeAlias

import gossip
from gossip._closing import Closing
from gossip._dns import key_of
from gossip._guard import place_to_serve
from gossip._io.door import Door, not_bound, streams
from gossip._tasks import spawn
from gossip.catalog import Catalog, Services
from gossip.servers.dns import wire
from gossip.servers.dns.answers import Known, View, answer, datacenter_in, topic_of
from gossip.servers.dns.repeating import Repeating
from gossip.servers.dns.wire import Code

DEFAULT_PORT = 8600
DEFAULT_ADDRESS = f"127.0.0.1:{DEFAULT_PORT}"

READY_MAX = 512
"""Questions whose answers are kept until they change. A large service has large ones."""

CONNECTIONS_MAX = 256
IDLE = 10.0
"""Seconds that a connection may wait for its next question."""

DATAGRAMS = 16
"""Datagrams that are answered before others on the event loop have their turn."""

FORWARDED_MAX = 256
"""Questions by UDP that wait for another datacentre; further ones fail."""

PORTS_TRIED = 16

_CODES = [code for code in Code if code <= Code.REFUSED]  # those that fit the head of an answer

Elsewhere: TypeAlias = Callable[[str, bytes, bool], Awaitable[bytes | None]]


class Server(Closing):
    """Answers DNS for the services, nodes and addresses of a pool, from this agent's copy.

        async with gossip.Node("a", state=True) as node, Services(node) as services:
            async with Server(services, "127.0.0.1:8600"):
                ...

    It listens only on loopback: answers to forged questions could flood a stranger.
    """

    def __init__(
        self,
        services: Services,
        bind: str = DEFAULT_ADDRESS,
        *,
        datacenter: str = "dc1",
        ready: Callable[[], bool] = lambda: True,
        elsewhere: Elsewhere | None = None,
        thread: bool = False,
    ) -> None:
        """Checks its arguments; `start` opens the sockets.

        Args:
            services: what it answers from.
            bind: an IP address and a port, 0 for a free one.
            datacenter: the name of the pool in `web.service.dc1.consul`.
            ready: whether the node has heard from its pool. Until then clients are told that the
                server has failed: after "there is none" they would drop every instance.
            elsewhere: asks another datacentre: its name, the packet, and whether it came by UDP.
            thread: whether a thread that needs no GIL repeats answers over UDP, also while the
                event loop is busy. It notices only within a second that `ready` is false again.

        Raises:
            ArgumentError: the address cannot be used.
        """
        self._bind = place_to_serve("DNS", bind, DEFAULT_PORT)
        self._services = services
        self._datacenter = datacenter
        self._is_ready = ready
        self._elsewhere = elsewhere
        self._threaded = thread
        self._repeating: Repeating | None = None
        self._ready: dict[bytes, Known] = {}
        self._view: View | None = None
        self._sample = random.Random().sample
        self._socket: socket.socket | None = None
        self._door = Door("DNS by TCP", CONNECTIONS_MAX)
        self._connections: set[asyncio.Task[None]] = set()
        self._forwarded: set[asyncio.Task[None]] = set()
        self._answers = {code.name.lower(): 0 for code in _CODES}

    @property
    def answers(self) -> dict[str, int]:
        """How many it gave, by their code, as `no_such_name`."""
        if self._repeating is None:
            return self._answers
        counts = zip(self._answers.items(), self._repeating.repeated(), strict=False)
        return {code: count + repeated for (code, count), repeated in counts}

    @property
    def address(self) -> gossip.Address:
        """The address at which it listens."""
        if self._socket is None:
            raise gossip.StateError("the DNS server is not started, or was closed")
        return gossip.Address(*self._socket.getsockname()[:2])

    def answered(self, packet: bytes, *, udp: bool) -> bytes | None:
        """The answer to a packet; None for what is no question."""
        known = self._known(packet)
        return known and wire.pack(packet[:2], known.question, known.answer, self._sample, udp=udp)

    def _known(self, packet: bytes) -> Known | None:
        view, key = self._look(), key_of(packet)
        known = self._ready.get(key) if key else None
        if known is None or not known.holds(view):
            question = wire.read(packet)
            if question is None:
                return None
            found = answer(question, view)
            topic = topic_of(question, found)
            known = Known(question, found, view, topic, view.catalog.index_of(topic))
            if key:
                self._ready[key] = known
            if len(self._ready) > READY_MAX:
                del self._ready[next(iter(self._ready))]
        elif not packet.startswith(known.question.asked, wire.HEAD_BYTES):  # another case
            asked = packet[wire.HEAD_BYTES :][: len(known.question.asked)]
            known = known._replace(question=known.question._replace(asked=asked))
        return known

    def _look(self) -> View:
        """The present state of the catalogue."""
        try:
            catalog, ready = self._services.look(), self._is_ready()
        except gossip.StateError:  # the node has closed, and this server will be
            catalog, ready = Catalog(), False
        if self._view is None or catalog is not self._view.catalog or ready != self._view.ready:
            self._view = View(catalog, ready, self._datacenter, self._bind.host)
            self._ready.clear()
        return self._view

    async def start(self) -> Self:
        """Opens the sockets. `async with` does this for you.

        Raises:
            BindError: the address or port cannot be used.
            StateError: with `thread`, the node is not running.
        """
        host, port = self._bind
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        for tries_left in reversed(range(1 if port else PORTS_TRIED)):
            datagrams = socket.socket(family, socket.SOCK_DGRAM)
            try:
                datagrams.setblocking(False)
                datagrams.bind((host, port))
                # A port that is free for UDP can be taken for TCP.
                same = datagrams.getsockname()[1]
                self._door.open(gossip.Address(host, same), streams(self._accepted))
                break
            except OSError as error:
                datagrams.close()
                if not tries_left:
                    raise not_bound("DNS", self._bind, error) from error
        self._socket = datagrams
        readable = partial(self._readable, datagrams)
        try:
            if self._threaded:
                self._repeating = Repeating(
                    self._services, datagrams, self._look, self._known, readable
                )
            else:
                asyncio.get_running_loop().add_reader(datagrams, readable)
        except BaseException:
            await self.close()
            raise
        return self

    async def close(self) -> None:
        """Closes the sockets and all connections."""
        if self._repeating is not None:
            self._repeating.close()
            self._answers, self._repeating = self.answers, None
        elif self._socket is not None:
            asyncio.get_running_loop().remove_reader(self._socket)
        if self._socket is not None:
            self._socket.close()
            self._socket = None
        await self._door.close()
        tasks = [*self._connections, *self._forwarded]
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)

    async def __aenter__(self) -> Self:
        return await self.start()

    def _readable(self, datagrams: socket.socket, most: int = DATAGRAMS) -> None:
        """Reads the socket itself: asyncio's transport for datagrams takes four times as long."""
        repeating = self._repeating
        for _ in range(most):
            try:
                packet, client = (
                    repeating.receive() if repeating else datagrams.recvfrom(wire.TCP_BYTES)
                )
                known = self._known(packet)
                if known is None:
                    continue
                if repeating:
                    repeating.offer(packet, known)
                reply = wire.pack(packet[:2], known.question, known.answer, self._sample, udp=True)
                if self._is_for_others(reply):
                    self._forward(packet, reply, datagrams, client)
                else:
                    datagrams.sendto(self._counted(reply), client)
            except OSError:  # nothing more to read, or no room to send: the client asks again
                return

    def _counted(self, reply: bytes) -> bytes:
        code = reply[3] & 0xF
        self._answers[(_CODES[code] if code < len(_CODES) else Code.FAILED).name.lower()] += 1
        return reply

    # Questions for other datacentres.

    def _is_for_others(self, reply: bytes) -> bool:
        """Whether another datacentre may know more. Few answers are failures, so most questions are
        read only once."""
        return self._elsewhere is not None and reply[3] & 0xF == Code.FAILED

    async def _told(self, packet: bytes, reply: bytes, *, udp: bool) -> bytes:
        """What another datacentre answers; reply: what is said if it says nothing."""
        question = wire.read(packet)
        datacenter = "" if question is None else datacenter_in(question)
        if self._elsewhere is None or datacenter in ("", self._datacenter.lower()):
            return reply
        with suppress(gossip.GossipError):  # the node has closed
            return await self._elsewhere(datacenter, packet, udp) or reply
        return reply

    def _forward(self, packet: bytes, reply: bytes, datagrams: socket.socket, client: Any) -> None:
        async def send() -> None:
            told = await self._told(packet, reply, udp=True)
            with suppress(OSError):
                datagrams.sendto(self._counted(told), client)

        if len(self._forwarded) >= FORWARDED_MAX:
            datagrams.sendto(self._counted(reply), client)
            return
        task = spawn(send())
        self._forwarded.add(task)
        task.add_done_callback(self._forwarded.discard)

    # Connections.

    def _accepted(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = spawn(self._serve(reader, writer))
        self._connections.add(task)
        task.add_done_callback(self._connections.discard)

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answers one question after the other; each has its length in front."""
        try:
            while True:
                async with asyncio.timeout(IDLE):
                    length = int.from_bytes(await reader.readexactly(2), "big")
                    packet = await reader.readexactly(length)
                    reply = self.answered(packet, udp=False)
                    if reply is None:
                        return
                    if self._is_for_others(reply):
                        reply = await self._told(packet, reply, udp=False)
                    writer.write(len(reply).to_bytes(2, "big") + self._counted(reply))
                    await writer.drain()
        except (EOFError, OSError, TimeoutError):
            return
        finally:
            writer.close()
