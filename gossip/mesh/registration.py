"""Keeps a proxy or a gateway in the catalogue.

It reports its own health, by a check with a TTL: an agent could not reach the loopback of a pod.
"""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from typing import Any

from gossip._io.addresses import is_here, is_unspecified, source_towards
from gossip._tasks import spawn
from gossip.members import Address
from gossip.mesh.agent import Agent
from gossip.mesh.errors import AgentError
from gossip.mesh.notices import Notices
from gossip.mesh.sockets import stopped

BEAT_SECONDS = 2.0
ILL_SECONDS = 0.25
"""The pause between two reports while the program is down, so that its start is soon known."""

_CHECK = {"TTL": "10s", "DeregisterCriticalServiceAfter": "1m"}

Look = Callable[[], Awaitable[tuple[str, Mapping[str, str]]]]
"""Returns what is wrong, or an empty text; and the `Meta` of the service."""


async def own_address(agent: Agent, member: str, listen: Address | None) -> tuple[Address, str]:
    """Where to listen, and the host at which others reach that.

    member: the address of the agent's node. A pod lacks it, and takes the one from which it reaches
    the agent.
    """
    if listen is not None and not is_unspecified(listen.host):
        return listen, listen.host
    host = member
    if not is_here(host):
        loop = asyncio.get_running_loop()
        found = await loop.getaddrinfo(agent.host, agent.port, type=socket.SOCK_STREAM)
        host = source_towards(Address(str(found[0][4][0]), agent.port))
    return listen or Address(host, 0), host


class Registration:
    """One instance at an agent. It registers again if the agent has forgotten it."""

    def __init__(self, agent: Agent, at: Address, fields: Mapping[str, Any], look: Look) -> None:
        self._agent, self._look = agent, look
        self._id = f"{fields['Name']}-{at.host}-{at.port}"
        self._fields = {**fields, "ID": self._id, "Address": at.host, "Port": at.port}
        self._meta: Mapping[str, str] | None = None
        self._tasks: list[asyncio.Task[None]] = []
        self._notices = Notices()

    async def start(self) -> None:
        """Registers, and goes on reporting until `end`. Raises AgentError."""
        self._tasks.append(spawn(self._go_on(await self._report())))

    async def end(self) -> None:
        """Deregisters."""
        await stopped(self._tasks)
        with suppress(AgentError):
            await self._agent.put(f"agent/service/deregister/{self._id}")

    async def _go_on(self, is_well: bool) -> None:
        while True:
            await asyncio.sleep(BEAT_SECONDS if is_well else ILL_SECONDS)
            try:
                is_well = await self._report()
                self._notices.over(self._id)
            except AgentError as error:
                is_well = False
                if error.status:  # those who follow its answers say when it is away
                    self._notices.warn(self._id, str(error))

    async def _report(self) -> bool:
        wrong, meta = await self._look()
        status = "critical" if wrong else "passing"
        known, self._meta = self._meta, None  # after an error nobody knows what the agent has
        if meta != known:
            check = {**_CHECK, "Status": status}
            await self._agent.put(
                "agent/service/register", {**self._fields, "Meta": meta, "Check": check}
            )
        result = {"Status": status, "Output": wrong}
        await self._agent.put(f"agent/check/update/service:{self._id}", result)
        self._meta = meta
        return not wrong
