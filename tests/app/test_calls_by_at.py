"""A call by `at` confirms no change that a move has dropped; a log line fails no call."""

import asyncio
import logging

import pytest

import gossip
from tests.app.pool import Pool, on, story_test

SHELVES = [f"shelf{number}" for number in range(20)]


def shelves(app, worker):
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

    @app.function(timeout=60)
    async def count_slowly() -> int:
        count = len(books)
        await asyncio.sleep(10)
        return count

    vars(worker).update(locals())


async def filled(world):
    pool = Pool(world, shelves)
    [worker] = await pool.add()
    for shelf in SHELVES:
        await on(worker, worker.add.at_owner(shelf, "atlas"))
    return pool, worker


@story_test()
async def test_a_call_that_changes_entries_fails_if_some_move_meanwhile(world):
    pool, worker = await filled(world)
    call = on(worker, worker.clear_each.at(worker.name))
    await pool.add()
    with pytest.raises(gossip.RequestError, match="Call it again"):
        await call
    await on(worker, worker.clear_each.at(worker.name))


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
