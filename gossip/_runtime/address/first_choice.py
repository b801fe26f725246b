"""Observes when a node can return to the address that it left for members in another network.

Without that, one laptop that joins over a VPN would keep the whole pool on the VPN.
"""

from __future__ import annotations

import asyncio

from gossip._io import limits
from gossip._io.timeouts import wait_at_most
from gossip._runtime.address.probes import PathProbe, is_live
from gossip._runtime.drivers.driver import Driver
from gossip.members import Address, Member, Status

_PINGS = 2
_WAIT_FRACTION = 0.25


class FirstChoice:
    """Tests the former address whenever the members change.

    Attributes:
        host: the address that the node has left; empty if it has left none.
        missed_by: the hosts of the members that did not reach that address.
        members_changed: starts a test.
    """

    def __init__(self, driver: Driver, probe: PathProbe, interval: float) -> None:
        self.host = ""
        self.missed_by: set[str] = set()
        self.members_changed = asyncio.Event()
        self._driver = driver
        self._probe = probe
        self._interval = interval
        self._first_hosts: dict[str, str] = {}  # by the name of the member

    def remember(self, member: Member) -> None:
        """Called for a member in the network of the first choice. It may leave that network too,
        but still listens there."""
        self._first_hosts[member.name] = member.address.host
        if len(self._first_hosts) > 2 * self._driver.size():
            names = {each.name for each in self._driver.layer.members()}
            for name in self._first_hosts.keys() - names:
                del self._first_hosts[name]

    async def wait_until_it_works(self) -> Address:
        """Returns the address of a member in the network of the first choice.

        The longer a machine was a member, the more likely it only restarts. A move closes all
        connections, so the wait grows with the time since the last move.
        """
        now = self._driver.loop.time
        left_at = now()
        due: float | None = None
        while True:
            await asyncio.sleep(self._interval)
            seconds = None if due is None else due - now()
            await wait_at_most(seconds, self.members_changed.wait())
            self.members_changed.clear()
            if not self._first_hosts:
                due = None
                continue
            members = self._probe.remote(self._driver.layer.members())
            is_cut_off = not any(is_live(each) and not each.silent for each in members)
            peer = await (self._test_any(members) if is_cut_off else self._test_all(members))
            if peer is None:
                due = None
            elif is_cut_off or (due is not None and now() >= due):
                return peer
            elif due is None:
                wait = _WAIT_FRACTION * (now() - left_at)
                due = now() + min(wait, limits.ADDRESS_RETURN_SECONDS)

    async def _test_all(self, members: list[Member]) -> Address | None:
        """Returns a peer if each machine with a live member reaches the first choice."""
        first_hosts = self._first_hosts_by_host(members)
        machines = {each.address.host: each for each in members if is_live(each)}
        if self.missed_by & machines.keys() or not first_hosts.keys() & machines.keys():
            return None
        peer = None
        for host, member in machines.items():
            peer = await self._ping(member, first_hosts.get(host, host))
            if peer is None:
                break
        return peer

    async def _test_any(self, members: list[Member]) -> Address | None:
        """Returns a peer that reaches the first choice."""
        first_hosts = self._first_hosts_by_host(members)
        known = [
            it for it in members if it.address.host in first_hosts and it.status != Status.LEFT
        ]
        for member in self._probe.sample(known):
            if peer := await self._ping(member, first_hosts[member.address.host]):
                return peer
        return None

    def _first_hosts_by_host(self, members: list[Member]) -> dict[str, str]:
        known = [each for each in members if each.name in self._first_hosts]
        return {each.address.host: self._first_hosts[each.name] for each in known}

    async def _ping(self, member: Member, host: str) -> Address | None:
        address = Address(host, member.address.port)
        for _ in range(_PINGS):
            if await self._probe.has_route_back(address, self.host, name=member.name):
                return address
        return None
