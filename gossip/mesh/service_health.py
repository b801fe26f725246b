"""Follows the health of the registered service that a proxy stands for."""

from __future__ import annotations

import json
from collections.abc import Callable
from functools import partial
from typing import Any
from urllib.parse import urlencode

from gossip._io.addresses import is_local
from gossip.members import Address
from gossip.mesh.agent_client import AgentClient, AgentResponse


class ServiceHealth:
    """Follows the checks of the instance behind a proxy. That instance has the proxy's service
    name, is registered at the same agent, and has the program's port.

    Attributes:
        failure: why the instance must get no calls; empty if it is healthy or not registered.
    """

    def __init__(self, agent_info: Any, local: Address, host: str) -> None:
        """agent_info: the body of `agent/self`.
        local: the program's address.
        host: the address that the proxy advertises.
        """
        self.failure = ""
        member, self._datacenter = agent_info["Member"], agent_info["Config"]["Datacenter"]
        self._node, self._node_address = member["Name"], member["Addr"]
        self._port, self._hosts = local.port, {local.host, host}
        self._is_beside_agent = is_local(self._node_address)

    async def watch(
        self, agent: AgentClient, service: str, on_change: Callable[[], object], timeout: float
    ) -> None:
        """Keeps `failure` up to date. Raises AgentError."""
        wanted = f"Node.Address == {json.dumps(self._node_address)}"
        query = urlencode({"filter": wanted, "dc": self._datacenter})  # `dc` prevents failover
        path = f"health/service/{service}?{query}"
        update = partial(self._update, on_change)
        await agent.watch({path: update}, timeout, or_empty=True, is_local=True)

    def _update(self, on_change: Callable[[], object], response: AgentResponse) -> None:
        entries = [
            each
            for each in response.body
            if each["Node"]["Node"] == self._node and each["Service"]["Port"] == self._port
        ]
        # Pods share an agent and a port, and differ only in their address.
        own = [each for each in entries if each["Service"]["Address"] in ("", *self._hosts)]
        failures = (
            f"{entry['Service']['ID']}: {check['Name']} is critical"
            for entry in own or (entries if self._is_beside_agent else ())
            for check in entry["Checks"]
            if check["ServiceID"] and check["Status"] == "critical"
        )
        before, self.failure = self.failure, next(failures, "")
        if self.failure != before:
            on_change()
