"""Listeners that begin late, and publishers that end early."""

import asyncio
from functools import partial
from unittest.mock import patch

import gossip
from gossip._virtual.driver import VirtualDriver
from tests.compare.programs import aging
from tests.compare.programs.trouble import Trouble

MESSAGES = 20


async def run_member(name):
    async with gossip.Node(name):
        await asyncio.Event().wait()


async def leave(world, host):
    await world.stop(host)


async def die(world, host):
    world.kill(host)


async def replace(world, host):
    await world.stop(host)
    await world.run(run_member, "successor")


async def late_ring(change, aged, world):
    """A worker blocks its loop to load a model while a member changes, and then makes a ring."""
    rings = []

    async def run_worker(name):
        async with gossip.Node(name) as node:
            await node.set_tags({"state": "loading"})
            # This callback is the first to run after the block, before any queued event.
            asyncio.get_running_loop().call_later(1.001, lambda: rings.append(gossip.Ring(node)))
            asyncio.get_running_loop().call_later(1, world.block_loop, worker, 20)
            loading.set()
            await asyncio.Event().wait()

    loading = asyncio.Event()
    members = [await world.run(run_member, f"m{number}") for number in range(3)]
    if aged:
        await aging.age(world, run_member)
    worker = await world.run(run_worker, "late")
    await loading.wait()
    await asyncio.sleep(2)
    await members[-1].node.set_tags({"state": "draining"})
    await asyncio.sleep(1)
    await change(world, members[-1])
    await world.until(lambda: rings)
    await asyncio.sleep(30)
    owners = {rings[0].owner(f"key {number}").name for number in range(300)}
    running = {host.name for host in world.hosts if host.running}
    return {"wrong members in the ring": len(owners ^ running)}


async def short_publishers(seconds, aged, world):
    """Processes start in turn. Each publishes a message, and is killed soon after its `drain`."""
    heard = set()

    async def run_listener(name):
        async with gossip.Node(name, topics=True) as node, node.topic("room") as room:
            async for message in room:
                heard.add(message.data)

    async def run_publisher(name, sent):
        async with gossip.Node(name, topics=True) as node:
            node.topic("room").publish(name.encode())
            await node.topic("room").drain()
            sent.set()
            await asyncio.Event().wait()

    await world.run(run_listener, "listener")
    if aged:
        await aging.age(world, run_listener)
    await asyncio.sleep(2)
    for number in range(MESSAGES):
        host = world.start(run_publisher, f"job-{number}", sent := asyncio.Event())
        await sent.wait()
        await asyncio.sleep(seconds)
        world.kill(host)
    await asyncio.sleep(10)
    return {"lost messages": MESSAGES - len(heard)}


async def clean_commands(topics, aged, world):
    """Processes start in turn. Each publishes a message, and leaves."""
    heard, gaps = [], []

    async def run_listener(name):
        async with (
            gossip.Node(name, topics=True) as node,
            node.topic("room", on_gap=lambda: gaps.append(name)) as room,
        ):
            async for message in room:
                heard.append(message.data)

    async def run_command(name):
        async with gossip.Node(name, topics=topics) as node:
            node.topic("room").publish(name.encode())

    listeners = [await world.run(run_listener, f"listener-{number}") for number in range(2)]
    if aged:
        await aging.age(world, run_listener)
    await asyncio.sleep(2)
    gaps.clear()
    for number in range(MESSAGES):
        await world.run(run_command, f"job-{number}")
        await asyncio.sleep(3)
    return {"lost messages": MESSAGES * len(listeners) - len(heard), "gaps": len(gaps)}


def play(story, argument, seed, aged=False):
    # As a real driver does, skip the events that no listener wants.
    with patch.object(VirtualDriver, "skips_events", True):
        return aging.play(partial(story, argument, aged), seed)


TROUBLES = [
    Trouble("late listener: a member leaves", partial(play, late_ring, leave), short=True),
    Trouble("late listener: a member dies", partial(play, late_ring, die), short=True),
    Trouble("late listener: a member is replaced", partial(play, late_ring, replace), short=True),
    Trouble("topic: short publishers", partial(play, short_publishers, 0.01), short=True),
    Trouble("topic: commands", partial(play, clean_commands, True), short_aged=True),
    Trouble("topic: idle commands", partial(play, clean_commands, None), short_aged=True),
]
