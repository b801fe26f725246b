"""The drops that are repeated after a commit, beside a member that does not confirm them."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._app.cache.feature import Caches

UNRELATED = -1


@pytest.mark.parametrize(("count", "kept_by"), [(1, "abc"), (350, "ab")])
@gossip.sim.test(seeds=1)
async def test_a_late_member_costs_one_timeout_and_no_values_of_the_others(world, count, kept_by):
    stores = {}
    seconds = []

    async def member(name):
        app = gossip.App("shop")

        @app.cache(ttl=3600, timeout=0.5)
        async def price(item: int) -> int:
            return item

        async with gossip.Node(name, seeds=["a"]) as node, app.run(node):
            await asyncio.sleep(10)
            for item in [UNRELATED, *range(count)]:
                await price.get(item)
            caches = price._features.running(Caches)
            stores[name] = caches.stores["price"]
            await asyncio.sleep(10)
            if name == "a":
                keys = {price._spec.keys.encode(item) for item in range(count)}
                world.partition(hosts[:2], hosts[2:])
                began = world.now
                with pytest.raises(gossip.TimeoutExpired, match="c did not confirm"):
                    await caches.drop_many(price._spec, keys)
                seconds.append(world.now - began)
                world.heal()
            await asyncio.Event().wait()

    hosts = [await world.run(member, name) for name in "abc"]
    await asyncio.sleep(30)
    assert seconds[0] < 1
    for name in "abc":
        assert [*stores[name].entries] == ([UNRELATED] if name in kept_by else [])
