"""An app that serves waits for its pool by default. tests/runtime/test_seed_wait.py has the wait
of a node with `seed_wait`."""

import asyncio
import socket
from contextlib import AsyncExitStack
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._io import seed_resolver
from gossip._runtime.diagnostics.problems import Problems
from gossip._runtime.join.other_machines import OtherMachines
from gossip.reports import Contact, JoinReport, SeedReport
from tests.app.pool import on
from tests.support.waiting import fault_lasts, nothing_happens

story = gossip.sim.test(seeds=2)
KEY, OTHER_KEY = gossip.generate_key(), gossip.generate_key()
PAGES = [f"page-{number}" for number in range(20)]
ITSELF = Contact(gossip.Address("127.0.0.1", 7946), itself=True)
SIBLING = Contact(gossip.Address("127.0.0.1", 7947))
REFUSED_HERE = Contact(gossip.Address("::1", 7946), "refused")
REFUSED_ELSEWHERE = Contact(gossip.Address("10.0.0.6", 7946), "refused")


def counter(name="site"):
    app, views = gossip.App(name), gossip.Entries[str, int]()

    @app.function(handover=views)
    async def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    async def count_all():
        return {await count.at_owner(page) for page in PAGES}

    return app, count_all


class Site:
    """Workers with default settings. The host `test` has no node, so a dial to it times out."""

    def __init__(self, world):
        self.world, self.serving = world, {}

    def start(self, name, seeds, *, serve=True, apps=("site",), **settings):
        async def program(name):
            async with AsyncExitStack() as stack:
                node = gossip.Node(name, seeds=seeds, **{"key": KEY} | settings)
                await stack.enter_async_context(node)
                for each in apps:
                    app, host.count_all = counter(each)
                    await stack.enter_async_context(app.run(node, serve=serve))
                if settings.get("state"):
                    host.first_records = len(node.state.shared)
                self.serving[name] = host
                await asyncio.Event().wait()

        host = self.world.start(program, name)
        return host

    async def until_serves(self, name, within):
        return await self.world.until(lambda: name in self.serving, within=within, step=0.01)

    async def counts_at(self, name):
        host = self.serving[name]
        return await on(SimpleNamespace(host=host), host.count_all())

    async def with_old_worker(self):
        self.old = self.start("old", ["old"])
        await self.until_serves("old", within=1)
        assert await self.counts_at("old") == {1}
        return self


def name_server_fails(monkeypatch):
    async def lookup(name):
        raise socket.gaierror(socket.EAI_AGAIN, "a temporary failure")

    monkeypatch.setattr(seed_resolver, "lookup", lookup)


@story
async def test_a_worker_behind_a_late_network_serves_only_with_its_pool(world):
    site = await Site(world).with_old_worker()
    world.partition([site.old], [site.start("new", ["old"], retry_join=600)])
    await fault_lasts(40)
    assert "new" not in site.serving
    world.heal()
    await site.until_serves("new", within=12)
    assert await site.counts_at("new") == {2}


@story
async def test_a_worker_that_has_waited_has_the_shared_records_when_it_serves(world):
    site, count = Site(world), 3000  # so many that they take longer than the start of the app
    old = site.start("old", ["old"], state=True, apps=())
    await site.until_serves("old", within=1)

    async def write():
        old.node.state.shared.update(dict.fromkeys(map(str, range(count)), bytes(400)))

    await on(SimpleNamespace(host=old), write())
    world.partition([old], [new := site.start("new", ["old"], state=True)])
    await fault_lasts(20)
    world.heal()
    world.network(delay=(0.05, 0.05))
    await site.until_serves("new", within=12)
    assert new.first_records == count


@pytest.mark.slow
@story
async def test_a_worker_with_another_key_never_serves(world, caplog):
    site = await Site(world).with_old_worker()
    site.start("new", ["old"], key=OTHER_KEY)
    await fault_lasts(200)
    assert "new" not in site.serving
    assert "as long as a seed has another encryption key" in caplog.text


@pytest.mark.slow
@pytest.mark.parametrize("pause", [0, 5])
@story
async def test_two_workers_with_the_same_wrong_key_do_not_take_each_other_for_the_pool(
    world, pause
):
    site = await Site(world).with_old_worker()
    for name in "ab":
        site.start(name, ["old", "a", "b", "test"], key=OTHER_KEY)
        await fault_lasts(pause)
    await fault_lasts(200)
    assert [*site.serving] == ["old"]
    await world.stop(site.old)
    await site.until_serves("a", within=30)
    await site.until_serves("b", within=15)


@story
async def test_a_seed_with_another_key_does_not_delay_a_worker_whose_app_is_served(world):
    site = await Site(world).with_old_worker()
    site.start("stranger", [], key=OTHER_KEY)
    site.start("new", ["stranger", "old"])
    await site.until_serves("new", within=1)


@pytest.mark.parametrize(("seed", "starts"), [("web", True), ("web.example", False)])
@story
async def test_only_a_name_with_a_dot_waits_as_long_as_the_name_server_fails(
    world, monkeypatch, seed, starts
):
    site = Site(world)
    name_server_fails(monkeypatch)
    site.start("new", [seed])
    await fault_lasts(44)
    assert not site.serving
    await fault_lasts(100)
    assert bool(site.serving) == starts


@pytest.mark.parametrize("seeds", [["unknown"], ["test"], ["new", "test"]], ids=str)
@story
async def test_the_first_worker_starts_after_one_wait_for_all_its_apps(world, seeds):
    site = Site(world)
    site.start("new", seeds, apps=("shop", "site"))
    assert await site.until_serves("new", within=57) >= 45  # Hypercorn allows a start 60 s
    assert await site.counts_at("new") == {1}


@story
async def test_the_wait_ends_when_a_second_machine_comes_up(world):
    site = Site(world)
    site.start("first", ["unknown"])
    await fault_lasts(5)
    site.start("second", ["first"])
    await site.until_serves("first", within=3)
    await site.until_serves("second", within=1)
    assert [await site.counts_at(name) for name in site.serving] == [{1}, {2}]


@pytest.mark.parametrize(
    "options",
    [
        {"seeds": []},
        {"seeds": ["new"]},
        {"seeds": ["unknown", "old"]},
        {"seeds": ["unknown"], "serve": False},
        {"seeds": ["unknown"], "seed_wait": 0},
    ],
    ids=str,
)
@story
async def test_nothing_else_waits(world, options):
    site = await Site(world).with_old_worker()
    site.start("new", **options)
    await site.until_serves("new", within=1)


@story
async def test_the_wait_does_not_delay_a_stop(world):
    site = Site(world)
    host = site.start("new", ["unknown"])
    await fault_lasts(5)
    await asyncio.wait_for(world.stop(host), 1)
    assert not site.serving


@pytest.mark.parametrize(
    ("seeds", "may_miss_pool", "may_miss_machines"),
    [
        ([(ITSELF, REFUSED_HERE)], False, False),
        ([(ITSELF,), (REFUSED_HERE,)], True, False),
        ([(SIBLING,), (REFUSED_HERE,)], False, False),
        ([(ITSELF, REFUSED_ELSEWHERE)], True, True),
        ([(SIBLING,), (REFUSED_ELSEWHERE,)], True, True),
    ],
)
def test_only_a_failed_seed_elsewhere_may_hide_a_machine(seeds, may_miss_pool, may_miss_machines):
    machines = OtherMachines({"10.0.0.5", "127.0.0.1"}, Problems())
    machines.are_missing(JoinReport(tuple(SeedReport("seed", each) for each in seeds)))
    assert machines.may_miss_pool() == may_miss_pool
    assert machines.may_miss_machines() == may_miss_machines


@pytest.mark.sockets(runs=1)
async def test_workers_of_one_machine_wait_until_one_of_them_serves(gossip_isolated):
    def failing_seeds():
        raise OSError

    async with AsyncExitStack() as stack:

        async def serve(name, **settings):
            node = gossip.Node(name, seeds=[failing_seeds], **settings)
            await stack.enter_async_context(node)
            app, _ = counter()
            return asyncio.create_task(stack.enter_async_context(app.run(node)))

        waiting = [await serve("a"), await serve("b")]
        await nothing_happens(waiting[1], seconds=1.5)
        assert not waiting[0].done()
        await asyncio.wait_for(asyncio.gather(await serve("c", seed_wait=0), *waiting), 20)
