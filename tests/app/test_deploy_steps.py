"""Each row of the tables in docs/deploys.md, through a canary, a deploy and a rollback."""

import asyncio
import re
from itertools import pairwise

import pytest

import gossip
from tests.app.counters import URL
from tests.app.deploy_steps import ALLOW, LOCKED, SLOW_PUT, STEPS, with_extra
from tests.app.pool import on, story_test
from tests.app.versions import ITEMS, USERS, Deploys, function, shop, with_and_without_store
from tests.support.manual import ROOT

pytestmark = pytest.mark.slow

DROPPING = "add a field", "declare an extra field of a model", "remove a field"
WITH_OWN_TEST = []


def row(change):
    WITH_OWN_TEST.append(change)
    return lambda story: with_and_without_store(story_test()(story))


def test_each_row_of_the_page_has_a_test():
    rows = re.findall(
        r"^\| \[?([^]|]+?)(?:\]\S+)? \|", (ROOT / "docs/deploys.md").read_text(), re.M
    )
    assert {*rows} - {"to"} == {*STEPS, *WITH_OWN_TEST}


async def shipped(world, store, *versions):
    deploys = Deploys(world, store)
    await deploys.start(versions[0], 2)
    async with deploys.under_calls():
        for old, new in pairwise(versions):
            await deploys.ship(old, new)
    return deploys


@pytest.mark.parametrize("change", STEPS)
@with_and_without_store
@story_test()
async def test_the_steps_lose_nothing_and_fail_no_call(world, store, change):
    deploys = await shipped(world, store, *STEPS[change])
    assert not deploys.faults
    assert deploys.codes() == ({"field-dropped"} if change in DROPPING else set())


@pytest.mark.parametrize("change", [each for each in STEPS if len(STEPS[each]) > 2])
@story_test(exactly=1)
async def test_without_the_first_step_the_change_loses_data_or_fails_calls(world, change):
    first, _, *later = STEPS[change]
    if change.startswith("rename"):
        with pytest.RaisesGroup(gossip.StateError):
            await shipped(world, "", first, later[0])
    else:
        assert (await shipped(world, "", first, later[0])).faults


@story_test(exactly=1)
async def test_without_serial_the_deploy_that_removes_a_lock_loses_changes(world):
    unlocked = shop(put=SLOW_PUT, writes="carts, serial=False")
    assert (await shipped(world, "", LOCKED, unlocked)).faults


@with_and_without_store
@story_test()
async def test_the_deploy_of_an_unchanged_program_adds_no_problem(world, store):
    assert not (await shipped(world, store, shop(), shop())).problems()


@with_and_without_store
@story_test()
async def test_a_rollback_drops_an_extra_field_that_was_declared_under_its_name(world, store):
    declared = with_extra(fields=f"{ALLOW}; extra: list[int] = []")
    deploys = await shipped(world, store, with_extra(), declared)
    assert deploys.faults
    assert deploys.codes() == {"field-dropped"}


@with_and_without_store
@story_test()
async def test_the_first_worker_with_an_added_function_has_all_entries(world, store):
    old, new = STEPS["add a function to an `Entries`"]
    deploys = await shipped(world, store, old)
    assert len((await deploys.start(new)).carts.local) == len(USERS)
    world.kill(deploys.workers.pop().host)
    await asyncio.sleep(5)
    assert len(await deploys.check()) == (0 if store else len(USERS))


@story_test()
async def test_an_unreadable_row_does_not_expire_and_returns_in_a_rollback(world):
    expiring = function("touch", "carts, expire_after=60") + function(
        "size", None, "return len(carts)"
    )
    deploys = await shipped(world, URL, shop(below=expiring))
    worker = await deploys.roll(shop(fields=f"{ITEMS}; owner: str", below=expiring))
    await asyncio.sleep(200)
    assert all(
        "cannot read" in str(it) for it in (await on(worker, worker.size.at_all(0))).values()
    )
    assert sum("UnavailableError" in each for each in await deploys.check()) == len(USERS)
    assert deploys.codes() == {"handover"}
    deploys.faults.clear()
    await deploys.roll(shop())
    assert not await deploys.check()


@row("rename a job")
async def test_both_names_of_a_renamed_job_run(world, store):
    job = "@app.every(1)\nasync def {0}(): events.append(('{0}', int(time.time())))"
    deploys = await shipped(world, store, *(shop(below=job.format(it)) for it in ("old", "new")))
    assert any(("new", at) in deploys.events for name, at in deploys.events if name == "old")
    assert not deploys.faults


@row("rename a cache")
async def test_a_drop_reaches_only_the_cache_of_its_name(world, store):
    cache = "@app.cache(ttl=999)\nasync def {0}(key: int) -> int: return len(events)\ncache = {0}"
    old, new = (shop(below=cache.format(name)) for name in ("price", "cost"))
    deploys = await shipped(world, store, old, new)
    workers = deploys.workers[0], await deploys.start(old)
    assert [await on(each, each.cache.get(1)) for each in workers] == [0, 0]
    deploys.events.append("a new price")
    await on(workers[0], workers[0].cache.drop(1))
    assert [await on(each, each.cache.get(1)) for each in workers] == [1, 0]
    assert not deploys.faults


@row("shorten the window of a rate limit")
async def test_earlier_counts_keep_their_deadline(world, store):
    old, new = (shop(below=f"limit = app.limit('orders', 1, per={per})") for per in (3600, 1))
    deploys = Deploys(world, store)
    worker = await deploys.start(old, 2)
    assert await on(worker, worker.limit.take("ada"))
    async with deploys.under_calls():
        await deploys.ship(old, new)
    worker = deploys.workers[-1]
    assert (await on(worker, worker.limit.take("ada"))).retry_after > 3000
    assert not deploys.faults


@row("set or change the label")
async def test_a_new_label_starts_empty_and_a_rollback_finds_only_stored_entries(world, store):
    deploys = await shipped(world, store, shop())
    await deploys.roll(shop(below="label = 'shop'"))
    assert len(await deploys.check()) == len(USERS)
    deploys.faults.clear()
    await deploys.roll(shop())
    assert len(await deploys.check()) == (0 if store else len(USERS))


@row("deploy blue/green")
async def test_blue_and_green_share_their_entries_but_a_preview_has_its_own(world, store):
    _, blue, green = STEPS["add a field"]
    deploys = await shipped(world, store, blue)
    preview = await deploys.start(shop(below="label = 'preview'"))
    deploys.workers.remove(preview)
    await on(preview, preview.write(0, -1))
    async with deploys.under_calls():
        for source in green, blue:
            former = [*deploys.workers]
            await deploys.start(source, 2)
            await asyncio.gather(*map(deploys.stop, former))
    assert not deploys.faults
    assert await on(preview, preview.read(0)) == [-1]
