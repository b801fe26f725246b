"""The tasks of a `handover` dict whose entries are in PostgreSQL."""

import asyncio
from collections import Counter
from contextlib import asynccontextmanager

import gossip
from tests.support.waiting import SECONDS_MAX, until

ROOMS = range(200)


@asynccontextmanager
async def worker(name, url, seeds, running, found):
    """A task adds 1 to its entry in its clean-up. Every second one saves that by a call."""
    app = gossip.App("game")
    rooms = gossip.Entries[int, int]()

    @app.function(handover=rooms, timeout=SECONDS_MAX)
    async def save(room: int) -> int:
        return rooms.setdefault(room, 0)

    @app.task(keys=rooms)
    async def play(room):
        running[name] += 1
        found[room].append(rooms[room])
        try:
            await asyncio.Event().wait()
        finally:
            running[name] -= 1
            rooms[room] += 1
            if room % 2:
                await save.at_owner(room)

    node = gossip.Node(name, bind="127.0.0.1:0", seeds=seeds, store=url)
    async with node, app.run(node):
        yield node, save


async def test_each_task_finds_the_changes_of_all_earlier_ones(postgres, database, caplog):
    url, running, found = postgres.url_of(database), Counter(), {room: [] for room in ROOMS}

    async with worker("a", url, [], running, found) as (node, save):
        await asyncio.gather(*map(save.at_owner, ROOMS))
        await until(lambda: running["a"] == len(ROOMS))
        async with worker("b", url, [str(node.address)], running, found):
            await until(lambda: running["b"] and running.total() == len(ROOMS))
        await until(lambda: running["a"] == len(ROOMS))
    async with worker("c", url, [], running, found):
        await until(lambda: running["c"] == len(ROOMS))

    assert {tuple(counts) for counts in found.values()} == {(0, 1), (0, 1, 2, 3)}
    assert "task" not in caplog.text
