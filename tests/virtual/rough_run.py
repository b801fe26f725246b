"""A pool with services, leads and connections under faults. Prints all that it has seen."""

import asyncio
import contextlib
import random
import sys
import time

import gossip
import gossip.consensus
import gossip.sim
from gossip.catalog import Services


async def lead(group):
    while True:
        with contextlib.suppress(gossip.GossipError):
            async with group.lead("work") as held:
                print(time.time(), "leads", held.fence)
                await asyncio.sleep(random.uniform(1, 9))


async def call(services):
    while True:
        await asyncio.sleep(1)
        with contextlib.suppress(OSError, IndexError):
            async with asyncio.timeout(2):
                found = random.choice(services.find("web", passing=True))
                reader, writer = await asyncio.open_connection(found.address, found.port)
                with contextlib.closing(writer):
                    print(time.time(), await reader.read())


async def service(name):
    def greet(reader, writer):
        writer.write(name.encode())
        writer.close()

    async with (
        gossip.Node(name, seeds=["n0", "n1"], state=True, key=bytes(range(32))) as node,
        Services(node) as services,
        gossip.consensus.Group(node, directory="raft") as group,
        await asyncio.start_server(greet, port=80),
        asyncio.TaskGroup() as tasks,
    ):
        await services.register("web", port=80)
        tasks.create_task(lead(group))
        tasks.create_task(call(services))
        async for event in node.events():
            print(time.time(), name, event)


async def story(world):
    hosts = [await world.run(service, f"n{n}") for n in range(5)]
    world.network(loss=0.03)
    for _ in range(3):
        one, other = random.sample(hosts, 2)
        world.partition(hosts, [one])
        world.stall(other, 9)
        await asyncio.sleep(15)
        world.heal()
        random.choice([world.kill, world.crash])(one)
        await asyncio.sleep(5)
        await world.restart(one)
    print(world.trace)


if __name__ == "__main__":
    gossip.sim.World(int(sys.argv[1])).play(story)
