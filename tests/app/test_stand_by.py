"""A new worker that uvicorn's master may still kill takes no entries."""

import asyncio

import pytest

import gossip.sim
from gossip._host import later_worker
from tests.app.pool import Pool, on, story_test
from tests.support.waiting import fault_lasts

PAGES = [f"page-{number}" for number in range(40)]
story = gossip.sim.test(seeds=2)


def declare(app, worker):
    views = gossip.Entries[str, int]()
    worker.views = views.local

    @app.function(handover=views)
    async def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    @app.function()
    async def name() -> str:
        return worker.name

    worker.count, worker.get_name = count, name
    worker.logins = app.limit("logins", 100, per=60)


class Reload:
    """Two old workers with a count for each page, and a new one whose server has not started."""

    def __init__(self, world, monkeypatch):
        self.pool, self.may_be_killed = Pool(world, declare), False
        monkeypatch.setattr(later_worker, "may_be_killed", lambda: self.may_be_killed)

    async def begin(self, new_version=None):
        self.old = await self.pool.add(2)
        assert await counts_at(self.old[0]) == {1}
        self.may_be_killed = True
        [self.new] = await self.pool.add(declare=new_version)
        return self


async def counts_at(worker):
    return {await on(worker, worker.count.at_owner(page)) for page in PAGES}


@pytest.mark.parametrize("after_start", [False, True])
@story_test()
async def test_a_kill_by_the_master_loses_no_entry(world, monkeypatch, after_start):
    reload = await Reload(world, monkeypatch).begin()
    await fault_lasts(30)
    assert await counts_at(reload.new) == {2}
    reload.may_be_killed = not after_start
    await fault_lasts(0.3)  # the master may not have seen the start
    reload.pool.kill(reload.new)
    assert await counts_at(reload.old[1]) == {3}


@story_test()
async def test_it_takes_its_share_once_its_server_has_started(world, monkeypatch):
    reload = await Reload(world, monkeypatch).begin()
    reload.may_be_killed = False
    await world.until(lambda: reload.new.views, within=1)
    await reload.pool.stop(*reload.old)
    assert await counts_at(reload.new) == {2}


@story
async def test_broadcasts_reach_it_and_its_own_calls_and_takes_work(world, monkeypatch):
    reload = await Reload(world, monkeypatch).begin()
    old, new = reload.old[0], reload.new
    async with asyncio.timeout(1):
        for caller in old, new:
            assert await on(caller, caller.get_name.at_all()) == {x: x for x in ("w0", "w1", "w2")}
            assert await on(caller, caller.get_name.at(new.name)) == new.name
        assert all([await on(new, new.logins.take(page)) for page in PAGES])
    assert not new.views


@story_test()
async def test_it_takes_all_entries_if_the_others_stop(world, monkeypatch):
    reload = await Reload(world, monkeypatch).begin()
    await asyncio.wait_for(reload.pool.stop(*reload.old), 5)
    assert await counts_at(reload.new) == {2}


@story
async def test_it_stops_at_once_and_leaves_the_entries_alone(world, monkeypatch):
    reload = await Reload(world, monkeypatch).begin()
    await asyncio.wait_for(reload.pool.stop(reload.new), 1)
    assert await counts_at(reload.old[0]) == {2}


@story
async def test_it_serves_a_function_that_only_it_has_when_it_calls_that(world, monkeypatch):
    def new_version(app, worker):
        declare(app, worker)

        @app.function()
        async def added(key: str) -> str:
            return key

        worker.added = added

    new = (await Reload(world, monkeypatch).begin(new_version)).new
    assert await asyncio.wait_for(on(new, new.added.at_owner("key")), 1) == "key"


@story
async def test_a_worker_with_a_store_does_not_stand_by(world, monkeypatch):
    def with_store(app, worker):
        declare(app, worker)
        worker.settings["store"] = "postgresql://db/site"

    reload = Reload(world, monkeypatch)
    reload.pool.declare = with_store
    await reload.begin()
    assert await counts_at(reload.new) == {2}
    assert reload.new.views
