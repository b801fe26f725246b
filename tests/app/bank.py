"""An app whose calls and job make calls by key as they go, so that a stop could cut them."""

import asyncio
from contextlib import suppress

import gossip
from tests.app.pool import Pool


class Bank:
    """Counts, for all workers, the transfers and the runs of the job that have begun and ended.

    Attributes:
        is_payday: set it to make the next run of the job last for 4 s.
    """

    def __init__(self, world):
        self.pool = Pool(world, self.declare)
        self.begun = self.ended = 0
        self.is_payday = False

    def declare(self, app, worker):
        worker.settings["store"] = "postgresql://db/bank"
        accounts = gossip.Entries[int, int]()
        worker.accounts = accounts.local

        @app.function(handover=accounts)
        async def add(account: int, amount: int) -> None:
            accounts[account] = accounts.get(account, 0) + amount

        @app.function(handover=accounts, serial=False)
        async def transfer(account: int, seconds: float) -> None:
            self.begun += 1
            await asyncio.sleep(seconds)
            await add.at_owner(100 + account, 1)
            self.ended += 1

        @app.every(1)
        async def pay_wages() -> None:
            if self.is_payday:
                self.is_payday = False
                self.begun += 1
                for account in range(20):
                    await asyncio.sleep(0.2)
                    await add.at_owner(account, 1)
                self.ended += 1

        worker.add, worker.transfer = add, transfer

    async def try_transfer(self, worker, account, seconds):
        with suppress(gossip.GossipError):
            await worker.transfer.at_owner(account, seconds)
