"""A pool whose workers keep balances, for the tests of `serial=True`."""

import asyncio
import time
from functools import partial

import gossip
from gossip._app.ownership.view import Servers
from tests.app.pool import Pool, on

URL = "postgresql://db/site"


class Bank(Pool):
    """`began` has the note of each call that has begun, in any worker."""

    def __init__(self, world, store=None, **options):
        super().__init__(world, self.version(serial=True, **options))
        self.store, self.began = store, []

    def version(self, **options):
        return partial(self._declare, options=options)

    def _declare(self, app, worker, options):
        worker.settings, worker.tasks = {"store": self.store}, []
        balances = gossip.Entries[str, int]()
        worker.balances = balances.local
        function = app.function(
            handover=balances, raises=PermissionError, **{"serial": False} | options
        )
        reader = app.function(handover=balances, serial=False)

        @function
        async def deposit(key: str, seconds: float = 0.01, note: object = None) -> int:
            self.began.append(note)
            before = balances.get(key, 0)
            await asyncio.sleep(seconds)
            balances[key] = before + 1
            if note == "raise":
                raise PermissionError
            return before + 1

        @function
        def deposit_in_a_thread(key: str, seconds: float = 0.01, note: object = None) -> int:
            self.began.append(note)
            before = balances.get(key, 0)
            time.sleep(seconds)
            balances[key] = before + 1
            return before + 1

        @reader
        async def read(key: str, seconds: float = 0, deposits: bool = False) -> int:
            await asyncio.sleep(seconds)
            return await deposit.at_owner(key) if deposits else balances.get(key, 0)

        @app.function()
        async def forward(key: str) -> int:
            return await deposit.at_owner(key)

        @function
        async def transfer(key: str, to: str, how: str) -> None:
            await asyncio.sleep(0.01)
            call = (forward if how == "forward" else deposit).at_owner(to)
            if how == "spawn":
                worker.tasks.append(asyncio.create_task(call))
                await asyncio.sleep(1)
            else:
                await (asyncio.gather(call) if how == "gather" else call)
            self.began.append("end of transfer")

        vars(worker).update(
            deposit=deposit, deposit_in_a_thread=deposit_in_a_thread, read=read, transfer=transfer
        )
        worker.forward = forward

    async def owner_and_caller(self):
        [owner] = await self.add()
        [caller] = await self.add(serve=False)
        return owner, caller


def outcomes_of(calls):
    return asyncio.gather(*calls, return_exceptions=True)


def key_of(owner, *others):
    """A key that the first of these members owns."""
    servers = Servers([owner, *others])
    return next(key for key in map(str, range(99)) if servers.owner(key.encode()) == owner)


def stats_of(worker, name="deposit"):
    return worker.node.stats().apps["test"]["function"][name]


async def steady_calls(worker, count, pause, make):
    calls = []
    for number in range(count):
        calls.append(on(worker, make(number)))
        await asyncio.sleep(pause)
    return await outcomes_of(calls)
