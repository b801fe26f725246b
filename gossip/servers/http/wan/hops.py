"""The gateways of each hop: from an agent to a local gateway, and from there to a remote one."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress

from yarl import URL

import gossip
from gossip._io.cleanup_steps import close_all
from gossip._io.seed_functions import as_list
from gossip.catalog.load_balancing import nearest
from gossip.catalog.records import GATEWAY
from gossip.servers.http.params import HTTPError
from gossip.servers.http.wan.faults import PARTIAL, TOTAL, Fault
from gossip.servers.http.wan.forwarder import (
    NO_PATH,
    Forwarder,
    Gateway,
    RemoteRequest,
    RemoteResponse,
    should_retry,
)
from gossip.servers.http.wan.nearest import is_recent


class WanForwarder(Forwarder):
    """The forwarder of a gateway. Its node is in the WAN pool, where each gateway advertises its
    port in a tag."""

    purpose = "wan"
    extends_timeouts = True
    keep_seconds = 3600.0  # the remote server closes an idle connection a little later
    _order: Sequence[str] = ()

    def __init__(self, node: gossip.Node, datacenter: str, lan_node: gossip.Node) -> None:
        super().__init__(node, datacenter)
        self.siblings: Forwarder = _Siblings(lan_node, datacenter)

    def _gateways(self, datacenter: str) -> Iterable[Gateway]:
        for member in self.node.alive():
            port = parse_port(member.tags.get(GATEWAY, ""))
            if port and datacenter_of(member).lower() == datacenter.lower():
                yield Gateway(member.name, gossip.Address(member.address.host, port), member.silent)

    def _next_hops(self) -> Iterable[Gateway]:
        return [each for name in self.in_wan_pool()[1:] for each in self._gateways(name)]

    def fault(self, datacenter: str) -> Fault | None:
        """Returns why this gateway is a bad choice for a datacenter. A request for the local
        datacenter asks about all others: for their names, or for their roots."""
        local = self.datacenter.lower()
        if datacenter.lower() != local:
            if not any(map(self._responds, self._gateways(datacenter))):
                return Fault(f"does not reach {datacenter}", TOTAL)
            return None
        members = [each for each in self.node.members() if each.status != "left"]
        names = {datacenter_of(each).lower() for each in members} - {local}
        lost = {name for name in names if not any(map(self._responds, self._gateways(name)))}
        if lost == names:
            return Fault("reaches no other datacenter", TOTAL)
        return Fault(f"does not reach {', '.join(sorted(lost))}", PARTIAL) if lost else None

    async def probe_gateways(self) -> list[str]:
        """A gateway that reaches no datacenter blames no remote gateway."""
        found, fault = await super().probe_gateways(), self.fault(self.datacenter)
        return [] if fault and fault.extent == TOTAL else found

    async def faults(self) -> list[str]:
        found, fault = await self.probe_gateways(), self.fault(self.datacenter)
        return [f"the gateway {self.siblings.node.name} {fault.text}", *found] if fault else found

    async def forward(self, datacenter: str, request: RemoteRequest) -> RemoteResponse:
        """Uses another gateway of the local pool if this one does not reach the datacenter."""
        if self.fault(datacenter):
            try:
                response = await self.siblings.forward(datacenter, request)
                if not should_retry(response, request):
                    return response
            except HTTPError as error:
                if str(error) != NO_PATH:  # a write that may have arrived
                    raise
        return await self.forward_directly(datacenter, request)

    async def forward_directly(self, datacenter: str, request: RemoteRequest) -> RemoteResponse:
        return await super().forward(datacenter, request)

    async def close(self) -> None:
        await close_all(super().close, self.siblings.close)

    async def datacenters(self) -> list[str]:
        """Returns the names of all reachable datacenters, nearest first."""
        found = await self._list_of_sibling("catalog/datacenters")
        return [*dict.fromkeys([*found, *self.in_wan_pool()])]

    async def _list_of_sibling(self, path: str) -> list[str]:
        """Returns nothing unless this gateway is faulty, and another local one is not."""
        if self.fault(self.datacenter) is None:
            return []
        return await self.siblings.get(self.datacenter, path) or []

    def in_wan_pool(self) -> list[str]:
        """Returns the datacenters that have a live gateway: the local one, then the nearest."""
        found: dict[str, float] = {}
        for member in self.node.alive():
            if member.tags.get(GATEWAY):
                name, distance = datacenter_of(member), self._distance(member.name)
                found[name] = min(distance, found.get(name, distance))
        found.pop(self.datacenter, None)
        self._order = stable_order(found, self._order)
        return [self.datacenter, *self._order]

    async def known(self) -> list[str]:
        found = await self._list_of_sibling("catalog/datacenters?failed")
        config = self.node.config
        if not (found or self.node.joined) and {*as_list(config.seeds)} - {
            str(config.bind_address)
        }:
            raise HTTPError(500, NO_PATH)  # no seed has answered yet
        # A restarting gateway leaves, and has no port for a moment after it has joined again.
        changed = {datacenter_of(x) for x in self.node.members() if is_recent(x.since)}
        return [*dict.fromkeys([*found, *self.in_wan_pool(), *sorted(self.failed() | changed)])]

    def failed(self) -> set[str]:
        return {datacenter_of(x) for x in self.node.members() if x.status is gossip.Status.FAILED}


class LanForwarder(Forwarder):
    """The forwarder of an ordinary agent, which uses the gateways of its own pool."""

    purpose, timeout_multiplier = "lan", 3
    _had_gateway = False

    def _gateways(self, datacenter: str) -> Iterable[Gateway]:
        for record in self.node.state.find(GATEWAY):
            member = self.node.member(record.owner)
            port = parse_port(record.value.decode("ascii", "replace"))
            if port and member is not None and record.status is gossip.Status.ALIVE:
                yield Gateway(member.name, gossip.Address(member.address.host, port), member.silent)

    async def datacenters(self) -> list[str]:
        """Returns the names of all reachable datacenters, nearest first."""
        target = URL("/v1/catalog/datacenters").with_query(dc=self.datacenter)
        try:
            response = await self.forward(self.datacenter, RemoteRequest(target))
        except HTTPError:
            return [self.datacenter]
        found: list[str] = (
            json.loads(response.body) if response.status == 200 else [self.datacenter]
        )
        return found

    async def known(self) -> list[str]:
        if not (self._had_gateway or self._last or self.node.state.find(GATEWAY)):
            return [self.datacenter]
        found: list[str] | None = await self.get(self.datacenter, "catalog/datacenters?failed")
        if found is None:
            raise HTTPError(500, NO_PATH)
        return found

    async def wait_for_gateway(self) -> None:
        with suppress(gossip.StateError):  # the node was closed
            async for _ in self.node.state.watch(GATEWAY):
                if self.node.state.find(GATEWAY):
                    self._had_gateway = True
                    return


class _Siblings(LanForwarder):
    """Lets a faulty gateway use the other gateways of its pool. Only healthy ones accept, and those
    use no sibling themselves, so requests do not circle."""

    def _gateways(self, datacenter: str) -> Iterable[Gateway]:
        found = super()._gateways(datacenter)
        return [each for each in found if each.name != self.node.name]

    async def forward(self, datacenter: str, request: RemoteRequest) -> RemoteResponse:
        return await super().forward(datacenter, request._replace(if_healthy=True))


def stable_order(distances: Mapping[str, float], before: Sequence[str]) -> list[str]:
    """Sorts datacenters by distance. Those that are about equally near keep their order, because
    distances are estimates that vary, and failover would flap with them."""
    remaining = [name for name in before if name in distances]
    remaining += sorted(distances.keys() - {*before})
    order = []
    while remaining:
        order.append(nearest(remaining, distances.get)[0])
        remaining.remove(order[-1])
    return order


def datacenter_of(member: gossip.Member) -> str:
    """Returns a gateway's datacenter, which is the last label of its name."""
    return member.name.rpartition(".")[2]


def parse_port(text: str) -> int:
    """Parses a port number. Returns 0 if it is invalid."""
    is_number = text.isascii() and text.isdigit() and len(text) <= 5
    return int(text) if is_number and int(text) <= 65535 else 0
