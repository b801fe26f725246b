"""What programs and operators see of a member that loses most of its packets."""

import asyncio
import random

import gossip
import gossip.sim
from gossip._admin import why
from gossip._admin.doctor import problem_findings
from gossip._admin.reports import Checkup, Why, member_to_json
from gossip.catalog import Services
from gossip.contrib.prometheus import _families
from gossip.rpc.client import _pool_member
from gossip.rpc.commands import _row

LOSSY = "web-5"


async def serve(name):
    node = gossip.Node(name, seeds=["web-1"], state=True)
    async with node, Services(node) as services:
        await services.register("web", tags=[name])
        await asyncio.sleep(3600)


async def lose(world, host, others):
    draw = random.Random(1).random
    while True:
        world.block([host], others) if draw() < 0.8 else world.heal()
        await asyncio.sleep(0.05)


def gauge(node):
    families = {each.name: each for each in _families(node.stats(), "")}
    return families["gossip_members_unstable"].samples[0].value


@gossip.sim.test(seeds=1)
async def test_an_unstable_member_gets_no_work_until_it_restarts(world):
    *others, lossy = [await world.run(serve, f"web-{number}") for number in range(1, 6)]
    node = gossip.Node("observer", seeds=["web-1"], state=True)
    async with node, Services(node) as services:
        await world.until(lambda: len(services.find("web", passing=True)) == 5)
        ring, unnamed = gossip.Ring(node), node.events()
        named = node.events(gossip.StabilityChanged, snapshot=False)
        key = next(key for key in map(str, range(99)) if ring.owner(key).name == LOSSY)
        assert services.pick("web")  # fills the cache

        loss = asyncio.create_task(lose(world, lossy, others))
        event = await named.get(timeout=60)
        loss.cancel()
        world.heal()
        await asyncio.sleep(15)
        member = node.member(LOSSY)
        assert (event.member.name, event.member.unstable) == (LOSSY, True)
        assert (member.unstable, member.silent, member in node.alive()) == (True, False, True)
        assert LOSSY not in {services.pick("web").node for _ in range(100)}
        assert len(services.find("web", passing=True)) == 4
        assert services.pick("web", tag=LOSSY).node == LOSSY
        assert ring.owner(key).name == LOSSY != ring.owner(key, answering=True).name

        assert [(each.code, each.where) for each in node.problems()] == [("unstable", LOSSY)]
        checkup = Checkup(node.name, node.address, True, 0, 0, (), node.problems())
        assert [(each.code, each.level) for each in problem_findings(checkup)] == [
            ("unstable", "WARN")
        ]
        seen = why.pool_member(node, member)
        assert _pool_member(_row(seen)).member.unstable
        assert member_to_json(seen)["unstable"] is member.as_dict()["unstable"] is True
        assert why.explain(LOSSY, Why(seen, (), (), ""), 0).startswith("It is unstable")
        assert gauge(node) == 1

        world.crash(lossy)
        await world.restart(lossy)
        await world.until(lambda: len(services.find("web", passing=True)) == 5, within=10)
        assert not (await named.get(timeout=1)).member.unstable
        assert (node.problems(), gauge(node)) == ((), 0)
        assert "unstable" not in node.member(LOSSY).as_dict()
        assert ring.owner(key, answering=True).name == LOSSY
        unnamed.close()
        assert gossip.StabilityChanged not in {type(each) async for each in unnamed}
