"""Keeps a node joined through the seeds of its configuration, from its start until it leaves."""

from __future__ import annotations

import asyncio

from gossip._io.drivers.driver import Driver
from gossip._io.drivers.joining import Joiner
from gossip._io.drivers.neighbour import Neighbour
from gossip.config import Config


class Seeding:
    """The tasks of one node that call its seeds."""

    def __init__(self) -> None:
        self._hurried = False
        self._first: asyncio.Task[asyncio.Task[None] | None] | None = None
        self.retrying: asyncio.Task[None] | None = None
        self._calling: list[asyncio.Task[None]] = []

    async def begin(
        self, joiner: Joiner, config: Config, driver: Driver, neighbour: Neighbour | None
    ) -> None:
        """Joins at the start of the node, and then calls seeds that are missing from time to time.
        Raises JoinError, and BindError if the neighbour cannot be joined.
        """
        seeds = config.seeds
        if not seeds:
            return

        async def join() -> asyncio.Task[None] | None:
            if neighbour is not None:
                await neighbour.meet(joiner, driver)
            return await joiner.start(seeds, config.retry_join, driver)

        self._first = asyncio.create_task(join())
        if self._hurried:
            self._first.cancel()
        try:
            self.retrying = await self._first
        except asyncio.CancelledError:
            task = asyncio.current_task()
            if not self._hurried or (task is not None and task.cancelling()):
                raise
        if config.heal_interval:
            calls = joiner.keep_calling(seeds, config.heal_interval, config.heal_time, driver)
            self._calling.append(asyncio.create_task(calls))
            if neighbour is not None:
                looks = neighbour.watch(joiner, driver)
                self._calling.append(asyncio.create_task(looks))

    def hurry(self) -> None:
        """The node is already being stopped: its start no longer waits for seeds."""
        self._hurried = True
        if self._first is not None:
            self._first.cancel()

    def joined(self) -> None:
        """The node has joined in another way: the first join need not be tried again."""
        if self.retrying is not None:
            self.retrying.cancel()

    def stop(self) -> None:
        """Stops calling seeds."""
        self.joined()
        for task in self._calling:
            task.cancel()

    async def stopped(self) -> None:
        """Waits for the end of all tasks after `stop`."""
        tasks = [task for task in (self.retrying, *self._calling) if task is not None]
        if tasks:
            await asyncio.wait(tasks)
