"""Deploys that can lose or misplace data say so, and harmless deploys report nothing."""

import asyncio

import pytest

import gossip.sim
from gossip._admin.workers import Worker, app_problems
from gossip._runtime.remote.report_request import decode_response, encode_request
from tests.app.counters import URL
from tests.app.pool import on
from tests.app.versions import ITEMS, Deploys, function, shop, with_and_without_store
from tests.support.site_workers import summaries_of

once = gossip.sim.test(seeds=1)


async def filled(world, store, source, count=1):
    deploys = Deploys(world, store)
    await deploys.start(source, count)
    await deploys.fill()
    return deploys


async def assert_only_noted(deploys, code, words):
    """By `gossip app`, and by the doctor of an agent."""

    async def ask(node):
        response = node._serf._report(encode_request(None))
        return Worker(node.member(node.name), decode_response(response))

    workers = [await on(each, ask(each.node)) for each in deploys.workers]
    [finding] = (await summaries_of(workers))[0]["findings"]
    assert (finding["level"], finding["code"]) == ("NOTE", code)
    assert words in finding["text"]
    assert {each.code for each in await app_problems(workers)} == {code}


WITH_CREDIT = shop(fields=f"{ITEMS}; credit: int = 0; note: str = ''")


@with_and_without_store
@once
async def test_dropped_fields_are_noted_once(world, store):
    deploys = await filled(world, store, WITH_CREDIT)
    await deploys.roll(shop())
    await deploys.fill()
    await assert_only_noted(deploys, "field-dropped", "drops Cart.credit, Cart.note from")
    assert [each.times for each in deploys.problems()] == [1]


@once
async def test_to_read_or_delete_a_row_with_a_removed_field_is_no_problem(world):
    deploys = await filled(world, URL, WITH_CREDIT)
    worker = await deploys.roll(shop(below=function("forget", body="del carts[user]")))
    assert not await deploys.check()
    await on(worker, worker.forget.at_owner(0))
    await on(worker, worker.write(0, 1))
    assert not deploys.problems()


@once
async def test_entries_pass_over_a_function_that_has_lost_its_dict(world, caplog):
    deploys = await filled(world, "", shop(above=function("peek")))
    await deploys.roll(shop(above=function("peek", None)))
    assert not await deploys.check()
    assert "may belong" not in caplog.text


@pytest.mark.parametrize(("name", "is_split"), [("about", True), ("about_wishes", False)])
@with_and_without_store
@once
async def test_a_split_dict_causes_a_warning_but_no_problem(world, store, name, is_split, caplog):
    deploys = await filled(world, store, shop(above=function("about")))
    await deploys.roll(shop(above=function(name, "wishes")))
    assert bool(await deploys.check()) == is_split
    assert ("may belong in the Entries of add" in caplog.text) == is_split
    assert not deploys.problems()


@pytest.mark.parametrize("store_fails", [False, True])
@once
async def test_a_rename_in_two_deploys_finds_the_rows_after_a_withdrawn_canary(world, store_fails):
    deploys = await filled(world, URL, shop())
    renamed = {"add": "put", "show": "view"}
    if store_fails:
        world.block_store(deploys.workers[0].host)
    await deploys.stop(await deploys.start(shop(**renamed, writes="carts, removed=['add()']")))
    await asyncio.sleep(10)
    world.heal()
    await asyncio.sleep(10)
    await deploys.roll(shop(**renamed, below=function("add")))
    await deploys.roll(shop(**renamed))
    assert not await deploys.check()


@pytest.mark.parametrize("has_dict", [False, True])
@once
async def test_another_kind_of_worker_does_not_keep_a_withdrawn_canary_the_latest(world, has_dict):
    deploys = await filled(world, URL, shop())
    base = shop() if has_dict else "import gossip\napp = gossip.App('shop')\n"
    deploys.workers.remove(await deploys.start(base + function("render", None)))
    renamed = {"add": "put", "show": "view"}
    await deploys.stop(await deploys.start(shop(**renamed, writes="carts, removed=['add()']")))
    await asyncio.sleep(10)
    await deploys.roll(shop(**renamed, below=function("add") + function("show")))
    assert not await deploys.check()


@once
async def test_a_canary_that_has_split_a_dict_finds_its_rows_when_it_returns(world):
    deploys = await filled(world, URL, shop(below=function("wish")))
    wish = function("wish", "wishes", "wishes[user] = Cart()")
    split = shop(below=wish + function("has_wished", "wishes", "return user in wishes"))
    canary = await deploys.start(split)
    await on(canary, canary.wish.at_owner(99))
    await deploys.stop(canary)
    await asyncio.sleep(5)
    worker = await deploys.roll(split)
    assert await on(worker, worker.has_wished.at_owner(99))
    assert not await deploys.check()
