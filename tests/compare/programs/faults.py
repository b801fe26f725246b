"""Faults of a world that several programs meet. Each returns when it is repaired."""

import asyncio


async def no_fault(world, hosts):
    await asyncio.sleep(20)


async def outages(world, hosts, seconds, times=1, between=0):
    """The hosts lose their network, but still reach each other."""
    for time in range(times):
        await asyncio.sleep(between if time else 0)
        world.partition([], hosts)
        await asyncio.sleep(seconds)
        world.heal()


async def pauses(world, hosts, seconds, times=1, between=0):
    for time in range(times):
        await asyncio.sleep(between if time else 0)
        for host in hosts:
            world.stall(host, seconds)
        await asyncio.sleep(seconds)


async def blocked_loops(world, hosts, seconds):
    for host in hosts:
        world.block_loop(host, seconds)
    await asyncio.sleep(seconds)


async def cut_link(world, hosts, seconds):
    """The first two hosts cannot reach each other, but both reach all others."""
    world.block(hosts[:2], hosts[:2])
    await asyncio.sleep(seconds)
    world.heal()


async def packet_loss(world, hosts, lost, seconds):
    """All hosts of the world lose packets."""
    world.network(loss=lost)
    await asyncio.sleep(seconds)
    world.network(loss=0)


async def kills(world, hosts, seconds):
    for host in hosts:
        world.kill(host)
    await restart_after(world, hosts, seconds)


async def power_cut(world, hosts, seconds):
    for host in hosts:
        world.crash(host)
    await restart_after(world, hosts, seconds)


async def deploy(world, hosts):
    for host in hosts:
        await world.stop(host)
        await restart_after(world, [host], 1)
        await asyncio.sleep(3)


async def restart_after(world, hosts, seconds):
    await asyncio.sleep(seconds)
    for host in hosts:
        await world.restart(host)
