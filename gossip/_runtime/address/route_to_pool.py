"""Chooses the address to advertise on a machine that has several, such as an overlay beside a
gateway bridge, a VPN beside a LAN, or IPv6 beside IPv4.

A node begins with a guess, usually the address of the default route. Connections between the
workers of one machine succeed with any guess, so the node tests its guess against other machines.
If the guessed address works, the node keeps it, even if its seeds are in another network.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

from gossip._io import addresses, limits
from gossip._io.timeouts import wait_at_most
from gossip._runtime.address.choice import Action, Observation
from gossip._runtime.address.first_choice import FirstChoice
from gossip._runtime.address.probes import PATHS_PROBED, PathProbe, is_live
from gossip._runtime.drivers.driver import Driver
from gossip._runtime.join.joiner import Joiner
from gossip.config import Config
from gossip.events import Event, MemberFailed, MemberJoined, MemberLeft, MemberUpdated
from gossip.members import Address, Member, Status

# How long to wait for the ack that shows that the pool can reach the guessed address. It is short
# because in an overlay network that ack seldom comes, so most starts wait for the whole time.
_ROUTE_BACK_SECONDS = 0.25
_OTHER_SEED_SECONDS = 0.25  # how long a dial waits for the member list of another seed
_POLL_SECONDS = 0.05
_CHECKS = 3


class RouteToPool:
    """Switches an automatically chosen address to the one in the pool's network.

    Before the node joins, this class reads the member list of a local node or of a seed. After the
    join, it tests each new member whose route uses a local address other than the advertised one.
    If that member cannot reach this node, the node switches to that local address, unless other
    members would then lose their route to it.
    """

    def __init__(self, driver: Driver, config: Config, joiner: Joiner) -> None:
        self._joiner = joiner
        self._driver, self._probe = driver, PathProbe(driver, config)
        self._interval = config.probe_interval
        self._observe = driver.advertise_address.observe
        self._first_choice = FirstChoice(driver, self._probe, config.probe_interval)
        self._deciding = asyncio.Lock()
        self._read_ended = asyncio.Event()  # cleared when the read of a seed's member list begins
        self._read_ended.set()
        self._unmoved: dict[str, Address] = {}  # members that are still at a wrong address
        self._unchecked: dict[str, Member] = {}  # by host
        self._checking: asyncio.Task[None] | None = None

    # Before the node joins.

    async def ask_local_nodes(self, nodes: Sequence[Address]) -> None:
        """Chooses the address from the member lists of the local nodes. Call this before joining
        them, because they would spread a wrong address to the whole pool."""
        for members in await asyncio.gather(*map(self._probe.members_at, nodes[:PATHS_PROBED])):
            await self._decide(members, None)
            # After a restart, other machines still dial this port, and such a connection may have
            # corrected the address first. The connection to a local node must not undo that.
            if _sources_towards_other_machines(members) == {self._driver.address.host}:
                self._observe(Observation.SAME_ROUTE)

    @asynccontextmanager
    async def dialing(self, seed: Address) -> AsyncIterator[None]:
        """Wraps the push/pull with a seed, and first chooses the address if the route to the seed
        uses a local address other than the advertised one."""
        if self._casts_doubt(seed) and (members := await self._members_if_undecided(seed)):
            await self._decide(members, seed)
        yield
        if self._casts_doubt(seed):  # still undecided: the seed's member list came too late
            await self._decide(self._driver.layer.members(), seed)

    async def _members_if_undecided(self, seed: Address) -> list[Member]:
        """Several seeds are dialed at once, but the member list of one seed is enough."""
        await wait_at_most(_OTHER_SEED_SECONDS, self._read_ended.wait())
        async with self._deciding:
            if not self._casts_doubt(seed):
                return []
        self._read_ended.clear()
        try:
            return await self._probe.members_at(seed)
        finally:
            self._read_ended.set()

    async def wait_for_moves(self) -> None:
        """Waits briefly until the members with a wrong address have corrected it.

        The nodes on the pool's first machine had no other machine to test their guess against. So
        if this node guessed the wrong network, they still advertise addresses in that network. They
        switch when they meet this node, and an app cannot reach them before that.
        """

        async def poll() -> None:
            async with self._deciding:
                pass
            while not self._driver.closed and any(map(self._has_not_moved, self._unmoved)):
                await asyncio.sleep(_POLL_SECONDS)

        await wait_at_most(limits.ADDRESS_CORRECTION_SECONDS, poll(), stall_tolerant=True)

    def _has_not_moved(self, name: str) -> bool:
        member = self._driver.layer.member(name)
        return member is None or member.address == self._unmoved[name]

    def _casts_doubt(self, target: Address) -> bool:
        has_other_route = self._probe.other_source(target) is not None
        return has_other_route and self._observe(Observation.OTHER_ROUTE) is Action.TEST

    async def _decide(self, members: Sequence[Member], seed: Address | None) -> None:
        """Keeps the advertised address if a member on another machine answers in the same network,
        or if the pool has a route back to that address. Otherwise switches to the local address
        that leads to the seed or, without a seed, to a member."""
        async with self._deciding:
            others = [each for each in members if is_live(each) and each.name != self._driver.name]
            targets = [seed] if seed else (each.address for each in others)
            target = next(filter(self._casts_doubt, targets), None)
            if target is None:
                return
            current = self._driver.address.host
            beside = [it for it in others if addresses.source_towards(it.address) == current]
            tests = [*map(self._probe.answers, self._probe.sample(beside))]
            # Skip the test of the route back if a node that is still alone dials a seed: it takes
            # the local address of that connection anyway; see `AdvertiseAddress.connected`.
            if seed is None or self._driver.size() > 1:
                tests.append(self._probe.has_route_back(target, current, _ROUTE_BACK_SECONDS))
            works = any(await asyncio.gather(*tests))
            source = None if works else self._probe.other_source(target)
            if source is None:
                self._observe(Observation.REACHED)
            else:
                self._unmoved = {each.name: each.address for each in beside if seed}
                self._move(source, target)

    def _move(self, source: str, peer: Address) -> None:
        driver = self._driver
        before = driver.address.host
        if self._observe(Observation.MISSED, source) is not Action.MOVE:
            return
        self._first_choice.missed_by.add(peer.host)
        if not self._first_choice.host:
            self._first_choice.host = before
            driver.tasks.start(self._return_to_first_choice())
        if driver.size() > 1:
            driver.tasks.start(self._join_again(peer))

    async def _return_to_first_choice(self) -> None:
        self._driver.core.want_all()  # `wants` has changed
        peer = await self._first_choice.wait_until_it_works()
        action = self._observe(Observation.FIRST_CHOICE_WORKS, self._first_choice.host)
        self._first_choice.host = ""
        if action is Action.MOVE:
            await self._join_again(peer)
            # NAT can let a test ping pass although the member has no route to the address.
            for member in filter(is_live, self._driver.layer.members()):
                self._check_soon(member)

    async def _join_again(self, peer: Address) -> None:
        """Joins `peer` again after a change of address. Messages that the pool sent to the old
        address were lost, such as the join intent of another node that restarted on this machine.
        The join fetches what this node has missed, and sends its own join intent again."""
        driver = self._driver
        await asyncio.sleep(self._interval)
        own = None if driver.closed or driver.leaving else driver.layer.member(driver.name)
        if own is not None and own.status == Status.ALIVE:
            await self._joiner.attempt([str(peer)], None)

    # After it has joined.

    def _check_soon(self, member: Member) -> None:
        if self._probe.other_source(member.address):
            self._unchecked[member.address.host] = member
            if self._checking is None or self._checking.done():
                self._checking = self._driver.tasks.start(self._check_members())

    async def _check_members(self) -> None:
        while self._unchecked:
            members = self._probe.sample([*self._unchecked.values()])
            self._unchecked.clear()
            await asyncio.gather(*map(self._check, members))

    async def _check(self, member: Member) -> None:
        """Switches the advertised address if the member cannot reach it. Tests several times,
        because a member that does not know this node yet sends its ack to the ping's source
        address, and so seems to reach the node."""
        for _ in range(_CHECKS):
            if await self._probe.misses_this_node(member, times=2):
                break
            await asyncio.sleep(self._interval)
        else:
            return
        source = self._probe.other_source(member.address)
        if source and not await self._probe.would_lose_members(source):
            self._move(source, member.address)
        self._driver.push_pull(member.address)  # gossip may not reach this member yet

    # The `Listener` interface.

    def wants(self, kind: type[Any]) -> bool:
        if kind in (MemberLeft, MemberFailed):
            return bool(self._first_choice.host)
        return kind in (MemberJoined, MemberUpdated)  # an update may be a new address

    def publish(self, event: Event) -> None:
        first_choice = self._first_choice
        if isinstance(event, MemberJoined | MemberUpdated | MemberLeft | MemberFailed):
            first_choice.members_changed.set()
        if not isinstance(event, MemberJoined | MemberUpdated):
            return
        member = event.member
        source = addresses.source_towards(member.address)
        if source == member.address.host:  # on this machine
            return
        if source == (first_choice.host or self._driver.address.host):
            first_choice.remember(member)
        if source != self._driver.address.host:
            self._check_soon(member)

    def lose(self, count: int) -> None:
        pass

    def close(self) -> None:
        pass


def _sources_towards_other_machines(members: Sequence[Member]) -> set[str]:
    """The local IP addresses that lead to the live members on other machines."""
    hosts = {each.address.host: each.address for each in members if is_live(each)}
    sources = {host: addresses.source_towards(address) for host, address in hosts.items()}
    return {source for host, source in sources.items() if source != host}
