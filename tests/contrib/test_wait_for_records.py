"""A web worker that has shared records only in memory waits for its pool.
tests/host/test_long_start.py has real servers."""

import asyncio
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest
from fastapi import FastAPI

import gossip
import gossip.sim
from gossip._serf.channel_tag import is_waiting
from gossip.contrib._integration import IntegrationRunner
from gossip.contrib.fastapi import lifespan
from gossip.members import AGENT_VERSION
from tests.support.waiting import fault_lasts, nothing_happens, until

story = gossip.sim.test(seeds=1)
KEY, OTHER_KEY = gossip.generate_key(), gossip.generate_key()
FLAGS = dict.fromkeys(map(str, range(3000)), bytes(400))  # they take several round trips


def own_node(**settings):
    return lambda: gossip.Node(**settings)


both_nodes = pytest.mark.parametrize("make", [own_node, gossip.ProcessNode])


class Site:
    def __init__(self, world):
        self.world = world
        self.first_flags = {}  # by worker: how many it had when it began to serve

    def start(self, name, make=own_node, *, apps=(), service="", **settings):
        async def worker(name):
            given = {"name": name, "seeds": ["old"], "key": KEY, "state": True} | settings
            api = FastAPI()
            async with lifespan(make(**given), *apps, service=service)(api):
                self.first_flags[name] = len(api.state.gossip.state.shared)
                await asyncio.Event().wait()

        return self.world.start(worker, name)

    async def until_serves(self, name, within):
        return await self.world.until(lambda: name in self.first_flags, within=within, step=0.01)

    async def start_old(self):
        host = self.start("old")
        await self.until_serves("old", within=1)
        host.node.state.shared.update(FLAGS)
        return host


@both_nodes
@story
async def test_a_worker_behind_a_late_network_serves_only_with_the_records(world, make):
    site = Site(world)
    old = await site.start_old()
    world.partition([old], [site.start("new", make)])
    await fault_lasts(30)
    world.heal()
    world.network(delay=(0.05, 0.05))
    await site.until_serves("new", within=15)
    assert site.first_flags["new"] == len(FLAGS)
    await world.until(lambda: not is_waiting(old.node.member("new").meta), within=5)


@story
async def test_workers_with_the_same_wrong_key_do_not_take_each_other_for_the_pool(world):
    site = Site(world)
    await site.start_old()
    for name in "ab":
        site.start(name, seeds=["old", "a", "b"], key=OTHER_KEY)
    await fault_lasts(100)
    assert [*site.first_flags] == ["old"]


@story
async def test_a_first_worker_waits_once_for_its_records_and_its_app(world):
    site, app = Site(world), gossip.App("site")
    app.limit("logins", 5, per=60)
    site.start("new", apps=[app], seeds=["test"])  # that host is silent
    assert await site.until_serves("new", within=57) >= 45  # Hypercorn allows a start 60 s


@story
async def test_a_member_without_the_app_ends_only_the_wait_for_records(world):
    site, app = Site(world), gossip.App("site")
    app.limit("logins", 5, per=60)
    await site.start_old()
    new = site.start("new", apps=[app], key=OTHER_KEY)
    await fault_lasts(5)
    site.start("other", seeds=["new"], key=OTHER_KEY, seed_wait=0)
    await site.until_serves("other", within=5)
    await fault_lasts(100)
    assert not is_waiting(new.node.local_member.meta)
    assert "new" not in site.first_flags


@story
async def test_a_worker_whose_tags_leave_no_room_for_the_mark_waits_too(world):
    site = Site(world)
    site.start("new", tags={"long": "x" * 490})
    assert await site.until_serves("new", within=57) >= 45


@both_nodes
@pytest.mark.parametrize(
    "options",
    [
        {"seeds": []},
        {"seed_wait": 0},
        {"store": "postgresql://db/site"},
        {"state_path": "shared.db"},
        {"state": False, "service": "shop:8000"},
    ],
    ids=str,
)
@story
async def test_a_worker_with_nothing_to_lose_does_not_wait(
    world, make, options, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    site = Site(world)
    site.start("new", make, **options)
    await site.until_serves("new", within=1)


@story
async def test_a_process_that_is_no_web_worker_does_not_wait(world):
    runner = gossip.ProcessNode(seeds=["old"], key=KEY, state=True)._runner
    await asyncio.wait_for(runner.open(), 1)
    await runner.close()


@pytest.mark.parametrize(
    ("settings", "waits"), [({"GOSSIP_STATE": True}, True), ({"GOSSIP_SERVICE": "shop"}, False)]
)
@story
async def test_django_and_flask_wait_only_with_the_setting_for_state(world, settings, waits):
    runner = IntegrationRunner()
    runner.framework = SimpleNamespace(settings=lambda: settings | {"GOSSIP_SEEDS": "old"})
    runner.is_testing = lambda: False
    runner.state.worker_begins()
    await runner.lazy.open()
    assert (world.now >= 45) == waits
    await runner.close()


def failing_seeds():
    raise OSError


@both_nodes
@pytest.mark.sockets(runs=1)
async def test_a_users_test_does_not_wait_for_the_seeds_in_the_program(gossip_isolated, make):
    api = FastAPI()
    async with asyncio.timeout(20), lifespan(make(seeds=[failing_seeds], state=True))(api):
        assert not api.state.gossip.joined


@pytest.mark.sockets(runs=1)
async def test_neither_a_waiting_worker_nor_an_agent_of_the_machine_is_the_pool(
    gossip_isolated, monkeypatch
):
    monkeypatch.delenv("_GOSSIP_ISOLATED")
    async with AsyncExitStack() as stack:

        def serve(name, **settings):
            nodes[name] = gossip.Node(name, seeds=[failing_seeds], state=True, **settings)
            worker = lifespan(lambda: nodes[name])(FastAPI())
            return asyncio.create_task(stack.enter_async_context(worker))

        nodes = {}
        agent = gossip.Node("agent", state=True, delegate_protocol_version=AGENT_VERSION)
        await stack.enter_async_context(agent)
        waiting = [serve("a"), serve("b")]
        await until(lambda: len(agent.alive()) == 3)
        await nothing_happens(waiting[1], seconds=1.5)
        assert not waiting[0].done()
        await asyncio.wait_for(asyncio.gather(serve("c", seed_wait=0), *waiting), 20)
