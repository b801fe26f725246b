"""Programs that several tests run."""

import asyncio

import gossip


async def member(name, **settings):
    async with gossip.Node(name, seeds=["web-0"], **settings):
        await asyncio.Event().wait()


async def pool(world, size, program=member, *more):
    """Hosts from web-0 on, whose nodes know each other."""
    hosts = [await world.run(program, f"web-{n}", *more) for n in range(size)]
    await world.until(lambda: all(len(host.node.alive()) == size for host in hosts))
    return hosts


def seen_by(host):
    return [member.name for member in host.node.alive()]
