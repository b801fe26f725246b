"""A third app in the store of `shop.py`, with an entry that breaks its annotation, and with the
note of which fields are dicts."""

from contextlib import AsyncExitStack
from dataclasses import dataclass

import gossip
from tests.recorded.shop import SECONDS_MAX, node_with


@dataclass
class Fees:
    monthly: int = 0


@dataclass
class Account:
    balance: int
    fees: dict[str, int]


@dataclass
class CorrectedAccount:
    balance: float
    fees: dict[str, int]


@dataclass
class FeesAsClass:
    balance: float
    fees: Fees


BALANCE, FEES = 12.5, {"monthly": 3, "card": 1}


def declare(kind):
    app = gossip.App("ledger")
    accounts = gossip.Entries[str, kind]()

    @app.function(timeout=SECONDS_MAX, handover=accounts)
    async def deposit(user: str, amount: int | float) -> None:
        accounts.setdefault(user, kind(0, FEES)).balance += amount

    @app.function(timeout=SECONDS_MAX, handover=accounts)
    async def account(user: str) -> kind:
        return accounts[user]

    return app, deposit, account


async def fill(store):
    """A store gets such an entry only from a member that has no store."""
    old_app, deposit, _ = declare(Account)
    new_app, _, _ = declare(Account)
    async with gossip.Node("ledger-1", bind="127.0.0.1:0") as old, node_with(store) as new:
        await new.join(str(old.address))
        async with AsyncExitStack() as until_the_move:
            await until_the_move.enter_async_context(old_app.run(old))
            await deposit.at_owner("ann", 0)  # the first value of an entry must fit
            await deposit.at_owner("ann", BALANCE)
            async with new_app.run(new):
                await until_the_move.aclose()


async def read(store, kind):
    app, _, account = declare(kind)
    async with node_with(store) as node, app.run(node):
        return await account.at_owner("ann")
