"""The proxy of `gossip connect`: mutual TLS for a program that knows nothing of it.

It asks its agent by HTTP, so it needs no key of the pool.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from time import monotonic
from typing import NamedTuple

from gossip._tls.names import Name
from gossip._tls.transport import Tls, reset_at_close
from gossip.members import Address
from gossip.mesh.agent import Agent, Answer
from gossip.mesh.errors import RefusedError, UnreachableError
from gossip.mesh.introductions import OF_A_CHECK, Screened, introduction
from gossip.mesh.machine import Users, exposed
from gossip.mesh.notices import Notices, log
from gossip.mesh.party import DOWN, TAKEN, Party, finish, reason_of, say
from gossip.mesh.pipes import End, join
from gossip.mesh.places import GATEWAY, Instances, ways
from gossip.mesh.registration import Registration, own_address
from gossip.mesh.sockets import HEAD_START, Ports, connected
from gossip.mesh.supply import Supply

PROGRAM_SECONDS = 5.0
"""How long the program may take to accept a connection."""

EXPOSED_SECONDS = 60
"""How often the proxy looks whether its program listens beyond loopback."""


class Upstream(NamedTuple):
    """Another service, as `db` or `db.london`, and where this machine offers it."""

    name: str
    at: Address


@dataclass(frozen=True, slots=True)
class Plan:
    """What one proxy does: the options of `gossip connect`."""

    service: str
    upstreams: Sequence[Upstream] = ()
    local: Address | None = None
    listen: Address | None = None
    weight: int = 1
    proxy_protocol: bool = False
    users: Users = field(default_factory=Users)


class Proxy:
    """Takes calls for one service of this machine, and leads its calls to others.

    Attributes:
        address: where it takes calls; None if it takes none.
        upstreams: the local ports of other services, by their names as given.
    """

    def __init__(self, agent: Agent, plan: Plan) -> None:
        self._agent, self._plan = agent, plan
        self.party = Party(plan.service)
        self.ports = Ports(f"the proxy of {self.party.service}", files_each=2)
        self.address: Address | None = None
        self.upstreams: dict[str, Address] = {}
        self._instances: dict[Name, Instances] = {}
        self._gateways = Instances()
        self._registration: Registration | None = None
        self._exposed: tuple[object, Address | None] = None, None
        self._notices = Notices()

    async def start(self, patience: float) -> None:
        """Returns when it listens. patience: seconds to wait for the agent.

        Raises AgentError and BindError.
        """
        await Supply(self._agent, self.party).start(patience)
        if self._plan.upstreams:
            await self._follow(f"health/service/{GATEWAY}", self._gateways, patience)
        for name, at in self._plan.upstreams:
            target = self.party.target(name)
            if target not in self._instances:
                instances = self._instances[target] = Instances()
                if target.datacenter == self.party.known().name.datacenter:
                    await self._follow(f"health/connect/{target.service}", instances, patience)
            self.upstreams[name] = self.ports.open(at, partial(self._lead, target))
        if self._plan.local is not None:
            await self._offer(self._plan.local)

    async def close(self, grace: float = 0.0) -> None:
        """Leaves the catalogue, and gives open calls `grace` seconds. Rules count until the end."""
        try:
            if self._registration is not None:
                await self._registration.end()
            await self.ports.close(grace)
        finally:
            await self._agent.close()

    def lines(self) -> list[str]:
        """What it does, for people."""
        taking = f"ready: {self.party.service} takes calls at {self.address}"
        leading = [f"ready: {name} is at {at}" for name, at in self.upstreams.items()]
        return leading if self.address is None else [taking, *leading]

    # Calls of this machine to other services.

    async def _follow(self, path: str, instances: Instances, patience: float) -> None:
        def take(answer: Answer) -> None:
            instances.take(answer.body)

        await self._agent.follow({f"{path}?near=_agent": take}, patience)

    async def _call(self, target: Name) -> Tls:
        try:
            tls = await self.party.call(
                target, partial(ways, self._instances[target], self._gateways)
            )
        except (RefusedError, UnreachableError) as error:
            is_refusal = isinstance(error, RefusedError)
            self._notices.warn(target, str(error), is_refusal and str(error))
            raise
        self._notices.over(target)
        return tls

    async def _lead(self, target: Name, sock: socket.socket) -> None:
        """Nothing is read from the program before an instance has taken its call."""
        try:
            if refusal := self._plan.users.refusal(sock):
                self._notices.warn((target, refusal), f"a call to {target.service} ends: {refusal}")
                raise PermissionError(refusal)
            tls = await self._call(target)
        except BaseException:
            reset_at_close(sock)
            sock.close()
            raise
        await join(tls, sock)

    async def reach_all(self, patience: float) -> None:
        """Returns when each upstream has taken a call. Raises the last error after `patience`."""
        end = asyncio.get_running_loop().time() + patience
        for target in self._instances:
            while True:
                try:
                    self.ports.run(finish(await self._call(target)))
                    break
                except (RefusedError, UnreachableError):
                    if asyncio.get_running_loop().time() > end:
                        raise
                await asyncio.sleep(HEAD_START)

    # Calls of other services to this one.

    async def _offer(self, local: Address) -> None:
        service = self.party.service
        member = (await self._agent.ask("agent/self")).body["Member"]["Addr"]
        listen, host = await own_address(self._agent, member, self._plan.listen)
        self.address = Address(host, self.ports.open(listen, partial(self._take, local)).port)
        fields = {
            "Name": f"{service}-proxy",
            "Kind": "connect-proxy",
            "Weights": {"Passing": self._plan.weight, "Warning": 1},
            "Proxy": {
                "DestinationServiceName": service,
                "LocalServiceAddress": local.host,
                "LocalServicePort": local.port,
            },
        }
        look = partial(self._look, local)
        self._registration = Registration(self._agent, self.address, fields, look)
        await self._registration.start()
        own = self.party.known().name
        if not self.party.admission.rules.refusal(Name("*", own.datacenter), own):
            log.warning(
                "every service may call %s unless a rule denies it: add the rule `deny * to %s`, "
                "and allow each caller",
                *(service, service),
            )

    async def _program(self, local: Address, first: bytes) -> socket.socket:
        async with asyncio.timeout(PROGRAM_SECONDS):
            sock = await connected(local)
        with suppress(OSError):  # whoever reads from the socket gets the error, too
            if self._plan.proxy_protocol:
                sock.send(first)  # a new connection has room for it
        return sock

    async def _look(self, local: Address) -> tuple[str, dict[str, str]]:
        service, wrong = self.party.service, ""
        try:
            (await self._program(local, OF_A_CHECK)).close()
            self._notices.over("down")
        except OSError as error:
            wrong = (
                f"{service} does not accept connections at {local}: {reason_of(error) or 'timeout'}"
            )
            self._notices.warn("down", wrong)
        # The kernel's table of sockets is dear to read, and changes when the program starts.
        moment = wrong, monotonic() // EXPOSED_SECONDS
        if moment != self._exposed[0]:
            self._exposed = moment, await asyncio.to_thread(exposed, local)
        place = self._exposed[1]
        if place is None:
            return wrong, {}
        text = f"{service} listens at {place}, where no rule guards it: let it listen on loopback"
        self._notices.warn("exposed", text)
        return wrong, {"exposed": str(place)}

    async def _take(self, local: Address, sock: socket.socket) -> None:
        service = self.party.service
        async with self.party.answer(sock) as (tls, caller):
            try:
                ends = map(tls.get_extra_info, ("peername", "sockname"))
                first = introduction(caller, *ends) if self._plan.proxy_protocol else b""
                program = await self._program(local, first)
            except OSError:
                say(tls, DOWN)
                await finish(tls)
                return
            say(tls, TAKEN)
            if not self._plan.proxy_protocol:
                text = f"a call of {caller} ends: it begins with a header of the PROXY protocol"
                caught = partial(self._notices.warn, ("header", caller), text)
                await join(tls, program, (Screened(caught), End()))
                return
            await join(tls, program, (End(), own := End()))
            if own.left_first and not own.spoke:
                text = (
                    f"{service} closed a call without an answer: does it expect --proxy-protocol?"
                )
                self._notices.warn("mute", text)
