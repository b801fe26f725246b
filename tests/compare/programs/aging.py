"""The past of an aged pool: a kill, a power cut, and 14 idle hours."""

import asyncio

import gossip.sim
from tests.virtual.idle_hours import HOUR, idle_for

IDLE_SECONDS = 14 * HOUR
"""Less than a day, so that the pool still lists both members as failed."""


async def age(world, program, *arguments):
    """Two more members run the program, and end. Like pods, they never return."""
    killed, lost = [await world.run(program, name, *arguments) for name in ("killed", "lost")]
    await asyncio.sleep(10)
    world.kill(killed)
    await asyncio.sleep(10)
    world.crash(lost)
    await asyncio.sleep(60)
    await idle_for(IDLE_SECONDS, period=HOUR / 2)


def play(story, seed):
    """Plays a story, with time enough to age."""
    return gossip.sim.World(seed).play(story, within=IDLE_SECONDS + 4 * HOUR, stuck_after=600)
