"""Joins the other nodes of the machine at the start of a node, without waiting for dead ones."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Coroutine
from typing import Any

from gossip._io import bounds
from gossip._io.drivers.driver import Driver
from gossip._io.drivers.joining import Joiner
from gossip._io.drivers.machine import Machine
from gossip._io.drivers.neighbour import Neighbour
from gossip.members import Address

_log = logging.getLogger("gossip")

_PING_AFTER = 0.02  # most joins are over by then
_LONGEST_PAUSE = 30.0


class LocalJoin:
    """The calls of one starting node to the nodes of its machine.

    Attributes:
        reached: whether one of the nodes has answered.
        stalled: the nodes that did not answer in time, and still run.
    """

    def __init__(self, machine: Machine, joiner: Joiner, driver: Driver) -> None:
        self._machine, self._joiner, self._driver = machine, joiner, driver
        self._slots = asyncio.Semaphore(bounds.JOINS_AT_ONCE)
        self._began = driver.loop.time()
        self._missing: list[Address] = []
        self.reached = False
        self.stalled: set[Address] = set()

    async def run(self, neighbour: Neighbour | None) -> None:
        """Returns when each node is a member, has ended, or has had its time. One answer is not
        enough, because that node may be starting or ending itself.

        Raises BindError if the neighbour can never be joined.
        """
        self._missing = self._machine.other_nodes(self._driver)
        calls = []
        if neighbour is not None:
            self._missing = [each for each in self._missing if each.port != neighbour.address.port]
            calls.append(self._join(neighbour.address, neighbour))
        calls += [self._join(address, None) for address in self._missing]
        if calls:
            await asyncio.gather(*calls)
        if neighbour is not None:
            await neighbour.check(self._driver)
        if self.stalled and not self._driver.joined:
            text = "%s: it starts alone, and tries again: no answer from its own machine, at %s"
            _log.warning(text, self._driver.name, ", ".join(map(str, sorted(self.stalled))))

    async def keep_trying(self, neighbour: Neighbour | None) -> None:
        """Calls the nodes that `run` did not reach, for as long as they run and are no members."""
        pause, missing = bounds.NEIGHBOUR_LOOK_SECONDS, {*self._missing, *self.stalled}
        while missing := {each for each in missing if not self._is_member(each)}:
            await asyncio.sleep(pause)
            running = self._machine.other_nodes(self._driver)
            if neighbour is not None and neighbour.address in missing and await neighbour.listens():
                running.append(neighbour.address)  # older releases are not listed
            missing &= {*running}
            self.stalled &= missing
            for address in sorted(missing):
                if not self._is_member(address) and await self._joiner.call_again(address):
                    missing.remove(address)
                    self.stalled.discard(address)
            pause = min(2 * pause, _LONGEST_PAUSE)

    def _is_member(self, address: Address) -> bool:
        return self._machine.is_member(address, self._driver)

    def _is_needless(self, address: Address) -> bool:
        """Whether another node has told of this one."""
        return self.reached and self._is_member(address)

    async def _join(self, address: Address, neighbour: Neighbour | None) -> None:
        """The time also runs while the call waits for a slot, or silent nodes would add up."""
        await _first_of(
            self._call(address, neighbour), self._time_out(address, neighbour is not None)
        )

    async def _call(self, address: Address, neighbour: Neighbour | None) -> None:
        async with self._slots:
            if self._is_needless(address):
                return
            if neighbour is None:
                reached = bool((await self._joiner.attempt([str(address)], None)).reached)
            else:
                reached = await neighbour.meet(self._joiner, self._driver)
            self.reached |= reached

    async def _time_out(self, address: Address, has_the_port: bool) -> None:
        """Returns when the start should no longer wait for this node.

        A node answers pings even while its event loop is stalled, so it is worth waiting for. Any
        process can list a silent port, but only one can have the port of `bind`.
        """
        await asyncio.sleep(_PING_AFTER)
        if self._is_needless(address):
            return
        answer = await self._machine.ping(address, self._driver)
        if answer == "refused":
            return
        while not self._is_needless(address):
            limit = bounds.NEIGHBOUR_SECONDS if self.reached else bounds.NEIGHBOUR_START_SECONDS
            is_node = answer == "answered" or (has_the_port and not self.reached)
            if not is_node or self._driver.loop.time() > self._began + limit:
                self.stalled.add(address)
                return
            await asyncio.sleep(_PING_AFTER)


async def _first_of(*work: Coroutine[Any, Any, None]) -> None:
    """Runs the coroutines until one of them ends."""
    tasks = [asyncio.ensure_future(each) for each in work]
    try:
        done, _ = await asyncio.wait(tasks, return_when=asyncio.FIRST_COMPLETED)
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    for task in done:
        task.result()
