"""A script publishes, drains and exits, on a link that carries a megabyte a second."""

import asyncio

import pytest

import gossip
import gossip.sim


async def publish_and_exit(world, listeners, size, fault=None):
    """Returns how many listeners got the message, and the seconds until the script has ended."""
    heard = []
    took = []

    async def listen(name):
        async with gossip.Node(name, topics=True) as node, node.topic("prices") as prices:
            async for _ in prices:
                heard.append(name)

    async def script(name):
        async with gossip.Node(name, topics=True) as node:
            if fault:
                await asyncio.sleep(3)  # until heartbeats come, whose end shows a stall
                fault(hosts[0], 15)
            began = world.now
            node.topic("prices").publish(bytes(size))
            await node.topic("prices").drain()
        took.append(world.now - began)

    world.network(bandwidth=8e6)
    hosts = [await world.run(listen, f"listener{number}") for number in range(listeners)]
    await asyncio.sleep(2)
    await world.run(script, "script")
    await world.until(lambda: took)
    return len(heard), *took


@pytest.mark.parametrize(("listeners", "size"), [(1, 4_000_000), (4, 1_000_000), (16, 300_000)])
@gossip.sim.test(seeds=1)
async def test_a_close_waits_while_the_link_delivers(world, listeners, size):
    heard, seconds = await publish_and_exit(world, listeners, size)
    assert heard == listeners
    assert seconds == pytest.approx(listeners * size / 1e6, abs=0.5)


@pytest.mark.parametrize("fault", ["stall", "block_loop"])
@gossip.sim.test(seeds=1)
async def test_a_listener_that_reads_nothing_does_not_prolong_a_close(world, fault):
    heard, seconds = await publish_and_exit(world, 2, 1_000_000, getattr(world, fault))
    assert heard == 1
    assert seconds < 2.5


@gossip.sim.test(seeds=1)
async def test_a_close_gives_up_on_a_link_that_is_much_too_slow(world):
    heard, seconds = await publish_and_exit(world, 1, 15_000_000)
    assert heard == 0
    assert seconds < 9
