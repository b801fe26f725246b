"""The entries of calls and tasks that have not ended shortly before `drain_timeout`."""

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial

import pytest

import gossip
from gossip._app.entries.mover import Mover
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


@pytest.mark.parametrize("deleter", ["task", "thread"])
@story_test()
async def test_a_later_call_that_outlasts_the_stop_brings_back_no_deleted_entry(world, deleter):
    def declare(app, worker):
        worker.settings = {"drain_timeout": 20}
        rooms = gossip.Entries[str, str]()
        function = app.function(handover=rooms, timeout=60, serial=False)

        @function
        async def create(room: str) -> None:
            rooms[room] = "open"

        @function
        async def close(room: str) -> None:
            await asyncio.get_running_loop().run_in_executor(None, rooms.pop, room)
            await asyncio.sleep(1)

        @function
        def wait(room: str) -> None:
            time.sleep(40)

        async def relay(room):
            await asyncio.sleep(2)
            del rooms[room]
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(60)

        if deleter == "task" and worker.name == "w0":
            app.task(keys=rooms, cancel_again=False)(relay)
        vars(worker).update(locals(), rooms=rooms.local)

    pool = Pool(world, declare)
    [old] = await pool.add()
    [client] = await pool.add(serve=False)
    await on(client, client.create.at_owner("room"))
    closing = on(client, client.close.at_owner("room")) if deleter == "thread" else asyncio.sleep(0)
    await asyncio.sleep(0.5)
    call = on(client, client.wait.at_owner("room"))
    await closing
    await asyncio.sleep(2)
    assert old.rooms == {}
    [new] = await pool.add()
    await pool.stop(old)
    with pytest.raises(gossip.RequestError):
        await call
    assert new.rooms == {}


@pytest.mark.parametrize("name", ["listen", "listen_in_a_thread"])
@story_test()
async def test_a_stop_brings_back_no_entry_that_a_call_without_a_key_has_deleted(world, name):
    def declare(app, worker):
        worker.settings = {"drain_timeout": 20}
        rooms = gossip.Entries[str, int]()
        function = app.function(handover=rooms, timeout=60, serial=False)

        def enter(room):
            rooms.setdefault(room, 0)
            rooms[room] = rooms.pop(room) + 1

        @function
        async def listen(room: str) -> None:
            enter(room)
            await asyncio.sleep(40)

        @function
        def listen_in_a_thread(room: str) -> None:
            enter(room)
            time.sleep(40)

        @function
        async def purge() -> None:
            rooms.clear()

        vars(worker).update(locals(), rooms=rooms.local)

    pool = Pool(world, declare)
    [old] = await pool.add()
    [client] = await pool.add(serve=False)
    call = on(client, getattr(client, name).at_owner("room"))
    await world.until(lambda: old.rooms)
    assert await on(client, client.purge.at_all()) == {"w0": None}
    [new] = await pool.add()
    await pool.stop(old)
    with pytest.raises(gossip.RequestError):
        await call
    assert new.rooms == {}


@story_test()
async def test_a_copy_replaces_the_initial_entry_of_a_new_worker(world):
    pool, [old], _ = await start(world, 1, initial=ROOMS)
    [new] = await pool.add()
    await pool.stop(old)
    assert new.rooms == dict.fromkeys(ROOMS, "closing")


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


class Denied(Exception):
    pass


def chats(app, worker, *, has_tasks=False, clean_up=60, store="", item=str, drain_timeout=20):
    """With `has_tasks`, each key stays held until the worker closes."""
    worker.settings = {"drain_timeout": drain_timeout, "store": store}
    chats = gossip.Entries[str, list[item]]()
    function = app.function(handover=chats, timeout=60, serial=False, raises=Denied)

    @function
    async def say(chat: str, seconds: float) -> None:
        chats.setdefault(chat, []).append("typing")
        try:
            await asyncio.sleep(seconds)
        finally:
            chats[chat].remove("typing")
        chats[chat].append("said")

    @function
    async def insist(chat: str, seconds: float) -> None:
        work = asyncio.ensure_future(asyncio.sleep(seconds))
        with suppress(asyncio.CancelledError):
            await asyncio.shield(work)
        await work
        chats[chat].append("said")

    @function
    def in_a_thread(chat: str, seconds: float) -> None:
        time.sleep(seconds)
        chats[chat].append("said")

    @function
    def deny(chat: str, seconds: float) -> None:
        in_a_thread.__wrapped__(chat, seconds)
        raise Denied

    @function
    def rebuild(chat: str, seconds: float) -> None:
        lines = chats.pop(chat)
        time.sleep(seconds)
        chats[chat] = [*lines, "said"]

    @function
    async def rebuild_in_executor(chat: str, seconds: float) -> None:
        loop = asyncio.get_running_loop()
        await loop.run_in_executor(None, rebuild.__wrapped__, chat, seconds)

    @function
    def rebuild_in_own_thread(chat: str, seconds: float) -> None:
        with ThreadPoolExecutor(1) as threads:
            threads.submit(rebuild.__wrapped__, chat, seconds).result()

    @function
    async def summarize(chat: str, seconds: float) -> None:
        lines = chats.pop(chat)
        await asyncio.sleep(seconds)
        chats[chat] = [*lines, "said"]

    @function
    async def ping(chat: str) -> None:
        pass

    @function
    def nest(chat: str, seconds: float) -> None:
        time.sleep(seconds)
        ping.blocking.at_owner(chat)
        chats[chat].append("said")

    @function
    def rebuild_and_nest(chat: str, seconds: float) -> None:
        lines = chats.pop(chat)
        time.sleep(seconds)
        ping.blocking.at_owner(chat)
        chats[chat] = [*lines, "said"]

    @function
    async def tell_all(seconds: float) -> None:
        await asyncio.sleep(seconds)
        for lines in chats.values():
            lines.append("said")

    @function
    def delete(chat: str, seconds: float) -> None:
        time.sleep(seconds)
        del chats[chat]

    async def watch(chat):
        if worker.name == "w0":
            with suppress(asyncio.CancelledError):
                await asyncio.Event().wait()
            await asyncio.sleep(clean_up)

    if has_tasks:
        app.task(keys=chats, cancel_again=False)(watch)
    vars(worker).update(locals(), chats=chats.local)


async def stop_beside(
    world, name, seconds, *, declare_new=None, before_the_end=None, call=None, **options
):
    """The calls end `seconds` after the stop has begun. Returns their outcomes, and their entries
    in the new worker."""
    pool = Pool(world, partial(chats, **options))
    [old] = await pool.add()
    await asyncio.gather(*(on(old, old.say.at_owner(room, 0)) for room in ROOMS))
    [client] = await pool.add(serve=False)
    call = call or (lambda function, seconds: [function.at_owner(each, seconds) for each in ROOMS])
    calls = [on(client, each) for each in call(getattr(client, name), seconds + 5)]
    stops_at = world.now + 5
    await asyncio.sleep(0.1)
    [new] = await pool.add(1, declare_new)
    await asyncio.sleep(stops_at - world.now)
    stop = asyncio.create_task(pool.stop(old))
    if before_the_end:
        await asyncio.sleep(19.2)
        before_the_end()
    await stop
    outcomes = await asyncio.gather(*calls, return_exceptions=True)
    await asyncio.sleep(1)
    return pool, {*map(type, outcomes)}, [new.chats.get(room) for room in ROOMS]


@story_test()
async def test_a_long_async_call_is_cancelled_and_its_entry_moves_after_its_clean_up(world, caplog):
    _, outcomes, entries = await stop_beside(world, "say", 30)
    assert (outcomes, entries) == ({gossip.RequestError}, [["said"]] * len(ROOMS))
    assert "did not drain" not in caplog.text


@pytest.mark.parametrize(("store", "seconds"), [("", 18.8), ("postgresql://db/site", 19.6)])
@story_test()
async def test_a_call_that_has_time_or_a_store_is_not_cancelled(world, store, seconds):
    _, outcomes, _ = await stop_beside(world, "say", seconds, store=store)
    assert outcomes == {type(None)}


@pytest.mark.parametrize("name", ["insist", "in_a_thread", "rebuild", "summarize"])
@story_test()
async def test_the_entry_of_a_call_that_outlasts_the_stop_is_copied(world, name):
    _, outcomes, entries = await stop_beside(world, name, 30)
    assert (outcomes, entries) == ({gossip.RequestError}, [["said"]] * len(ROOMS))


@pytest.mark.parametrize("name", ["rebuild_in_executor", "rebuild_in_own_thread"])
@story_test()
async def test_an_entry_that_a_thread_without_context_has_taken_out_outlasts_the_stop(world, name):
    def call(function, seconds):
        return [function.at_owner(room, seconds) for room in ROOMS[:4]]

    _, outcomes, entries = await stop_beside(world, name, 30, call=call)
    assert (outcomes, entries) == ({gossip.RequestError}, [["said"]] * len(ROOMS))


@story_test()
async def test_a_cancelled_call_puts_its_entry_back_after_the_task_of_that_entry_has_ended(world):
    _, outcomes, entries = await stop_beside(world, "summarize", 30, has_tasks=True, clean_up=0)
    assert (outcomes, entries) == ({gossip.RequestError}, [["said"]] * len(ROOMS))


@pytest.mark.parametrize("has_tasks", [False, True], ids=["alone", "beside a task"])
@pytest.mark.parametrize(
    "name", ["insist", "in_a_thread", "deny", "rebuild", "rebuild_and_nest", "delete"]
)
@story_test()
async def test_the_next_owner_has_what_a_call_confirms_after_the_copy(world, name, has_tasks):
    _, outcomes, entries = await stop_beside(world, name, 19.5, has_tasks=has_tasks)
    assert outcomes == {Denied if name == "deny" else type(None)}
    assert entries == [None if name == "delete" else ["said", "said"]] * len(ROOMS)


@pytest.mark.parametrize("has_tasks", [False, True], ids=["alone", "beside a task"])
@story_test()
async def test_a_late_call_is_not_confirmed_unless_its_change_arrives(
    world, monkeypatch, has_tasks
):
    def refuse():
        monkeypatch.setattr(Readers, "may_receive", lambda _: False)

    _, outcomes, entries = await stop_beside(
        world, "in_a_thread", 19.5, has_tasks=has_tasks, before_the_end=refuse
    )
    assert (outcomes, entries) == ({gossip.RequestError}, [["said"]] * len(ROOMS))


@pytest.mark.parametrize(("seconds", "count"), [(30, 1), (19.5, 2)])
@story_test()
async def test_a_version_that_cannot_read_a_copy_keeps_it_for_the_next(world, seconds, count):
    unable = partial(chats, item=int)
    pool, _, entries = await stop_beside(world, "in_a_thread", seconds, declare_new=unable)
    assert not any(entries)
    *_, unable_worker = pool.workers.values()
    [last] = await pool.add()
    await pool.stop(unable_worker)
    assert [last.chats.get(room) for room in ROOMS] == [["said"] * count] * len(ROOMS)


@story_test()
async def test_a_nested_call_does_not_wait_for_a_copy_that_an_owner_with_a_store_refuses(world):
    with_store = partial(chats, store="postgresql://db/site")
    _, outcomes, entries = await stop_beside(world, "nest", 19.3, declare_new=with_store)
    assert (outcomes, entries) == ({type(None)}, [["said", "said"]] * len(ROOMS))


@story_test()
async def test_the_next_owner_has_what_a_call_without_a_key_confirms_after_the_copy(world):
    def call(function, seconds):
        return [function.at("w0", seconds)]

    _, outcomes, entries = await stop_beside(world, "tell_all", 19.5, call=call, has_tasks=True)
    assert (outcomes, entries) == ({type(None)}, [["said", "said"]] * len(ROOMS))


@story_test()
async def test_cancelled_calls_do_not_delay_the_copies_of_a_short_stop(world, monkeypatch):
    monkeypatch.setattr("gossip._app.limits.REFUSED_SECONDS", 0.1)  # no time for a second attempt

    def call(function, seconds):
        return [function.at_owner(room, seconds) for room in ROOMS[:4]]

    _, _, entries = await stop_beside(world, "say", 30, call=call, has_tasks=True, drain_timeout=1)
    assert entries == [["said"]] * len(ROOMS)


@story_test()
async def test_late_calls_do_not_wait_for_each_other_on_a_slow_link(world):
    def slow_down():
        world.network(delay=(0.02, 0.021))

    _, outcomes, _ = await stop_beside(world, "in_a_thread", 19.5, before_the_end=slow_down)
    assert outcomes == {type(None)}


@story_test()
async def test_the_entries_of_cancelled_calls_move_in_batches(world, monkeypatch):
    """One batch for each would take seconds for a thousand calls."""
    sizes = []
    send = Mover._send

    def record(self, group, peer, keys):
        sizes.append(len(keys))
        send(self, group, peer, keys)

    monkeypatch.setattr(Mover, "_send", record)
    await stop_beside(world, "say", 30)
    assert sizes == [len(ROOMS)]


@story_test()
async def test_a_copy_replaces_the_initial_entry_of_a_worker_that_starts_after_it(world):
    pool, [old], _ = await start(world, 1, initial=ROOMS)
    [first] = await pool.add()
    stop = asyncio.create_task(pool.stop(old))
    await asyncio.sleep(19.2)
    [second] = await pool.add()
    await stop
    await asyncio.sleep(1)
    assert second.rooms
    assert first.rooms | second.rooms == dict.fromkeys(ROOMS, "closing")
