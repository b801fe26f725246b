"""Three workers of one app under a light load: `python -m tests.interop.shop_workers FOLDER`.

Each writes its address to FOLDER/NAME when it serves. A fault begins when its file appears there,
with the name of a worker in it; see `lab/shop.py`.
"""

import asyncio
import contextlib
import itertools
import os
import sys
from pathlib import Path

import gossip
from tests.support.waiting import fault_lasts, stall, until

NAMES = "shop-1", "shop-2", "shop-3"
FOREVER = 86_400

folder = Path(sys.argv[-1])
shop = gossip.App("shop")
carts = gossip.Entries[str, int]()
logins = shop.limit("logins", 100, per=3600)


@shop.function(handover=carts)
async def add_to_cart(user: str) -> int:
    carts[user] = carts.get(user, 0) + 1
    return carts[user]


@shop.function(concurrency=2, timeout=2)
async def resize(picture: str) -> None:
    await fault_lasts(0.2)


@shop.cache(ttl=60)
async def price(item: str) -> int:
    return len(item)


@shop.every(1, grace=2)
async def invoices() -> None:
    if (folder / "hang").exists():
        (folder / "hang").write_text(own_name)
        await fault_lasts(FOREVER)


async def serve_customers():
    for number in itertools.count():
        for request in add_to_cart.at_owner, logins.take, price.get:
            with contextlib.suppress(gossip.GossipError):
                await request(f"user{number % 50}")
        await fault_lasts(0.2)


async def overload(name):
    while True:
        await asyncio.gather(*(resize.at(name, "a") for _ in range(40)), return_exceptions=True)


async def victim_of(fault):
    path = folder / fault
    return await until(lambda: path.exists() and path.read_text(), FOREVER, every=0.1)


async def work(name):
    async def block():
        if await victim_of("block") == name:
            stall(FOREVER)

    async def flood():
        await overload(await victim_of("flood"))

    async with gossip.Node(name) as node:
        await node.wait_for(len(NAMES))
        async with shop.run(node):
            (folder / name).write_text(str(node.address))
            await asyncio.gather(serve_customers(), block(), flood())


if __name__ == "__main__":
    own_name = next((name for name in NAMES[1:] if not os.fork()), NAMES[0])
    asyncio.run(work(own_name))
