"""Deploys versions of a shop, given as source text, and checks each answer meanwhile."""

import asyncio
import itertools
import random
import sys
from collections import defaultdict
from contextlib import asynccontextmanager
from types import ModuleType

import pytest

import gossip
from tests.app.counters import URL
from tests.app.pool import on

USERS = range(12)
with_and_without_store = pytest.mark.parametrize("store", ["", URL], ids=["memory", "store"])

_SHOP = """
import asyncio, enum, time
from decimal import Decimal
from pydantic import AliasChoices, BaseModel, Field
import gossip

app = gossip.App("shop")
{types}
class Cart(BaseModel):
    {fields}
carts = gossip.Entries[{key}, {entry}]()
wishes = gossip.Entries[int, Cart]()
{above}
@app.function(handover={writes})
async def {add}(user: {key}, {parameters}) -> None:
    cart = carts.setdefault({find}, {new})
    {put}

@app.function(handover={reads})
async def {show}(user: {key}) -> {result}:
    cart = carts.get({find}, {new})
    return {get}

def write(user, n): return {add}.at_owner({user}, {arguments})
def read(user): return {show}.at_owner({user})
{below}
"""
ITEMS = "items: list[int] = []"
_PARTS = {
    **dict.fromkeys(["types", "above", "below"], ""),
    "fields": ITEMS,
    "entry": "Cart",
    "new": "Cart()",
    "key": "int",
    "user": "user",
    "find": "user",
    "add": "add",
    "parameters": "n: int",
    "arguments": "n",
    "put": "cart.items.append(n)",
    "show": "show",
    "writes": "carts",
    "reads": "carts",
    "result": "list[int]",
    "get": "cart.items",
}


def shop(**parts):
    """A version. Its `write` adds a number to a user's cart, and its `read` returns the numbers."""
    assert parts.keys() <= _PARTS.keys()
    return _SHOP.format(**_PARTS | parts)


def function(name, handover="carts", body="pass"):
    return f"@app.function(handover={handover})\nasync def {name}(user: int):\n    {body}\n"


class Deploys:
    """A worker is the module of its version, with a `node` and a `host`.

    Attributes:
        workers: those that get requests, the newest last.
        faults: the calls that have failed, and the wrong answers.
        events: a list that all workers have as a global variable.
    """

    def __init__(self, world, store):
        self.world, self.store = world, store
        self.workers, self.faults, self.events, self._past_problems = [], [], [], []
        self._numbers = itertools.count(1)
        self._sent, self._acknowledged = defaultdict(set), defaultdict(set)

    async def _program(self, name, worker, source):
        with pytest.MonkeyPatch.context() as patch:
            patch.setitem(sys.modules, name, worker)
            exec(source, vars(worker))
        node = worker.node = gossip.Node(name, store=self.store, label=worker.label)
        try:
            async with node, worker.app.run(node):
                self.workers.append(worker)
                await asyncio.Event().wait()
        except gossip.StateError as error:
            worker.refusal = error

    async def start(self, source, count=1):
        for _ in range(count):
            worker = ModuleType(f"w{len(self.world.hosts)}")
            worker.events, worker.label, worker.requests = self.events, "", 0
            worker.refusal = None
            worker.host = self.world.start(self._program, worker.__name__, worker, source)
            await self.world.until(lambda it=worker: it in self.workers or it.refusal)
            if worker.refusal:
                raise worker.refusal
        await asyncio.sleep(1)
        return worker

    async def stop(self, worker):
        self.workers.remove(worker)
        await self.world.until(lambda: not worker.requests)
        self._past_problems += worker.node.problems()
        await self.world.stop(worker.host)

    async def roll(self, source):
        for old in [*self.workers]:
            new = await self.start(source)
            await self.stop(old)
        return new

    async def ship(self, old, new):
        """A canary that is withdrawn, a rolling deploy, a rollback, and the deploy again."""
        canary = await self.start(new)
        await self.check()
        await self.stop(canary)
        for source in new, old, new:
            worker = await self.roll(source)
            if hasattr(worker, "convert"):
                assert {*(await on(worker, worker.convert.at_all(0))).values()} == {None}
            await self.check()

    def problems(self):
        """Also those of the workers that have stopped."""
        return self._past_problems + [it for each in self.workers for it in each.node.problems()]

    def codes(self):
        return {each.code for each in self.problems()}

    async def fill(self):
        for user in USERS:
            await self._request(self.workers[-1], user, writes=True)

    async def check(self):
        """Reads all carts, and returns the faults so far."""
        for user in USERS:
            await self._request(self.workers[-1], user, writes=False)
        return self.faults

    @asynccontextmanager
    async def under_calls(self):
        """Two users stay idle, so their stored rows keep the form of the first version."""

        async def request():
            await self._request(random.choice(self.workers), random.choice(USERS[2:]), writes=True)

        async def load():
            while True:
                tasks.create_task(request())
                await asyncio.sleep(random.uniform(0, 0.2))

        await self.fill()
        async with asyncio.TaskGroup() as tasks:
            loader = tasks.create_task(load())
            yield
            loader.cancel()
        await self.check()

    async def _request(self, worker, user, writes):
        """A read must have each number that was acknowledged before it, and only sent ones."""
        worker.requests += 1
        try:
            due = {*self._acknowledged[user]}
            found = [*map(int, await on(worker, worker.read(user)))]
            if not due <= {*found} <= self._sent[user] or len(found) != len({*found}):
                self.faults.append(f"user {user} has {found} instead of {sorted(due)}")
            if writes:
                self._sent[user].add(number := next(self._numbers))
                await on(worker, worker.write(user, number))
                self._acknowledged[user].add(number)
        except gossip.GossipError as error:
            self.faults.append(repr(error))
        finally:
            worker.requests -= 1
