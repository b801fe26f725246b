"""A node that knows that its seeds have another key reports no success. In virtual time."""

import asyncio
from contextlib import asynccontextmanager

import pytest

import gossip
import gossip.sim
from tests.support.waiting import fault_lasts

story = gossip.sim.test(seeds=1)
KEY, OTHER_KEY = gossip.generate_key(), gossip.generate_key()


async def member(name, key):
    async with gossip.Node(name, key=key, state=True, seeds=[name]):
        await asyncio.Event().wait()


@asynccontextmanager
async def command(*seeds, key=KEY):
    async with gossip.Node("cron", seeds=seeds, key=key, plaintext=not key, state=True) as node:
        node.state.shared["flag"] = b"on"
        yield node


async def outcomes(node):
    async def run_app():
        async with gossip.App("site").run(node, serve=False):
            pass

    results = await asyncio.gather(run_app(), node.state.spread(), return_exceptions=True)
    return [each and type(each) for each in results]


REFUSED, DONE = [gossip.RequestError] * 2, [None] * 2


@pytest.mark.parametrize("key", [KEY, None], ids=["an outdated key", "no key"])
@story
async def test_a_command_with_the_wrong_key_is_refused(world, key):
    await world.run(member, "web", OTHER_KEY)
    async with command("web", "gone", key=key) as node:
        assert await outcomes(node) == REFUSED
        with pytest.raises(gossip.RequestError, match="GOSSIP_KEY_FILE"):
            await node.state.spread()


@story
async def test_a_stranger_among_the_seeds_does_not_stop_a_command_that_has_its_pool(world):
    await world.run(member, "stranger", OTHER_KEY)
    web = await world.run(member, "web", KEY)
    async with command("stranger", "web") as node:
        assert await outcomes(node) == DONE
    assert web.node.state.shared["flag"] == b"on"


@story
async def test_the_refusal_lasts_only_while_the_seed_has_another_key(world):
    web = await world.run(member, "web", OTHER_KEY)
    world.kill(web)
    async with command("web") as node:
        assert await outcomes(node) == DONE
        await world.restart(web)
        await fault_lasts(20)
        assert await outcomes(node) == REFUSED
        world.kill(web)
        await fault_lasts(20)
        assert await outcomes(node) == DONE
