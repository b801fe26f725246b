"""`gossip.sim.import_fresh` gives each host its own copy of a package."""

import sys

import gossip.sim
from tests.app.pool import on

FILES = {
    "shop/__init__.py": "",
    "shop/state.py": """
from __future__ import annotations
from dataclasses import dataclass

import gossip

@dataclass
class Cart:
    items: list[str]

carts = gossip.Entries[str, Cart]()
""",
    "shop/main.py": """
import gossip
from .state import Cart, carts

app = gossip.App("shop")

@app.function(handover=carts)
async def add(user: str, item: str) -> Cart:
    from shop import state

    state.carts.setdefault(user, Cart([])).items.append(item)
    return carts[user]
""",
}


@gossip.sim.test(seeds=1)
async def test_each_host_has_its_own_globals_and_typed_entries_move(world, tmp_path, monkeypatch):
    (tmp_path / "shop").mkdir()
    for name, text in FILES.items():
        (tmp_path / name).write_text(text)
    monkeypatch.syspath_prepend(tmp_path)
    shops = {}

    async def worker(name):
        shop = gossip.sim.import_fresh("shop.main")
        async with gossip.Node(name, seeds=["w0"]) as node, shop.app.run(node):
            shops[name] = shop
            shop.host = world.hosts[-1]
            await world.until(lambda: False, step=10, within=1000)

    for name in ("w0", "w1"):
        world.start(worker, name)
        await world.until(lambda name=name: name in shops)
    first, second = shops.values()
    for user in "abcdefgh":
        await on(first, first.add.at_owner(user, "tea"))
    assert 0 < len(first.carts.local) == 8 - len(second.carts.local) < 8
    await world.stop(first.host)
    assert second.carts.local == dict.fromkeys("abcdefgh", second.Cart(["tea"]))
    assert "shop" not in sys.modules
