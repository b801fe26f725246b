"""In rare orders, too, a refusal loses no entry, and a total by `at_all` is right or fails."""

import asyncio
import time
from collections import Counter
from contextlib import suppress
from functools import partial

import pytest

import gossip
import gossip.sim
from gossip._app.ownership.view import Servers
from gossip._store.model import model_at
from tests.app.counters import KEYS, URL, restart
from tests.app.pool import Pool, on

once = gossip.sim.test(seeds=1)
with_and_without_store = pytest.mark.parametrize("store", ["", URL], ids=["memory", "store"])


def site(app, worker, *, store="", initial=(), values=int, more=None, failover=False):
    """`more(function, views)` returns further functions."""
    worker.settings = {"store": store}
    views = gossip.Entries[str, values](initial)
    function = app.function(handover=views, serial=False, failover=failover)

    @function
    async def count(page: str, by: int = 1, seconds: float = 0) -> int:
        views[page] = views.get(page, 0) + by
        await asyncio.sleep(seconds)
        return views[page]

    @app.function()
    async def size(after: float = 0) -> int:
        if after:
            await asyncio.sleep(after)
        return len(views)

    worker.count, worker.size, worker.views = count, size, views.local
    for each in more(views) if more else ():
        setattr(worker, each.__name__, function(each))


async def filled(world, count=1, **options):
    pool = Pool(world, partial(site, **options))
    workers = await pool.add(count)
    await asyncio.gather(*(on(workers[0], workers[0].count.at_owner(key)) for key in KEYS))
    await asyncio.sleep(1)
    return pool, *workers


def total_of(outcomes):
    """None if a worker has returned an error."""
    has_error = any(isinstance(each, gossip.GossipError) for each in outcomes.values())
    return None if has_error else sum(outcomes.values())


def renames(views):
    async def rename(page: str, new: str) -> None:
        views[new] = views.pop(page)

    async def to_upper_case() -> None:
        for page in [*views]:
            views[page.upper()] = views.pop(page)

    return rename, to_upper_case


@pytest.mark.parametrize("how", ["at_owner", "at_all"])
@with_and_without_store
@once
async def test_a_refused_rename_loses_no_entry(world, store, how):
    pool, worker = await filled(world, store=store, more=renames)
    for page in KEYS[:3]:
        with suppress(gossip.RemoteError):
            by_key = how == "at_owner"
            call = worker.rename.at_owner(page, page.upper()) if by_key else None
            await on(worker, call or worker.to_upper_case.at_all())
    if store:
        worker, _ = await restart(pool)
    assert total_of(await on(worker, worker.size.at_all())) == len(KEYS)


@pytest.mark.parametrize("where", ["call", "executor", "task"])
@once
async def test_a_refused_move_to_other_entries_puts_the_entry_back(world, where):
    def declare(app, worker):
        active, archive = gossip.Entries[str, int](), gossip.Entries[str, int]()

        def move(key):
            with pytest.raises(gossip.StateError):
                archive[key] = active.pop(key)
            worker.has_tried = True

        @app.function(handover=active, serial=True)
        async def add(key: str) -> None:
            active[key] = 1
            if where == "call":
                move(key)
            elif where == "executor":
                await asyncio.get_running_loop().run_in_executor(None, move, key)

        @app.function(handover=archive)
        async def look(key: str) -> None:
            pass

        @app.task(keys=active)
        async def watch(key: str) -> None:
            if where == "task":
                move(key)

        worker.add, worker.active = add, active.local

    [worker] = await Pool(world, declare).add()
    with suppress(gossip.RemoteError):
        await on(worker, worker.add.at_owner("k"))
    await asyncio.sleep(1)
    assert (worker.has_tried, worker.active) == (True, {"k": 1})


@once
@pytest.mark.parametrize("has_second_task", [False, True])
async def test_a_refused_task_puts_its_entry_back_after_other_work_for_the_key_has_ended(
    world, has_second_task
):
    def declare(app, worker):
        rooms = gossip.Entries[str, int]({"k": 1})

        @app.function(handover=rooms)
        async def peek(key: str) -> int | None:
            return rooms.get(key)

        async def tick(key: str) -> None:
            await asyncio.sleep(2)

        if has_second_task:
            app.task(keys=rooms)(tick)

        @app.task(keys=rooms)
        async def rename(key: str) -> None:
            if worker.has_tried:
                return
            worker.has_tried = True
            value = rooms.pop(key)
            with suppress(asyncio.CancelledError):
                await asyncio.sleep(2)
            await asyncio.sleep(1)
            rooms["new"] = value

        worker.peek = peek
        worker.rooms = rooms.local
        worker.has_tried = False

    [worker] = await Pool(world, declare).add()
    await asyncio.sleep(1)
    assert await on(worker, worker.peek.at_owner("k")) is None
    await asyncio.sleep(5)
    assert worker.rooms == {"k": 1}


@once
async def test_a_refused_rename_keeps_its_entry_beside_another_call_for_the_key(world):
    def more(views):
        async def rename(page: str) -> None:
            count = views.pop(page)
            await asyncio.sleep(1)
            views["new"] = count

        async def peek(page: str) -> None:
            views.get(page)

        return rename, peek

    _, worker = await filled(world, more=more)
    call = on(worker, worker.rename.at_owner("k1"))
    await asyncio.sleep(0.5)
    await on(worker, worker.peek.at_owner("k1"))
    with pytest.raises(gossip.RemoteError):
        await call
    assert worker.views["k1"] == 1


@pytest.mark.parametrize("by_key", [True, False])
@once
async def test_a_call_whose_deletion_is_undone_fails_even_if_it_catches_the_refusal(world, by_key):
    def more(views):
        async def forget(page: str) -> None:
            del views[page]
            with suppress(gossip.StateError):
                views["new"] = 1

        return [forget]

    _, worker = await filled(world, more=more)
    call = worker.forget.at_owner("k1") if by_key else worker.forget.at(worker.name, "k1")
    with pytest.raises(gossip.RemoteError, match="'new'"):
        await on(worker, call)
    assert worker.views["k1"] == 1


def deletes_in_a_thread(views):
    """The thread lacks the call's context, so the guard cannot tell for which call it works."""

    def delete(page, misuses):
        del views[page]
        if misuses:
            with suppress(gossip.StateError):
                len(views)

    async def forget(page: str, seconds: float = 0, misuses: bool = False) -> None:
        await asyncio.get_running_loop().run_in_executor(None, delete, page, misuses)
        await asyncio.sleep(seconds)

    async def misuse(page: str, after: float = 0) -> None:
        await asyncio.sleep(after)
        len(views)

    return forget, misuse


@with_and_without_store
@once
async def test_a_call_fails_if_its_thread_catches_the_refusal_that_undoes_a_deletion(world, store):
    _, worker = await filled(world, store=store, more=deletes_in_a_thread)
    other_key = on(worker, worker.count.at_owner("k2", 1, 1))
    await asyncio.sleep(0.5)
    with pytest.raises(gossip.RemoteError, match="cannot use all entries"):
        await on(worker, worker.forget.at_owner("k1", 0, True))
    assert worker.views["k1"] == 1
    assert await other_key == 2


@once
async def test_a_call_fails_if_the_refusal_of_an_earlier_call_undoes_its_threads_deletion(world):
    _, worker = await filled(world, more=deletes_in_a_thread)
    earlier = on(worker, worker.misuse.at_owner("k1", 1))
    await asyncio.sleep(0.5)
    with pytest.raises(gossip.RemoteError, match="cannot use all entries"):
        await on(worker, worker.forget.at_owner("k1", 1))
    with pytest.raises(gossip.RemoteError):
        await earlier
    assert worker.views["k1"] == 1


@pytest.mark.parametrize("after", [0, 1], ids=["during the call", "after the call"])
@once
async def test_a_refused_call_brings_back_no_entry_that_a_thread_deleted_before_it(world, after):
    _, worker = await filled(world, more=deletes_in_a_thread)
    deletion = on(worker, worker.forget.at_owner("k1", 1))
    await asyncio.sleep(0.5)
    with pytest.raises(gossip.RemoteError):
        await on(worker, worker.misuse.at_owner("k1", after))
    await deletion
    assert "k1" not in worker.views


@once
async def test_a_threads_later_refusal_brings_back_no_entry_after_its_call_has_ended(world):
    def more(views):
        def delete_and_misuse(page):
            del views[page]
            time.sleep(2)
            with pytest.raises(gossip.StateError):
                len(views)

        async def forget(page: str) -> None:
            loop = asyncio.get_running_loop()
            threads.append(loop.run_in_executor(None, delete_and_misuse, page))
            await asyncio.sleep(1)

        async def look(page: str) -> None:
            await asyncio.sleep(5)

        return forget, look

    threads = []
    _, worker = await filled(world, more=more)
    deletion = on(worker, worker.forget.at_owner("k1"))
    await asyncio.sleep(0.5)
    await asyncio.gather(deletion, on(worker, worker.look.at_owner("k1")), *threads)
    assert "k1" not in worker.views


@once
async def test_a_refusal_brings_back_no_entry_that_an_earlier_call_has_deleted(world):
    def more(views):
        async def forget(page: str) -> None:
            del views[page]

        async def misuse(page: str) -> None:
            len(views)

        return forget, misuse

    _, worker = await filled(world, more=more)
    await on(worker, worker.forget.at_owner("k1"))
    with pytest.raises(gossip.RemoteError):
        await on(worker, worker.misuse.at_owner("k1"))
    assert "k1" not in worker.views


@once
async def test_a_refused_call_brings_back_no_entry_that_its_task_has_deleted(world):
    def declare(app, worker):
        rooms = gossip.Entries[str, int]({"k": 1})

        @app.function(handover=rooms)
        async def misuse(key: str) -> None:
            len(rooms)

        @app.task(keys=rooms)
        async def close(key: str) -> None:
            del rooms[key]
            worker.deletions += 1
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(5)

        worker.misuse = misuse
        worker.rooms = rooms.local
        worker.deletions = 0

    [worker] = await Pool(world, declare).add()
    await asyncio.sleep(1)
    assert worker.deletions == 1
    with pytest.raises(gossip.RemoteError, match="cannot use all entries"):
        await on(worker, worker.misuse.at_owner("k"))
    await asyncio.sleep(30)
    assert worker.deletions == 1
    assert worker.rooms == {}


@once
async def test_a_total_works_again_when_the_row_that_cannot_be_read_is_deleted(world):
    pool, old = await filled(world, store=URL)
    [new] = await pool.add(1, partial(site, store=URL, values=list[int]))
    await pool.stop(old)
    assert "cannot read 40 of them" in str(await on(new, new.size.at_all()))
    [space] = filter(lambda name: "entries/test/" in name, model_at(URL).spaces)
    model_at(URL).spaces[space].clear()
    assert await on(new, new.size.at_all()) == {new.name: 0}


@once
async def test_a_total_works_again_when_the_entries_that_cannot_be_read_are_replaced(world):
    def more(views):
        async def reset() -> None:
            views.update({page: [] for page in KEYS})

        return [reset]

    pool, old = await filled(world)
    [new] = await pool.add(1, partial(site, values=list[int], more=more))
    await pool.stop(old)
    await on(new, new.reset.at(new.name))
    assert await on(new, new.size.at_all()) == {new.name: len(KEYS)}


@once
async def test_a_refused_update_leaves_the_right_to_put_back(world):
    def more(views):
        async def rebuild() -> None:
            taken = {page: views.pop(page) for page in [*views]}
            try:
                views.update(taken | {"all": sum(taken.values())})
            except Exception:
                views.update(taken)
                raise

        return [rebuild]

    _, worker = await filled(world, more=more)
    await on(worker, worker.rebuild.at_all())
    assert {*worker.views} >= {*KEYS}


@with_and_without_store
@once
async def test_a_rewrite_that_meets_a_deletion_loses_no_entry(world, store):
    def more(views):
        async def forget(page: str) -> None:
            del views[page]

        async def double() -> None:
            doubled = {page: 2 * count for page, count in views.items()}
            await asyncio.sleep(1)
            views.clear()
            views.update(doubled)

        return forget, double

    _, worker = await filled(world, store=store, more=more)
    call = on(worker, worker.double.at_all())
    await asyncio.sleep(0.5)
    await on(worker, worker.forget.at_owner(KEYS[0]))
    await call
    assert {*worker.views} >= {*KEYS[1:]}


def test_the_union_of_a_counter_does_not_add():
    peaks = gossip.Entries[str, int](Counter(home=5))
    with pytest.raises(TypeError, match="assign to the key"):
        peaks |= {"home": 7}


@once
async def test_at_all_works_again_after_a_move_has_met_a_call_that_deletes(world):
    def more(views):
        async def decay() -> None:
            pages = [*views]
            await asyncio.sleep(2)
            for page in pages:
                views[page] -= 1
                if views[page] <= 0:
                    del views[page]

        return [decay]

    pool, old = await filled(world, initial=Counter(), more=more)
    call = on(old, old.decay.at_all())
    await asyncio.sleep(0.1)
    await pool.add()
    await call
    await asyncio.sleep(600)
    outcomes = await on(old, old.size.at_all())
    assert total_of(outcomes) is not None, outcomes


@with_and_without_store
@once
async def test_a_total_is_right_while_a_deploy_renames_its_function(world, store):
    def named(name, views):
        async def report() -> int:
            return len(views)

        report.__name__ = name
        return [report]

    pool, old = await filled(world, store=store, more=partial(named, "report"))
    [new] = await pool.add(1, partial(site, store=store, more=partial(named, "summary")))
    await asyncio.sleep(5)
    assert total_of(await on(old, old.report.at_all())) in (None, len(KEYS))
    assert total_of(await on(new, new.summary.at_all())) in (None, len(KEYS))


@once
async def test_a_total_has_the_entries_that_calls_are_loading(world):
    pool, old = await filled(world, store=URL)
    model_at(URL).latency = 0.2
    await pool.add()
    call = on(old, old.size.at_all())
    await asyncio.sleep(1.1)  # the newcomer reads its last page of rows
    await asyncio.gather(*(on(old, old.count.at_owner(key)) for key in KEYS))
    assert total_of(await call) in (None, len(KEYS))


@once
async def test_a_total_has_the_entry_whose_write_has_failed_meanwhile(world):
    _, worker = await filled(world, store=URL)
    call = on(worker, worker.size.at_all(3))
    await asyncio.sleep(0.1)
    model_at(URL).fail("down")
    with pytest.raises(gossip.GossipError):
        await on(worker, worker.count.at_owner(KEYS[0]))
    assert total_of(await call) in (None, len(KEYS))
    model_at(URL).heal()


@once
async def test_a_total_fails_if_a_stand_in_begins_meanwhile(world):
    pool, *_ = await filled(world, 3, store=URL, failover=True)
    owner, _, third = map(pool.workers.get, Servers(pool.workers).ranking(KEYS[0].encode()))
    total = on(third, third.size.at_all(4))
    await asyncio.sleep(0.5)
    world.block_loop(owner.host, 2)
    await on(third, third.count.at_owner(KEYS[0], 1, 5))
    assert total_of(await total) is None


@once
async def test_a_total_counts_the_entry_of_a_stand_in_once(world):
    pool, *_ = await filled(world, 3, store=URL, failover=True)
    owner, _, third = map(pool.workers.get, Servers(pool.workers).ranking(KEYS[0].encode()))
    world.block_loop(owner.host, 2)
    call = on(third, third.count.at_owner(KEYS[0], 1, 5))
    await asyncio.sleep(3)
    total = total_of(await on(third, third.size.at_all()))
    await call
    assert total in (None, len(KEYS))


@with_and_without_store
@once
async def test_a_total_does_not_leave_out_entries_that_cannot_be_read(world, store):
    pool, old = await filled(world, store=store)
    await pool.add(1, partial(site, store=store, values=list[int]))
    await asyncio.sleep(5)
    assert total_of(await on(old, old.size.at_all())) in (None, len(KEYS))


@once
async def test_an_export_is_not_empty_while_no_worker_serves(world):
    pool, worker = await filled(world, store=URL)
    [script] = await pool.add(serve=False)
    await pool.stop(worker)
    with pytest.raises(gossip.UnavailableError, match="no member serves it"):
        await on(script, script.size.at_all())


@with_and_without_store
@once
async def test_work_that_outlives_its_call_is_refused(world, store):
    spawned = []

    def declare(app, worker):
        worker.settings = {"store": store}
        views = gossip.Entries[str, int]()

        async def add_later(page):
            views[page] += 1

        @app.function(handover=views)
        async def visit(page: str) -> None:
            views[page] = 1
            spawned.append(asyncio.create_task(add_later(page)))

        worker.visit = visit

    [worker] = await Pool(world, declare).add()
    await on(worker, worker.visit.at_owner("home"))
    with pytest.raises(gossip.StateError):
        await spawned[0]
