"""Several nodes on one machine: the first one gets the port of `bind`, and is found there. Each
further one takes a free port, and joins the one that has the port: its neighbour.

When the neighbour ends, the next node that starts gets the port. It may know no other member. So
all nodes on a free port check that port periodically, and join the node that they find there.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import os
from collections.abc import Callable
from dataclasses import replace

from gossip._io import bounds
from gossip._io.addresses import is_loopback, is_reachable, is_unspecified, own_addresses
from gossip._io.calling import call
from gossip._io.drivers.driver import Driver
from gossip._io.drivers.joining import Joiner
from gossip._io.drivers.sockets import open_sockets
from gossip._io.holder import holder_of, started_again
from gossip.config import Config, Default
from gossip.errors import BindError
from gossip.members import Address

_log = logging.getLogger("gossip")

Make = Callable[[Config], Driver]


async def driver_at(config: Config, make: Make) -> tuple[Driver, Neighbour | None]:
    """Returns a driver at the configured port. If another process has that port and a free one is
    allowed, returns a driver at a free port and the neighbour to join. Raises BindError."""
    place, loop = config.bind_address, asyncio.get_running_loop()
    end = loop.time() + bounds.NEIGHBOUR_START_SECONDS
    while True:
        try:
            return make(config), None
        except BindError as error:
            if error.errno != errno.EADDRINUSE:
                raise
            if not config.bind_or_free:
                raise _taken(place, str(error.strerror)) from None
        neighbour = Neighbour(config)
        if await neighbour.listens():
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
    """The node at the port that this one did not get."""

    def __init__(self, config: Config) -> None:
        """config: the configuration of this node."""
        self._config = config
        self._place = self.address = place = config.bind_address
        self.places = [place]  # where others reach a node that is there
        if is_unspecified(place.host):
            own = (str(ip) for _, ip in own_addresses())
            self.places = [Address(host, place.port) for host in own if is_reachable(host)]
        if config.advertise_address is not None:
            self.places.append(Address(config.advertise_address.host, place.port))

    def known(self, driver: Driver) -> bool:
        """Whether a member is up there."""
        return any(map(driver.up_at, self.places))

    async def listens(self) -> bool:
        """Whether a process listens there. If so, `address` is set to its address."""
        for place in self.places:
            if await call(place) == "connected":
                self.address = place
                return True
        return False

    async def meet(self, joiner: Joiner, driver: Driver) -> None:
        """Joins it. Raises BindError if that is impossible."""
        end = driver.loop.time() + bounds.NEIGHBOUR_SECONDS
        while True:
            report = await joiner.attempt([str(self.address)], None)
            if report.reached and self.known(driver):
                break
            if ("name", driver.name) in (
                (each.code, each.where) for each in driver.problems.recent()
            ):
                raise self._stranger(f"a node of the same name, {driver.name}: give each its own")
            if driver.loop.time() > end:
                if report.reached:
                    break  # others know it by another address
                (contact,) = report.seeds[0].contacts
                raise self._stranger(f"a process that cannot be joined: {contact.error}")
            if not report.reached and not await self.listens():
                return  # it has just ended; `watch` finds the next one
            await asyncio.sleep(bounds.NEIGHBOUR_PAUSE)
        self._check_reach(driver)
        _log.info("%s: joined the node that has %s", driver.name, self._place)
        again = started_again(self._place, os.environ)
        if again is not None:
            _log.warning("%s: %s", driver.name, again)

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
        await joiner.call_again(self.address)
        pause = bounds.NEIGHBOUR_LOOK_SECONDS
        while True:
            await asyncio.sleep(pause)
            if self.known(driver) or not await self.listens():
                pause = bounds.NEIGHBOUR_LOOK_SECONDS
                continue
            await joiner.call_again(self.address)
            # It may never become a member: it can be another program, or a node that is about to
            # end.
            pause = min(2 * pause, self._config.heal_interval)


def _taken(place: Address, text: str) -> BindError:
    """The error, with the process that has the port."""
    holder, again = holder_of(place), started_again(place, os.environ)
    told = [text, f"the port belongs to {holder}" if holder else None, again]
    return BindError(errno.EADDRINUSE, "; ".join(filter(None, told)))
