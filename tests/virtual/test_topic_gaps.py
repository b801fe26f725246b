"""The promise of topics: every message that a listener misses is followed by `on_gap`."""

import asyncio
import itertools
import random
import time

import pytest

import gossip
import gossip.sim

pytestmark = pytest.mark.usefixtures("both_event_paths")
WORKERS = "w0", "w1", "w2", "w3"


class Listener:
    """One process: what it should have heard and when, what it heard, and its last gap."""

    def __init__(self, node, founder):
        self.node, self.founder = node, founder
        self.due, self.heard, self.last_gap = {}, set(), 0

    def gap(self):
        self.last_gap = time.monotonic()

    def is_in_the_pool_of(self, sender):
        """A process that started while it was cut off may have formed a pool of its own."""
        name = sender.name.encode()
        runs = {node._driver.core.run_of(name) for node in (self.node, sender)}
        return self.founder or len(runs) == 1


class Pool:
    """Workers that listen and publish, and a record of both."""

    def __init__(self, world):
        self.world, self.hosts = world, {}
        self.listeners, self.steps = {}, []
        self._numbers = itertools.count()

    async def start(self, names=WORKERS):
        for name in names:
            self.hosts[name] = await self.world.run(self._worker, name)
        await asyncio.sleep(3)
        return self.hosts.values()

    async def _worker(self, name):
        founder = name not in self.hosts
        async with gossip.Node(name, seeds=list(self.hosts), topics=True) as node:
            listener = Listener(node, founder)
            async with node.topic("news", on_gap=listener.gap) as news:
                self.listeners[name] = listener
                async for message in news:
                    listener.heard.add(message.data)

    async def restart(self, host):
        self.listeners.pop(host.name, None)
        await self.world.restart(host, wait=False)

    def listening(self):
        return [each for name, each in self.listeners.items() if self.hosts[name].running]

    async def script(self, name):
        """Joins under a name of its own, publishes one message, and leaves."""
        async with gossip.Node(name, seeds=list(self.hosts), topics=True) as node:
            self.publish(node)

    def publish(self, node):
        data = f"{next(self._numbers)} of {node.name}".encode()
        for each in self.listening():
            if each.is_in_the_pool_of(node):
                each.due[data] = time.monotonic()
        node.topic("news").publish(data)

    def lost_silently(self):
        return [
            (each.node.name, data)
            for each in self.listening()
            for data, at in each.due.items()
            if data not in each.heard and each.last_gap < at
        ]


async def random_step(pool, chance):
    world, hosts = pool.world, list(pool.hosts.values())
    host = chance.choice(hosts)
    step = chance.choice(["split", "split", "heal", "stall", "stop", "kill", "crash", "script"])
    pool.steps.append((round(world.now, 2), step, host.name))
    if host.running and host.name in pool.listeners and chance.random() < 0.7:
        pool.publish(host.node)
    if not host.running:
        await pool.restart(host)
    elif step == "split":
        apart = [host, *chance.sample(hosts, chance.randrange(2))]
        world.partition([each for each in hosts if each not in apart], apart)
    elif step == "heal":
        world.heal()
    elif step == "stall":
        world.stall(host, chance.choice([1, 4, 20]))
    elif step == "script":
        world.start(pool.script, f"{chance.choice('az')}{len(pool.steps)}")
    else:
        if step == "stop":
            await world.stop(host)
        else:
            getattr(world, step)(host)
        if chance.random() < 0.7:
            await pool.restart(host)
    await asyncio.sleep(chance.choice([0, 0.01, 0.5, 3, 30]))


@pytest.mark.slow
@gossip.sim.test(seeds=8)
async def test_every_missed_message_is_followed_by_on_gap(world):
    pool, chance = Pool(world), random.Random(world.seed)
    hosts = await pool.start()
    for _ in range(10):
        await random_step(pool, chance)
    world.heal()
    for host in hosts:
        if not host.running:
            await pool.restart(host)
    await asyncio.sleep(5)
    try:
        await world.until(lambda: not pool.lost_silently(), within=200, step=1)
    finally:
        print(*pool.steps, pool.lost_silently(), sep="\n")


@pytest.mark.parametrize("successor", ["w0", "another-name"])
@gossip.sim.test(seeds=1)
async def test_a_sender_that_is_replaced_during_a_partition_leaves_a_gap(world, successor):
    pool = Pool(world)
    sender, listener = await pool.start(["w0", "w1"])
    world.partition([sender], [listener])
    await asyncio.sleep(40)
    pool.publish(sender.node)
    await world.stop(sender)
    await asyncio.sleep(10)
    assert pool.lost_silently()
    world.heal()
    async with gossip.Node(successor, seeds=["w1"], topics=True):
        await world.until(lambda: not pool.lost_silently(), within=10)


@gossip.sim.test(seeds=1)
async def test_a_listener_that_started_during_a_partition_is_told_when_that_heals(world):
    pool = Pool(world)
    sender, quiet, host = await pool.start(["w0", "w1", "w2"])
    world.partition([sender, quiet], [host])
    await pool.restart(host)
    await asyncio.sleep(30)
    pool.publish(sender.node)
    await world.stop(sender)
    assert not pool.listeners["w2"].last_gap
    world.heal()
    await world.until(lambda: pool.listeners["w2"].last_gap)


@pytest.mark.parametrize("fault", ["partition", "stall"])
@gossip.sim.test(seeds=2)
async def test_a_script_that_comes_and_goes_unseen_leaves_a_gap(world, fault):
    pool = Pool(world)
    *others, listener = await pool.start(["w0", "w1", "w2"])
    if fault == "stall":
        world.stall(listener, 4)
    else:
        world.partition(others, [listener])
    await asyncio.sleep(1.5)
    async with gossip.Node("script", seeds=["w0"], topics=True) as node:
        pool.publish(node)
        await node.close()
    assert pool.lost_silently()
    world.heal()
    await world.until(lambda: not pool.lost_silently(), within=10)


@gossip.sim.test(seeds=1)
async def test_listeners_are_told_again_and_again_while_a_member_cannot_be_connected(world):
    pool = Pool(world)
    (host,) = await pool.start(["w0"])
    host.node._driver._virtual_endpoint.server.close()
    async with gossip.Node("a", topics=True) as node:
        for _ in range(2):
            pool.publish(node)
            await world.until(lambda: not pool.lost_silently(), within=40)
            await asyncio.sleep(1)
            assert not pool.listeners["w0"].heard
