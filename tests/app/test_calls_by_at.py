"""A call by `at` confirms no change that a move has dropped; a log line fails no call."""

import asyncio
import logging
from functools import partial

import pytest

import gossip
from tests.app.pool import Pool, on, story_test

SHELVES = [f"shelf{number}" for number in range(20)]


def shelves(app, worker, store=""):
    worker.settings = {"store": store}
    books = gossip.Entries[str, list[str]]()
    function = app.function(handover=books, serial=False, timeout=60)

    @function
    async def add(shelf: str, book: str) -> None:
        books.setdefault(shelf, []).append(book)
        logging.getLogger("library").warning("%r", books)

    @function
    async def clear_each() -> None:
        for shelf in [*books.values()]:
            await asyncio.sleep(0.5)
            shelf.clear()

    @function
    async def collect(count: int) -> list[str]:
        taken = [books.pop(shelf) and shelf for shelf in [*books][:count]]
        await asyncio.sleep(10)
        return taken

    @app.function(timeout=60)
    async def count_slowly() -> int:
        count = len(books)
        await asyncio.sleep(10)
        return count

    vars(worker).update(locals())


async def filled(world, store=""):
    pool = Pool(world, partial(shelves, store=store))
    [worker] = await pool.add()
    for shelf in SHELVES:
        await on(worker, worker.add.at_owner(shelf, "atlas"))
    return pool, worker


@pytest.mark.parametrize("store", ["", "postgresql://db/site"], ids=["memory", "store"])
@story_test()
async def test_a_call_that_changes_entries_fails_if_some_move_meanwhile(world, store):
    pool, worker = await filled(world, store)
    call = on(worker, worker.clear_each.at(worker.name))
    await pool.add()
    with pytest.raises(gossip.RequestError, match="has moved meanwhile"):
        await call
    await on(worker, worker.clear_each.at(worker.name))


@pytest.mark.parametrize("store", ["", "postgresql://db/site"], ids=["memory", "store"])
@story_test(seeds=3)  # the third has pauses
async def test_a_call_that_takes_entries_out_returns_them_although_others_move(world, store):
    pool, worker = await filled(world, store)
    call = on(worker, worker.collect.at(worker.name, 5))
    await pool.add()
    parts = [await call, *(await on(worker, worker.collect.at_all(100))).values()]
    assert sorted(shelf for part in parts for shelf in part) == sorted(SHELVES)


@pytest.mark.parametrize("store", ["", "postgresql://db/site"], ids=["memory", "store"])
@story_test()
async def test_entries_that_arrive_do_not_fail_it(world, store):
    pool, worker = await filled(world, store)
    [other] = await pool.add()
    await asyncio.sleep(2)
    own = [*worker.books.local]
    call = on(worker, worker.collect.at(worker.name, 100))
    await asyncio.sleep(1)
    await pool.stop(other)
    assert await call == own


@story_test()
async def test_a_call_that_only_reads_them_does_not_fail(world):
    pool, worker = await filled(world)
    call = on(worker, worker.count_slowly.at(worker.name))
    await pool.add()
    assert await call == len(SHELVES)


@story_test()
async def test_a_call_by_key_may_log_the_mapping(world, caplog):
    await filled(world)
    assert "Entries({'shelf0': ['atlas']})" in caplog.text
