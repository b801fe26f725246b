"""Tests the network paths between a running node and the members on other machines."""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from contextlib import suppress
from functools import partial

from gossip._io import addresses, limits
from gossip._io.randomness import rng
from gossip._io.timeouts import stall_tolerant_timeout
from gossip._runtime.drivers.driver import Driver
from gossip._runtime.remote import remote_probe
from gossip.config import Config
from gossip.errors import GossipError, RequestError
from gossip.members import Address, Member, Status, encode_name

PATHS_PROBED = 3
"""How many other machines a node probes at once."""

_ANSWER_SECONDS = 0.5  # how long another machine has to answer a test ping


def is_live(member: Member) -> bool:
    return member.status in (Status.ALIVE, Status.SUSPECT)


class PathProbe:
    """Sends test pings and requests to other nodes, using this node's keys and label."""

    def __init__(self, driver: Driver, config: Config) -> None:
        self._driver, self._label, self._timeout = driver, config.label, config.probe_timeout
        self._transport = config.transport

    def remote(self, members: Iterable[Member]) -> list[Member]:
        """The members on other machines."""
        local = {self._driver.address.host, *(str(ip) for _, ip in addresses.local_addresses())}
        others = (each for each in members if each.address.host not in local)
        return [each for each in others if not addresses.is_loopback(each.address.host)]

    def sample(self, members: Iterable[Member]) -> list[Member]:
        """Picks up to `PATHS_PROBED` other machines at random, and returns one member of each."""
        by_host = {each.address.host: each for each in members}
        remote = self.remote(by_host.values())
        return rng.sample(remote, min(len(remote), PATHS_PROBED))

    def other_source(self, address: Address) -> str | None:
        """The local IP address that leads to `address`. None if `address` is on this machine, or if
        the node already advertises that local address or cannot use it."""
        source = addresses.source_towards(address)
        current = self._driver.address.host
        if source in (address.host, current) or not addresses.is_reachable(source):
            return None
        listens = addresses.listens_at(self._driver.sockets.address, source)
        return source if listens and not addresses.is_worse(source, current) else None

    async def members_at(self, address: Address) -> list[Member]:
        """The member list of the node at this address, without a join; empty if it fails."""
        with suppress(RequestError, TimeoutError):
            async with stall_tolerant_timeout(limits.LOCAL_JOIN_SECONDS):
                return await remote_probe.pool_at(address, self._driver.keyring.keys, self._label)
        return []

    async def answers(self, member: Member) -> bool:
        """Whether the member answers a TCP ping, or at least accepts the connection."""
        error = await self.tcp_error(member.address, member.name, _ANSWER_SECONDS)
        return not error or isinstance(error, remote_probe.NoResponse)

    async def would_lose_members(self, host: str) -> bool:
        """Whether advertising `host` would cut off a machine that can reach the current address."""
        sources = self._driver.address.host, host
        live = filter(is_live, self._driver.layer.members())
        others = self.sample(it for it in live if addresses.source_towards(it.address) != host)

        async def is_lost(address: Address) -> bool:
            pings = (self.has_route_back(address, each) for each in sources)
            before, after = await asyncio.gather(*pings)
            return before and not after

        return any(await asyncio.gather(*(is_lost(each.address) for each in others)))

    async def tcp_error(self, address: Address, name: str, seconds: float) -> str:
        """Pings the node `name` over TCP. Returns why that failed, or "" if the node answered. If
        `name` is empty, any node at the address may answer."""
        keys = self._driver.keyring.keys
        return await remote_probe.tcp_ping_error(address, keys, self._label, name, seconds)

    async def has_route_back(
        self, address: Address, source: str, seconds: float = _ANSWER_SECONDS, name: str = ""
    ) -> bool:
        """Whether the node at `address` answers a ping that is sent from the local IP address
        `source`. This also works before this node has joined the pool."""
        keys, label = self._driver.keyring.keys, self._label
        if (":" in source) != (":" in address.host):
            return False
        if self._transport == "tcp":
            return not await remote_probe.tcp_ping_error(
                address, keys, label, name, seconds, source
            )
        result = await remote_probe.ping(address, keys, label, seconds, name, source)
        return result == "answered"

    async def is_reached_by(self, member: Member) -> bool:
        """Whether the member can reach this node's advertised address. Tests that with a ping,
        because a member sends its ack to the advertised address."""
        driver = self._driver
        try:
            await driver.submit(partial(driver.core.ping, encode_name(member.name)))
        except GossipError:
            return False
        return True

    async def misses_this_node(self, member: Member, *, times: int) -> bool:
        """Whether the member is running, but cannot reach this node's advertised address.

        Each try sends two pings: one is acked to the advertised address, the other to the ping's
        source address. Returns True if only the second ack arrives, `times` times in a row. A dead
        member or a cut link loses both acks, and gives False.
        """
        for _ in range(times):
            reached, answers = await asyncio.gather(self.is_reached_by(member), self._acks(member))
            if reached or not answers:
                return False
        return True

    async def _acks(self, member: Member) -> bool:
        if self._driver.is_over_tcp(member.name):
            return not await self.tcp_error(member.address, member.name, self._timeout)
        keys, label, name = self._driver.keyring.keys, self._label, member.name
        result = await remote_probe.ping(member.address, keys, label, self._timeout, name)
        return result == "answered"
