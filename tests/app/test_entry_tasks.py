"""`App.task` with the `handover` dict of a function as its keys."""

import asyncio
from functools import partial
from typing import Any

import pytest

import gossip
import gossip.sim
from gossip._app.entries.stored.release import Release
from gossip._app.values.codec import pack
from gossip._store.location import full_space
from gossip._store.model import model_at
from gossip._store.rows import Swap
from tests.app.counters import SPACE, URL, restart, stored
from tests.app.fleet import Fleet, stats
from tests.app.pool import Pool, on

story = gossip.sim.test(seeds=1)
with_and_without_store = pytest.mark.parametrize("store", [None, URL])


def rooms(app, worker, *, store, log, initial=(), last_call=False, saves=False, **options):
    """The task of a room adds 1 to it every second."""
    worker.settings = {"store": store} if store else {}
    rooms = gossip.Entries[str | int, list[int]]({key: [0] for key in initial})
    worker.rooms = rooms.local

    @app.task(keys=rooms)
    async def poll(key):
        room = rooms[key]
        log.append(("start", key, room[0]))
        try:
            while True:
                await asyncio.sleep(1)
                room[0] += 1
                if saves:
                    await count.at_owner(key)
        finally:
            log.append(("end", key, await count.at_owner(key) if last_call else room[0]))

    @app.function(handover=rooms, **options)
    async def count(key: str | int, close: bool = False) -> int:
        return (rooms.pop(key) if close else rooms.setdefault(key, [0]))[0]

    worker.count = lambda *arguments: on(worker, count.at_owner(*arguments))
    worker.count_here = lambda *arguments: on(worker, count.at(worker.name, *arguments))


def pool_of_rooms(world, store, **options):
    log = []
    return Pool(world, partial(rooms, store=store, log=log, **options)), log


@with_and_without_store
@pytest.mark.parametrize("how", ["count", "count_here"])
@story
async def test_an_entry_has_a_task_while_it_exists(world, store, how):
    pool, log = pool_of_rooms(world, store)
    [worker] = await pool.add()
    call = getattr(worker, how)
    await call(7)
    await asyncio.sleep(2.5)
    assert await call(7, True) == 2
    await asyncio.sleep(0.1)
    await call(7)
    await asyncio.sleep(0.1)
    assert log == [("start", 7, 0), ("end", 7, 2), ("start", 7, 0)]


@with_and_without_store
@story
async def test_an_entry_that_its_task_has_deleted_gets_a_new_task_with_the_next_call(world, store):
    pool, log = pool_of_rooms(world, store)
    [worker] = await pool.add()
    await worker.count("r")
    await asyncio.sleep(2.5)
    del worker.rooms["r"]
    await worker.count("r")
    await asyncio.sleep(0.1)
    assert log == [("start", "r", 0), ("end", "r", 2), ("start", "r", 0)]


@with_and_without_store
@pytest.mark.parametrize("last_call", [False, True])
@story
async def test_an_entry_moves_with_what_its_task_has_changed(world, store, last_call):
    pool, log = pool_of_rooms(world, store, initial=["lobby"], last_call=last_call)
    for _ in range(3):
        old = [*pool.workers.values()]
        await pool.add()
        await pool.stop(*old)
        await asyncio.sleep(2.5)
    assert [step for step, _, _ in log] == ["start", "end"] * 2 + ["start"]
    counts = [count for _, _, count in log]
    assert 0 == counts[0] < counts[1] == counts[2] < counts[3] == counts[4]
    await pool.stop(*pool.workers.values())
    assert log[-1][:2] == ("end", "lobby")
    assert not store or stored() == [("lobby", [log[-1][2]])]


@story
async def test_stored_entries_get_their_tasks_if_the_message_to_the_new_owner_fails(
    world, monkeypatch
):
    async def fail_once(release, owner, keys):
        monkeypatch.undo()
        return False

    fleet = Fleet(world, "stored dict")
    fleet.clean_up = lambda key: 1
    await fleet.start(1)
    monkeypatch.setattr(Release, "_name_some", fail_once)
    await fleet.pool.add()
    await fleet.settled()
    assert Release._name_some is not fail_once
    assert not fleet.wrong


@story
async def test_a_crash_loses_the_changes_since_the_last_call_or_the_last_minute(world, caplog):
    pool, log = pool_of_rooms(world, URL)
    [worker] = await pool.add()
    await worker.count("r")
    await asyncio.sleep(5.5)
    await worker.count("r")
    await asyncio.sleep(3)
    await restart(pool)
    await asyncio.sleep(1)
    assert log[-1] == ("start", "r", 5)
    await asyncio.sleep(70)
    [(_, [saved])] = stored()
    assert saved > 55
    assert "no call for this key" not in caplog.text


def overwrite(key, count):
    row = model_at(URL).rows(SPACE)[key.encode()]
    value = pack([pack([key, [count]])])
    model_at(URL).apply(Swap(full_space("", SPACE), row.key, row.version, row.version + 1, value))


@story
async def test_after_a_conflict_the_task_is_restarted_with_the_stored_entry(world):
    pool, log = pool_of_rooms(world, URL)
    [worker] = await pool.add()
    await worker.count("r")
    await asyncio.sleep(2.5)
    overwrite("r", 100)
    with pytest.raises(gossip.RequestError, match="could not confirm"):
        await worker.count("r")
    await asyncio.sleep(0.5)
    assert log == [("start", "r", 0), ("end", "r", 2), ("start", "r", 100)]
    assert await worker.count("r") == 100


@story
async def test_a_scan_finds_the_conflict_of_a_task_without_a_call(world):
    pool, log = pool_of_rooms(world, URL)
    workers = await pool.add(2)
    await workers[0].count("r")
    await asyncio.sleep(0.5)
    overwrite("r", 100)
    pool.kill(next(each for each in workers if not each.rooms))
    await world.until(lambda: log[-1] == ("start", "r", 100), within=5)


@story
async def test_a_task_goes_on_while_the_store_is_down_and_its_changes_are_saved_later(world):
    pool, log = pool_of_rooms(world, URL)
    [worker] = await pool.add()
    await worker.count("r")
    await asyncio.sleep(1.5)
    world.block_store(worker.host, rejects=True)
    with pytest.raises(gossip.GossipError):
        await worker.count("r")
    await asyncio.sleep(5)
    world.heal()
    await asyncio.sleep(5)
    count = await worker.count("r")
    assert count > 10
    assert (stored(), log) == ([("r", [count])], [("start", "r", 0)])


@with_and_without_store
@story
async def test_the_calls_of_tasks_for_their_own_keys_wait_for_concurrency(world, store):
    inside, counts = set(), []

    def declare(app, worker):
        worker.settings = {"store": store} if store else {}
        entries = gossip.Entries[int, int](dict.fromkeys(range(6), 0))

        @app.function(handover=entries, concurrency=2, serial=False)
        async def save(key: int) -> None:
            inside.add(key)
            counts.append(len(inside))
            await asyncio.sleep(0.1)
            inside.remove(key)

        @app.task(keys=entries)
        async def poll(key):
            try:
                await save.at_owner(key)
                await asyncio.Event().wait()
            finally:
                await save.at_owner(key)

    pool = Pool(world, declare)
    [worker] = await pool.add()
    await asyncio.sleep(1)
    await pool.stop(worker)
    assert (len(counts), max(counts)) == (12, 2)


@with_and_without_store
@pytest.mark.parametrize("own_calls", [False, True])
@story
async def test_only_the_calls_of_others_keep_an_entry_from_expiring(world, store, own_calls):
    calls = {"last_call": own_calls, "saves": own_calls}
    pool, log = pool_of_rooms(world, store, expire_after=100, **calls)
    [worker] = await pool.add()
    await worker.count("idle")
    for _ in range(4):
        await worker.count("used")
        await asyncio.sleep(40)
    assert ([*worker.rooms], stats(worker)["running"]) == (["used"], 1)
    assert [each[:2] for each in log] == [("start", "idle"), ("start", "used"), ("end", "idle")]
    assert not store or [key for key, _ in stored()] == ["used"]


@story
async def test_an_expired_entry_is_deleted_within_an_eighth_of_its_lifetime(world):
    pool, log = pool_of_rooms(world, None, expire_after=80)
    [worker] = await pool.add()
    await worker.count("idle")
    await world.until(lambda: log and log[-1][0] == "end", within=120, step=0.5)
    await world.until(lambda: not worker.rooms, within=10.5, step=0.5)


@pytest.mark.parametrize("task_first", [False, True])
def test_the_dict_of_a_function_with_failover_is_refused(task_first):
    app, entries = gossip.App("site"), gossip.Entries[str, int]()

    async def code(key: str) -> None:
        pass

    task = app.task(keys=entries)
    function = app.function(handover=entries, failover=True)
    first, second = (task, function) if task_first else (function, task)
    first(code)
    with pytest.raises(gossip.ArgumentError, match="failover=True"):
        second(code)


def feeds(app, worker, *, period):
    """The task of a feed assigns its entry, and does not change it in place."""
    worker.settings = {"store": URL}
    cursors = gossip.Entries[Any, Any]()
    worker.cursors = cursors.local
    worker.starts = 0

    @app.task(keys=cursors)
    async def follow(feed):
        worker.starts += 1
        while True:
            cursors[feed] = await asyncio.sleep(period, cursors[feed] + 1)

    @app.function(handover=cursors)
    async def count(feed: str, keep: bool = True) -> None:
        cursor = cursors.pop(feed, 0)
        if keep:
            cursors[feed] = cursor

    worker.count = count


@pytest.mark.parametrize("how", ["at_owner", "at_all"])
@story
async def test_a_task_cannot_assign_its_entry_while_the_deletion_is_saved(world, how):
    [worker] = await Pool(world, partial(feeds, period=0.02)).add()
    model_at(URL).latency = 0.1
    for keep in True, True, False:
        await on(worker, getattr(worker.count, how)("news", keep))
        await asyncio.sleep(1)
    assert (worker.cursors, stored(), worker.starts, stats(worker, "follow")["running"]) == (
        {},
        [],
        1,
        0,
    )


@story
async def test_an_entry_and_its_task_return_if_the_store_refuses_the_deletion(world):
    [worker] = await Pool(world, partial(feeds, period=1)).add()
    await on(worker, worker.count.at_owner("news"))
    await asyncio.sleep(0.1)
    model_at(URL).fail("down")
    with pytest.raises(gossip.RequestError, match="could not confirm"):
        await on(worker, worker.count.at_owner("news", False))
    model_at(URL).heal()
    await world.until(lambda: worker.starts == 2 and worker.cursors)


@story
async def test_a_worker_that_waits_for_keys_saves_only_the_entries_of_its_tasks(world):
    def declare(app, worker):
        feeds(app, worker, period=10)
        results = gossip.Entries[Any, Any]()
        worker.results = results.local

        @app.function(handover=results, timeout=100, serial=False)
        async def render(key: str) -> None:
            results[key] = await asyncio.sleep(70, 1)

        worker.render = render

    pool, keys = Pool(world, declare), "abcdefgh"
    [old] = await pool.add()
    for key in keys:
        await on(old, old.count.at_owner(key))
    renders = [on(old, old.render.at_owner(key)) for key in keys]
    await asyncio.sleep(1)
    [new] = await pool.add()
    await asyncio.sleep(5)
    new.results |= dict.fromkeys(keys, 0)  # as reads of a defaultdict do
    await asyncio.sleep(60)
    assert min(dict(stored())[key] for key in new.cursors) >= 5
    await asyncio.gather(*renders)
