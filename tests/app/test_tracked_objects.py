"""A full garbage collection holds the event loop for each object that it visits."""

import asyncio
import gc

import pytest

import gossip
from gossip._app.execution import django_connections
from gossip._io.tasks import cancel_and_wait

pytestmark = pytest.mark.sockets

COUNT = 800  # asyncio may keep a hundred cancelled timers, which must not show in the mean


async def objects_for_each_key(app, add, **settings):
    async def count_after(keys):
        for number in keys:  # one by one, or a thread might still hold a whole batch
            await add(f"key {number}")
        for _ in range(5):  # the callbacks of ended tasks
            await asyncio.sleep(0)
        gc.collect()
        # How many nodes a context has depends on the addresses of its variables.
        return sum(not type(each).__name__.startswith("hamt_") for each in gc.get_objects())

    async with gossip.Node(bind="127.0.0.1:0", seeds=[], **settings) as node, app.run(node):
        before = await count_after(range(COUNT))
        return round((await count_after(range(COUNT, 2 * COUNT)) - before) / COUNT)


def counter():
    app, counts = gossip.App("test"), gossip.Entries[str, int]()

    @app.function(handover=counts)
    async def add(key: str) -> None:
        counts[key] = 1

    return app, counts, add.at_owner


async def test_a_task_has_at_most_eight_objects_more_than_one_of_asyncio(monkeypatch):
    monkeypatch.setattr(django_connections, "is_needed", lambda: False)  # other tests load Django
    (app, counts, add), started, bare = counter(), asyncio.Queue(), []

    @app.task(keys=counts)
    async def poll(key):
        started.put_nowait(None)
        await asyncio.Future()

    async def add_task(key):
        await add(key)
        await started.get()

    async def add_bare_task(key):
        bare.append(asyncio.create_task(poll(key)))
        await started.get()

    ours = await objects_for_each_key(app, add_task)
    assert ours - await objects_for_each_key(gossip.App("bare"), add_bare_task) <= 8
    await cancel_and_wait(*bare)


async def test_a_presence_entry_has_at_most_six_objects():
    app, blocks = gossip.App("test"), []
    online = app.presence("online")

    async def track(key):
        blocks.append(online.track("room", key))
        blocks[-1].__enter__()

    assert await objects_for_each_key(app, track) <= 6


async def test_a_stored_number_has_no_object(tmp_path):
    app, _, add = counter()
    assert await objects_for_each_key(app, add, store=str(tmp_path)) == 0
