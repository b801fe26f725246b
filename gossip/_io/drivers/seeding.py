"""Keeps a node joined through its machine's nodes and its seeds, from its start until it leaves."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

from gossip._io.drivers.driver import Driver
from gossip._io.drivers.joining import Joiner
from gossip._io.drivers.local_join import LocalJoin
from gossip._io.drivers.machine import Machine
from gossip._io.drivers.neighbour import Neighbour
from gossip.config import Config


class Seeding:
    """The tasks of one node that call its seeds.

    Attributes:
        expects_others: says whether there may be a pool that the start did not reach.
    """

    def __init__(self) -> None:
        self.expects_others: Callable[[], bool] = bool
        self._hurried = self._stopped = False
        self._first: asyncio.Task[asyncio.Task[None] | None] | None = None
        self.retrying: asyncio.Task[None] | None = None
        self._calling: list[asyncio.Task[None]] = []

    async def begin(
        self,
        joiner: Joiner,
        config: Config,
        driver: Driver,
        machine: Machine,
        neighbour: Neighbour | None,
    ) -> None:
        """Joins the nodes of the machine and the seeds, and then calls those that are missing from
        time to time. Raises JoinError, and BindError if the neighbour can never be joined.
        """
        seeds, local = config.seeds, LocalJoin(machine, joiner, driver)
        self.expects_others = lambda: joiner.unanswered or bool(local.stalled)

        async def join() -> asyncio.Task[None] | None:
            await local.run(None if neighbour is None or neighbour.has_other_label else neighbour)
            if not seeds:
                return None
            joined = local.reached and driver.joined
            return await joiner.start(seeds, config.retry_join, driver, joined=joined)

        self._first = asyncio.create_task(join())
        if self._hurried:
            self._first.cancel()
        try:
            self.retrying = await self._first
        except asyncio.CancelledError:
            task = asyncio.current_task()
            if not self._hurried or (task is not None and task.cancelling()):
                raise
        if self._stopped:  # by `close`, during the join
            self.joined()
            return
        work = [local.keep_trying()]
        if config.heal_interval and seeds:
            work.append(joiner.keep_calling(seeds, config.heal_interval, config.heal_time, driver))
        if config.heal_interval and neighbour is not None:
            work.append(neighbour.watch(joiner, driver))
        self._calling += map(asyncio.create_task, work)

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
        self._stopped = True
        self.joined()
        for task in self._calling:
            task.cancel()

    async def stopped(self) -> None:
        """Waits for the end of all tasks after `stop`."""
        tasks = [task for task in (self.retrying, *self._calling) if task is not None]
        if tasks:
            await asyncio.wait(tasks)
