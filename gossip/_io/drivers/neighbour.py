"""Several nodes on one machine: the first one gets the port of `bind`, and is found there. Each
further one takes a free port, and joins the one that has the port: its neighbour.

When the neighbour ends, the next node that starts gets the port, and finds the others in the list
of the machine's nodes (`local_join.py`). Older releases and other systems have no such list. So all
nodes on a free port also check that port periodically, and join the node that they find there.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
from collections.abc import Callable
from dataclasses import replace

from gossip._io import bounds
from gossip._io.addresses import is_loopback
from gossip._io.calling import call
from gossip._io.drivers.driver import Driver
from gossip._io.drivers.joining import NO_NODE_NAME, Joiner
from gossip._io.drivers.machine import Machine
from gossip._io.drivers.sockets import open_sockets
from gossip._io.holder import holder_of, started_again
from gossip._io.local_nodes import has_other_label, local_nodes
from gossip._io.reporting.misfits import is_lasting
from gossip._io.simulated import Simulated
from gossip.config import Config, Default
from gossip.errors import BindError
from gossip.members import Address

_log = logging.getLogger("gossip")

Make = Callable[[Config], Driver]


async def driver_at(
    config: Config, make: Make, machine: Machine
) -> tuple[Driver, Neighbour | None]:
    """Returns a driver at the configured port. If another process has that port and a free one is
    allowed, returns a driver at a free port and the neighbour. Raises BindError."""
    place, loop = config.bind_address, asyncio.get_running_loop()
    if place.port == 0 and isinstance(config.name, Default) and not isinstance(loop, Simulated):
        return _at_a_free_port(config, make), None
    end = loop.time() + bounds.NEIGHBOUR_START_SECONDS
    while True:
        try:
            return make(config), None
        except BindError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            if not config.bind_or_free:
                raise _taken(place, str(error.strerror)) from None
        neighbour = Neighbour(config, machine)
        if neighbour.is_listed() or await neighbour.listens():
            return _at_a_free_port(config, make), neighbour
        if loop.time() > end:
            silent = " or ".join(map(str, neighbour.places or [place]))
            raise _taken(
                place, f"cannot bind {place}: it is taken, and nothing listens at {silent}"
            )
        await asyncio.sleep(bounds.NEIGHBOUR_PAUSE)  # it is just starting, or ending


def _at_a_free_port(config: Config, make: Make) -> Driver:
    """Makes a driver at a free port. A default name gets the port as a suffix."""
    for attempt in range(1, bounds.BIND_ATTEMPTS + 1):
        free = open_sockets(Address(config.bind_address.host, 0))
        free.close()
        name = config.name
        if isinstance(name, Default):
            name = f"{name}-{free.address.port}"
        try:
            return make(replace(config, name=name, bind=str(free.address)))
        except BindError as error:  # another process took the port first
            if error.errno != errno.EADDRINUSE or attempt == bounds.BIND_ATTEMPTS:
                raise
    raise AssertionError("the last attempt returns or raises")


class Neighbour:
    """The process at the port that this node did not get.

    Attributes:
        has_other_label: it is a node of another pool, so it is not called.
    """

    def __init__(self, config: Config, machine: Machine) -> None:
        """config: the configuration of this node."""
        self._config, self._machine = config, machine
        self._place = self.address = config.bind_address
        self.places = machine.addresses_at(self._place.port)  # where others reach a node there
        self.has_other_label = False
        self._error = ""  # of the last call

    def known(self, driver: Driver) -> bool:
        """Whether a member is up there."""
        return any(map(driver.up_at, self.places))

    def is_listed(self) -> bool:
        """Whether it is a node that is listed on this machine. Such a node finds the others by
        itself, so there is no need to wait until it listens."""
        self.has_other_label = has_other_label(self._place, self._config.label)
        for address in local_nodes(self._place, self._config.label):
            if address.port == self._place.port:
                self.address = address
                return True
        return self.has_other_label

    async def listens(self) -> bool:
        """Whether a process listens there. If so, `address` is set to its address."""
        for place in self.places:
            if await call(place) == "connected":
                self.address = place
                return True
        return False

    async def meet(self, joiner: Joiner, driver: Driver) -> bool:
        """Tries to join it for a short time, and returns whether it has answered."""
        end = driver.loop.time() + bounds.NEIGHBOUR_SECONDS
        # Else it is no member after its answer because it has left, and waiting would not help.
        undecided = self._config.accept_member or not isinstance(self._config.name, Default)
        while True:
            report = await joiner.attempt([str(self.address)], None)
            self._error = report.seeds[0].contacts[0].error or ""
            if report.reached and (self.known(driver) or not undecided):
                return True
            if _has_name_conflict(driver) or is_lasting(self._error):
                return bool(report.reached)
            if not report.reached and not await self.listens():
                return False  # it is starting or has ended
            if driver.loop.time() > end:
                return bool(report.reached)
            await asyncio.sleep(bounds.NEIGHBOUR_PAUSE)

    async def check(self, driver: Driver) -> None:
        """After `meet`: raises BindError if it can never be joined. A node that is slow or ending
        is no reason for that."""
        if _has_name_conflict(driver):
            raise self._stranger(f"a node of the same name, {driver.name}: give each its own")
        self._check_reach(driver)
        if self.known(driver):
            _log.info("%s: joined the node that has %s", driver.name, self._place)
            again = started_again(self._place, os.environ)
            if again is not None:
                _log.warning("%s: %s", driver.name, again)
        elif is_lasting(self._error) or self._error == NO_NODE_NAME:
            raise self._stranger(f"a process that cannot be joined: {self._error}")
        elif await self._is_no_node(driver):
            why = "it listens for TCP but not for UDP: is this the port of a gossip node?"
            raise self._stranger(f"a process that cannot be joined: {why}")
        elif self._error and "refused" not in self._error and await self.listens():
            # After a refusal, the process that listens now is a new one, which joins by itself.
            text = "%s: it starts without the process that has %s: %s"
            _log.warning(text, driver.name, self._place, self._error)

    async def _is_no_node(self, driver: Driver) -> bool:
        """The second ping rules out a node that got the port after the first one."""

        async def refuses() -> bool:
            return await self._machine.ping(self.address, driver) == "refused"

        return await refuses() and await self.listens() and await refuses() and not self.is_listed()

    def _check_reach(self, driver: Driver) -> None:
        """A node on loopback cannot be in a pool of several machines."""
        if not is_loopback(driver.address.host):
            return
        for each in driver.layer.members():
            if each.status == "alive" and not is_loopback(each.address.host):
                text = f"a node with members on other machines, such as {each}"
                raise self._stranger(f"{text}: bind an address that they can reach")

    def _stranger(self, whose: str) -> BindError:
        return _taken(self._place, f"cannot bind {self._place}: it is taken by {whose}")

    async def watch(self, joiner: Joiner, driver: Driver) -> None:
        """Joins any process that gets the port later and is not a member yet."""
        await asyncio.sleep(2 * self._config.probe_interval)
        # Until other members watch the neighbour, a new process can take its place unnoticed.
        await self._call_again(joiner)
        pause = bounds.NEIGHBOUR_LOOK_SECONDS
        while True:
            await asyncio.sleep(pause)
            if self.known(driver) or not await self.listens():
                pause = bounds.NEIGHBOUR_LOOK_SECONDS
                continue
            await self._call_again(joiner)
            # It may never become a member: it can be another program, or a node that is about to
            # end.
            pause = min(2 * pause, self._config.heal_interval)

    async def _call_again(self, joiner: Joiner) -> None:
        if not has_other_label(self._place, self._config.label):
            await joiner.call_again(self.address)


def _has_name_conflict(driver: Driver) -> bool:
    return any(
        (each.code, each.where) == ("name", driver.name) for each in driver.problems.recent()
    )


def _taken(place: Address, text: str) -> BindError:
    """The error, with the process that has the port."""
    holder, again = holder_of(place), started_again(place, os.environ)
    told = [text, f"the port belongs to {holder}" if holder else None, again]
    return BindError(errno.EADDRINUSE, "; ".join(filter(None, told)))
