"""The WAN pool of three datacenters after a partition of more than a day, in virtual time.

Each datacenter has two gateways. So none is ever alone, which would make it dial its seeds anyway.
"""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip.agent.components.wan_gateway import _create_wan_node
from gossip.agent.rejoin import rejoin_when_alone
from gossip.agent.settings import AgentConfig
from tests.support.signing_agents import POOL, secret
from tests.virtual.idle_hours import HOUR, idle_for

pytestmark = pytest.mark.slow

HOSTS = [f"dc{number}-{letter}" for number in "123" for letter in "ab"]


async def gateway(host, names, key_file):
    settings = AgentConfig(
        datacenter=host[:3], wan="0.0.0.0", wan_key_file=key_file, wan_join=HOSTS[:2]
    )
    async with _create_wan_node(names.get(host, host), settings) as node:
        await rejoin_when_alone(node)


def form_one_pool(hosts):
    names = {each.node.name for each in hosts}
    return all({each.name for each in host.node.alive()} == names for host in hosts)


@gossip.sim.test(seeds=1, within=30 * HOUR)
async def test_datacenters_that_have_forgotten_each_other_join_again(world, tmp_path):
    names, key_file = {}, secret(tmp_path, "wan.key", POOL)
    hosts = [await world.run(gateway, each, names, key_file) for each in HOSTS]
    await asyncio.sleep(120)
    assert form_one_pool(hosts)
    world.partition(hosts[:2], hosts[2:4], hosts[4:])
    await idle_for(26 * HOUR)
    assert [len(each.node.members()) for each in hosts] == [2] * 6

    world.partition(hosts[:4], hosts[4:])
    await asyncio.sleep(300)
    assert form_one_pool(hosts[:4])

    # Before dc3 is back, one of its seeds is retired, and a new machine replaces the other.
    await world.stop(hosts[0])
    world.crash(hosts[1])
    names[hosts[1].name] = "new"
    await world.restart(hosts[1])
    world.heal()
    await asyncio.sleep(300)
    assert form_one_pool(hosts[1:])
