"""Six to ten members with real Raft engines go through random faults, while all use the group.

A seed chooses the faults, their order and their victims; the timing is real. The schedules leave
out what docs/consensus.md lists under "What no group survives".
"""

import asyncio
import os
import random

import pytest

from tests.interop.engine.fleet import MACHINES, fleet
from tests.support.waiting import fault_lasts

FIRST_SEED = int(os.environ.get("GOSSIP_FIRST_SEED", "1"))
SEEDS = range(FIRST_SEED, FIRST_SEED + int(os.environ.get("GOSSIP_TEST_SEEDS", "1")))
REPLACE_AFTER = 2.0


def some(chance, numbers, most):
    return chance.sample(sorted(numbers), chance.randint(1, min(most, len(numbers))))


def spares(group, voters):
    return [n for n in group.servers() if n not in voters]


async def restart(group, chance, voters, victims=None):
    victims = victims or some(chance, group.running, 5)
    await chance.choice([group.stop, group.kill])(*victims)
    await fault_lasts(chance.uniform(0, 3 * REPLACE_AFTER))
    await group.start(*victims)


async def pause(group, chance, voters):
    victims = {chance.choice(voters), *some(chance, group.running, 2)}
    others = some(chance, group.running.keys() - victims, 1)
    async with group.paused(*victims):
        await asyncio.gather(
            fault_lasts(chance.uniform(2, 14)), restart(group, chance, voters, others)
        )


async def partition(group, chance, voters):
    """One choice leaves the leader only non-voters."""
    side = chance.choice([some(chance, group.running, 4), voters, voters[1:]])
    with group.machines.partition(*map(str, side)):
        await fault_lasts(chance.uniform(2, 12))
        if chance.random() < 0.5:
            await restart(group, chance, voters, some(chance, group.running, 2))


async def replace_voters(group, chance, voters):
    """Voters shut down together, and their disks are discarded. Another spare may hang."""
    free = spares(group, voters)
    victims = chance.sample(voters, min(len(free), chance.randint(2, 3)))
    async with group.paused(*chance.sample(free, len(free) > len(victims))):
        await group.stop(*victims)
    await group.start(*victims, new_disk=True)


async def scale_out_during_an_outage(group, chance, voters):
    newcomers = [n for n in MACHINES if n not in group.running][:3]
    await group.kill(*voters)
    await group.start(*newcomers, new_disk=True)
    await fault_lasts(chance.uniform(3, 6))
    await group.start(*voters)
    await group.settle()
    await group.stop(*chance.sample(group.servers(), len(newcomers)))


async def lose_a_disk(group, chance, voters):
    """One voter is behind, the leader reboots, and another voter returns with a new disk."""
    leader, lost, slow, *_ = voters
    with group.machines.partition(str(slow)):
        await fault_lasts(1.5)
        await group.kill(leader, lost)
    await group.start(lost, new_disk=True)
    await fault_lasts(chance.uniform(2, 6))
    await group.start(leader)


FAULTS = restart, pause, partition, replace_voters, scale_out_during_an_outage, lose_a_disk


async def play(seed, release=None):
    chance = random.Random(seed)
    async with fleet(random.Random(seed), replace_after=REPLACE_AFTER, release=release) as group:
        servers, clients = chance.choice([(5, 1), (5, 2), (6, 1), (7, 1)])
        numbers = chance.sample(MACHINES, servers + clients)
        await group.start(numbers[0])  # the seed, through which all others see each other
        client = {} if release else {"voter": False}
        await asyncio.gather(
            group.start(*numbers[1:servers]), group.start(*numbers[servers:], **client)
        )
        for fault in chance.sample(FAULTS, len(FAULTS)):
            voters = await group.settle()
            print(f"seed {seed}: {fault.__name__}, with the voters {voters}")
            await fault(group, chance, voters)
        await group.check()


@pytest.mark.cell(20, seconds=100)
@pytest.mark.parametrize("seed", SEEDS)
async def test_one_group_keeps_its_promises_through_random_faults(seed):
    await play(seed)
