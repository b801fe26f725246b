"""The entries of tasks that have not ended shortly before `drain_timeout`."""

import asyncio
from functools import partial

import pytest

import gossip
from gossip._app.entries.readers import Readers
from tests.app.pool import Pool, on, story_test

ROOMS = [f"room{number}" for number in range(30)]


def rooms(app, worker, *, clean_up=60.0, deletes=False, initial=(), size=0):
    """The clean-up of a task in w0 is slow, and changes the entry before and after its wait."""
    rooms = gossip.Entries[str, str](dict.fromkeys(initial, "initial"))
    worker.rooms = rooms.local
    worker.started = {}

    @app.function(handover=rooms, timeout=60, serial=False)
    async def use(room: str, seconds: float = 0) -> str:
        found = rooms.setdefault(room, "open")
        await asyncio.sleep(seconds)
        return found

    @app.task(keys=rooms)
    async def relay(room):
        worker.started[room] = rooms[room].strip()
        try:
            await asyncio.Event().wait()
        finally:
            if worker.name == "w0":
                rooms[room] = "closing".ljust(size)
                await asyncio.sleep(clean_up)
                rooms[room] = "closed"
                if deletes:
                    del rooms[room]

    worker.use = lambda *arguments: on(worker, use.at_owner(*arguments))


async def start(world, count=2, **options):
    """Returns the pool, its workers, and the rooms of the first worker."""
    pool = Pool(world, partial(rooms, **options))
    workers = await pool.add(count)
    await asyncio.gather(*map(workers[0].use, ROOMS))
    await asyncio.sleep(1)
    assert workers[0].rooms
    return pool, workers, [*workers[0].rooms]


@pytest.mark.parametrize("size", [0, pytest.param(1_200_000, marks=pytest.mark.slow)])
@story_test()
async def test_a_copy_takes_effect_when_the_worker_of_a_stuck_task_ends(world, caplog, size):
    pool, (old, new), held = await start(world, size=size)
    stop = asyncio.create_task(pool.stop(old))
    await asyncio.sleep(19.5)
    call = new.use(held[0])
    await asyncio.sleep(0.4)
    assert not call.done()
    assert new.started.keys().isdisjoint(held)
    await asyncio.sleep(0.6)
    assert call.result().strip() == "closing"
    assert {new.started[room] for room in held} == {"closing"}
    assert f"has copied {len(held)} entries" in caplog.text
    assert "no member took over" not in caplog.text
    await stop


@pytest.mark.parametrize("clean_up", [19.0001, 19.8])
@pytest.mark.parametrize(("deletes", "expected"), [(False, "closed"), (True, None)])
@story_test()
async def test_a_task_that_ends_after_the_copy_moves_its_last_change(
    world, caplog, clean_up, deletes, expected
):
    pool, (old, new), held = await start(world, clean_up=clean_up, deletes=deletes)
    await pool.stop(old)
    await asyncio.sleep(1)
    assert {(new.rooms.get(room), new.started.get(room)) for room in held} == {(expected, expected)}
    assert "entries" not in caplog.text


@story_test()
async def test_a_copy_replaces_the_initial_entry_of_a_new_worker(world):
    pool, [old], _ = await start(world, 1, initial=ROOMS)
    [new] = await pool.add()
    await pool.stop(old)
    assert new.rooms == dict.fromkeys(ROOMS, "closing")


@story_test()
async def test_an_entry_is_copied_only_when_its_calls_have_ended(world, caplog):
    pool, (old, new), held = await start(world)
    calls = asyncio.gather(new.use(held[0], 40), new.use(held[1], 20.5), return_exceptions=True)
    await asyncio.sleep(1)
    await pool.stop(old)
    await calls
    assert {*ROOMS} - new.rooms.keys() == {held[0]}
    assert "no member took over 1 entries" in caplog.text


@story_test()
async def test_copies_reach_all_owners_while_some_are_blocked(world, monkeypatch):
    monkeypatch.setattr("gossip._app.limits.BATCH_ENTRIES", 1)
    pool, (old, *others), _ = await start(world, 4)
    stop = asyncio.create_task(pool.stop(old))
    await asyncio.sleep(18)
    for each in others[1:]:
        world.block_loop(each.host, 5)
    await stop
    await asyncio.sleep(6)
    assert sorted(room for each in others for room in each.rooms) == sorted(ROOMS)


@story_test()
async def test_a_refused_copy_is_sent_again(world, monkeypatch):
    pool, (old, new), _ = await start(world)
    accepts_at = world.now + 19.5
    monkeypatch.setattr(Readers, "may_receive", lambda _: world.now > accepts_at)
    await pool.stop(old)
    assert new.rooms.keys() == {*ROOMS}
