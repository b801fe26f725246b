"""A mesh gateway: passes calls between networks, and cannot read them.

The first message of TLS names the service that is called. That is all that the gateway learns.
"""

from __future__ import annotations

import asyncio
import random
import socket
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from ipaddress import IPv4Network, IPv6Network, ip_address
from math import inf
from time import monotonic
from typing import Any
from urllib.parse import quote

from gossip._tls.hello import ANSWER_BYTES, HELLO_BYTES_MAX, begins_as_tls, hello_in, server_in
from gossip._tls.names import Name, target_in
from gossip.members import Address
from gossip.mesh.agent import Agent
from gossip.mesh.errors import AgentError
from gossip.mesh.notices import Notices
from gossip.mesh.party import reason_of
from gossip.mesh.pipes import join
from gossip.mesh.places import GATEWAY, MEMORY_SECONDS, OF_MEMBERS, Place, in_turn
from gossip.mesh.registration import Registration, own_address
from gossip.mesh.sockets import Ports, connected, first_of

HELLO_SECONDS = 5.0
"""How long the first message may take; and then as long again the first answer."""

HELLOS_MAX = 256
"""Connections that have not sent their first message yet. A further one ends the oldest."""

FRESH_SECONDS = 1.0
"""For this long an answer of the agent is used again."""

ANSWERS_MAX = 1024


class Gateway:
    """Passes calls to the services of its datacentre, and from there to other datacentres.

    Attributes:
        address: where its own datacentre reaches it.
        wan: where other gateways reach it; None if they do not.
    """

    address: Address

    def __init__(
        self,
        agent: Agent,
        listen: Address | None = None,
        wan: Address | None = None,
        wan_advertise: Address | None = None,
        networks: Sequence[IPv4Network | IPv6Network] = (),
    ) -> None:
        """networks: where instances may be, beside the addresses of live members."""
        self._agent, self._listen, self._networks = agent, listen, networks
        self._listen_wan, self.wan = wan, wan_advertise
        self.ports = Ports("the gateway", files_each=2)
        self._datacenter = ""
        self._registration: Registration | None = None
        self._silent: dict[asyncio.Timeout, None] = {}
        self._on_their_way: set[bytes] = set()
        self._answers: dict[str, tuple[float, Any]] = {}
        self._notices = Notices()

    async def start(self, patience: float) -> None:
        """Returns when it listens. patience: seconds to wait for the agent.

        Raises AgentError and BindError.
        """
        own = (await self._agent.patiently("agent/self", patience)).body
        self._datacenter = own["Config"]["Datacenter"].lower()
        listen, host = await own_address(self._agent, own["Member"]["Addr"], self._listen)
        self.address = Address(host, self.ports.open(listen, partial(self._pass, False)).port)
        if self._listen_wan is not None:
            bound = self.ports.open(self._listen_wan, partial(self._pass, True))
            self.wan = self.wan or bound

        async def look() -> tuple[str, dict[str, str]]:
            return "", {} if self.wan is None else {"wan": str(self.wan)}

        fields = {"Name": GATEWAY, "Kind": GATEWAY}
        self._registration = Registration(self._agent, self.address, fields, look)
        await self._registration.start()

    async def close(self, grace: float = 0.0) -> None:
        """Leaves the catalogue, and gives open calls `grace` seconds."""
        if self._registration is not None:
            await self._registration.end()
        await self.ports.close(grace)

    def lines(self) -> list[str]:
        """What it does, for people."""
        outside = "" if self.wan is None else f", and those of other datacentres at {self.wan}"
        return [f"ready: the gateway takes calls at {self.address}{outside}"]

    async def _pass(self, from_outside: bool, sock: socket.socket) -> None:
        try:
            other = await self._begin(sock, from_outside)
        except BaseException as error:
            sock.close()
            if not isinstance(error, ValueError):
                raise
            self._notices.warn(str(error), f"the gateway ends a connection: {error}")
        else:
            await join(sock, other)

    async def _begin(self, sock: socket.socket, from_outside: bool) -> socket.socket:
        """Passes on the first message, and the first bytes of the answer.

        Raises ValueError with the reason for the log, or OSError if the caller has gone.
        """
        data, hello = await self._hello(sock)
        target = target_in(server_in(hello))
        if target is None:
            raise ValueError("it names no service")
        if from_outside and target.datacenter != self._datacenter:
            raise ValueError("it comes from outside, and is for another datacentre")
        if hello in self._on_their_way:  # no two are the same, as each has random bytes
            raise ValueError("it has come back to this gateway")
        self._on_their_way.add(hello)
        try:
            async with asyncio.timeout(HELLO_SECONDS):
                places = await self._places(target)
                other, answer = await first_of(places, partial(_try, data), lambda x: x[0].close())
        except OSError as error:
            # Strangers choose the name, and the agent repeats it: it must not make a new topic.
            why = reason_of(error) or "no instance answers"
            topic = error.status if isinstance(error, AgentError) else why
            self._notices.warn(topic, f"the gateway cannot reach {target}: {why}")
            raise
        finally:
            self._on_their_way.discard(hello)
        with suppress(OSError):  # whoever reads from the socket gets the error, too
            sock.send(answer)  # nothing was sent yet, so there is room
        return other

    async def _hello(self, sock: socket.socket) -> tuple[bytes, bytes]:
        """The first message as it came, and its body."""
        loop, data = asyncio.get_running_loop(), b""
        if len(self._silent) >= HELLOS_MAX:
            oldest = next(iter(self._silent))
            del self._silent[oldest]
            if not oldest.expired():
                oldest.reschedule(0)
        async with asyncio.timeout(HELLO_SECONDS) as limit:
            self._silent[limit] = None
            try:
                while (hello := hello_in(data)) is None:
                    more = await loop.sock_recv(sock, HELLO_BYTES_MAX + 1 - len(data))
                    if not more:
                        raise ConnectionResetError
                    data += more
            finally:
                self._silent.pop(limit, None)
        return data, hello

    async def _places(self, target: Name) -> list[Address]:
        if target.datacenter != self._datacenter:
            return await self._gateways_of(target.datacenter)
        entries = await self._ask(f"health/connect/{target.service}?passing&near=_agent")
        allowed = [each for each in entries if self._may_call(each)]
        if entries and not allowed:
            raise ConnectionError("no instance is at a live member; see --allow-network")
        return list(in_turn([*map(Place.of, allowed)]))

    def _may_call(self, entry: Any) -> bool:
        """Anybody can register any address, so strangers could reach any port through here."""
        host = Place.of(entry).address.host
        is_member = any(each["CheckID"] == OF_MEMBERS for each in entry["Checks"])
        if is_member and host == entry["Node"]["Address"]:
            return True
        try:
            return any(ip_address(host) in network for network in self._networks)
        except ValueError:  # a name could mean any address
            return False

    async def _gateways_of(self, datacenter: str) -> list[Address]:
        found, known = [], await self._ask("catalog/datacenters")
        spelt = next((each for each in known if each.lower() == datacenter), datacenter)
        for each in await self._ask(f"health/service/{GATEWAY}?passing&dc={quote(spelt)}"):
            with suppress(ValueError):
                found.append(Address.parse((each["Service"]["Meta"] or {}).get("wan", "")))
        return random.sample(found, len(found))

    async def _ask(self, path: str) -> Any:
        """An answer of the agent. While the agent restarts, it is the last one."""
        asked, body = self._answers.get(path, (-inf, None))
        if monotonic() - asked < FRESH_SECONDS:
            return body
        try:
            body = (await self._agent.ask(path)).body
        except AgentError:
            if monotonic() - asked > MEMORY_SECONDS:
                raise
            return body
        if len(self._answers) >= ANSWERS_MAX:
            self._answers.clear()
        self._answers[path] = monotonic(), body
        return body


async def _try(hello: bytes, place: Address) -> tuple[socket.socket, bytes]:
    """A connection whose other end speaks TLS, and the first bytes that it has sent."""
    loop, sock, answer = asyncio.get_running_loop(), await connected(place), b""
    try:
        await loop.sock_sendall(sock, hello)
        while len(answer) < ANSWER_BYTES:
            more = await loop.sock_recv(sock, ANSWER_BYTES - len(answer))
            if not more:
                raise ConnectionError("the next hop has closed the connection")
            answer += more
        if not begins_as_tls(answer):
            raise ConnectionError("what answers does not speak TLS")
    except BaseException:
        sock.close()
        raise
    return sock, answer
