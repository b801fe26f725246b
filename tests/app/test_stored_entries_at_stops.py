"""A stop deletes no row, however and whenever the calls and tasks that it has cancelled end."""

import asyncio
import weakref
from contextlib import suppress
from functools import partial
from types import SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._app.entries import stopped_runs
from tests.app.counters import KEYS as ALL_KEYS
from tests.app.counters import URL, count, counter, each_is, stored
from tests.app.fleet import forever
from tests.app.pool import Pool, on

KEYS = ALL_KEYS[:4]


async def reads_in_its_finally(views, page):
    try:
        await forever()
    finally:
        dict(views)[page]


async def raises_in_its_finally(views, page):
    try:
        await forever()
    finally:
        raise ConnectionError


async def returns(views, page):
    with suppress(asyncio.CancelledError):
        await forever()


async def adds_ten(views, page):
    await returns(views, page)
    views[page] += 10


async def deletes(views, page):
    await returns(views, page)
    del views[page]


async def returns_late(views, page):
    await returns(views, page)
    await asyncio.sleep(5)


async def assigns_late(views, page):
    await returns_late(views, page)
    views[page] = 10


async def cleans_up_slowly(views, page):
    try:
        await forever()
    finally:
        await asyncio.sleep(5)


def declare(app, worker, code):
    views = counter(app, worker)
    worker.settings["drain_timeout"] = 1

    @app.function(handover=views, timeout=100, serial=False)
    async def wait(page: str) -> None:
        await code(views, page)

    worker.wait = wait


async def call_each(call):
    await asyncio.gather(*map(call, KEYS), return_exceptions=True)


@pytest.mark.parametrize("how", ["at_owner", "at_all"])
@pytest.mark.parametrize(
    ("code", "rows"),
    [
        (reads_in_its_finally, each_is(1, KEYS)),
        (raises_in_its_finally, each_is(1, KEYS)),
        (returns, each_is(1, KEYS)),
        (adds_ten, each_is(11, KEYS)),
        (deletes, []),
    ],
    ids=lambda each: getattr(each, "__name__", ""),
)
@gossip.sim.test(seeds=1)
async def test_a_cancelled_call_saves_only_what_it_has_changed(world, how, code, rows):
    pool = Pool(world, partial(declare, code=code))
    [worker], [client] = await pool.add(), await pool.add(serve=False)
    await count(worker, KEYS)
    calls = on(client, call_each(getattr(client.wait, how)))
    await asyncio.sleep(1)
    await pool.stop(worker)
    await calls
    assert stored() == rows
    assert not worker.views


@pytest.mark.parametrize("is_killed", [False, True])
@gossip.sim.test(seeds=1)
async def test_the_next_owner_loads_the_entries_that_were_in_use_until_the_end(world, is_killed):
    pool = Pool(world, partial(declare, code=returns))
    old, new = await pool.add(2)
    await count(new, ALL_KEYS)
    calls = [on(new, new.wait.at_owner(key)) for key in old.views]
    await asyncio.sleep(1)
    stop = asyncio.ensure_future(pool.stop(old))
    await asyncio.sleep(0.5)
    if is_killed:
        world.kill(old.host)
    await asyncio.gather(stop, *calls, return_exceptions=True)
    await world.until(lambda: sorted(new.views.items()) == each_is(1), within=5)


@gossip.sim.test(seeds=1)
async def test_the_next_owner_notices_what_a_cancelled_call_saves_after_the_stop(world):
    async def deletes_late(views, page):
        await returns_late(views, page)
        del views[page]

    pool = Pool(world, partial(declare, code=deletes_late))
    [old] = await pool.add()
    await count(old, KEYS)
    calls = on(old, call_each(old.wait.at_owner))
    [new] = await pool.add()
    run = old.app._features._run  # only the app stops, so the store stays open
    await on(old, run.drain())
    old.host.process.context.run(run.close)
    await world.until(lambda: len(new.views) == len(KEYS), within=3)
    await world.until(lambda: not new.views, within=12)
    await calls


async def run_alone(world, code, program):
    """Awaits `program(app, worker, node)` in a simulated process."""
    app, worker, ended = gossip.App("test"), SimpleNamespace(), asyncio.Event()
    declare(app, worker, code)

    async def main(name):
        async with gossip.Node(name, store=URL, drain_timeout=1) as node:
            await program(app, worker, node)
        ended.set()

    worker.host = world.start(main, "web")
    await ended.wait()


@pytest.mark.parametrize("how", ["at_owner", "at_all"])
@gossip.sim.test(seeds=1)
async def test_a_new_run_takes_the_dict_from_cancelled_calls(world, how):
    async def program(app, worker, node):
        async with app.run(node):
            await count(worker, KEYS)
            calls = asyncio.create_task(call_each(getattr(worker.wait, how)))
            await asyncio.sleep(1)
        assert len(worker.views) == len(KEYS)
        async with app.run(node):
            await asyncio.sleep(70)  # until all entries have been compared with their rows
            assert sorted(worker.views.items()) == stored() == each_is(1, KEYS)
        await calls

    await run_alone(world, returns_late, program)


@pytest.mark.parametrize("pause", [0, 10])
@gossip.sim.test(seeds=1)
async def test_a_late_call_removes_no_initial_entry_of_the_next_run(world, pause):
    async def program(app, worker, node):
        async with app.run(node):
            await count(worker, KEYS)
            calls = asyncio.create_task(call_each(worker.wait.at_owner))
            await asyncio.sleep(1)
        worker.views["lobby"] = 7
        await asyncio.sleep(pause)
        async with app.run(node):
            assert await count(worker, ["lobby"]) == [8]
        await calls

    await run_alone(world, cleans_up_slowly, program)


@pytest.mark.parametrize("pause", [0, 10])
@gossip.sim.test(seeds=1)
async def test_a_late_call_lets_the_program_reset_the_entries_of_other_keys(world, pause):
    idle, ended, late = KEYS[:3]

    async def ends_late_for_one_key(views, page):
        await (cleans_up_slowly if page == late else returns)(views, page)

    async def program(app, worker, node):
        async with app.run(node):
            await count(worker, [idle, ended, late])
            calls = [worker.wait.at_owner(key) for key in (ended, late)]
            calls = asyncio.gather(*calls, return_exceptions=True)
            await asyncio.sleep(1)
        await asyncio.sleep(1)
        worker.views[idle] = worker.views[ended] = 1  # the same object as before the stop
        await asyncio.sleep(pause)
        async with gossip.Node("other", label="other", store=URL) as other, app.run(other):
            assert await count(worker, [idle, ended, late]) == [2, 2, 1]
        await calls

    await run_alone(world, ends_late_for_one_key, program)


@pytest.mark.parametrize("how", ["at_owner", "at_all"])
@pytest.mark.parametrize("pause", [0, 10])
@gossip.sim.test(seeds=1)
async def test_a_late_call_of_a_closed_node_lets_the_program_reset_any_entry(world, how, pause):
    async def assigns_and_cleans_up(views, page):
        try:
            await forever()
        finally:
            if how == "at_owner":
                views[page] = 10
            await asyncio.sleep(5)

    async def program(app, worker, node):
        async with app.run(node):
            await count(worker, KEYS)
            calls = asyncio.create_task(call_each(getattr(worker.wait, how)))
            await asyncio.sleep(1)
        await asyncio.sleep(1)
        await node.close()
        assert not worker.views
        worker.views.update(dict.fromkeys(KEYS, 1))
        await asyncio.sleep(pause)
        async with gossip.Node("other", label="other", store=URL) as other, app.run(other):
            assert await count(worker, KEYS) == [2] * len(KEYS)
        await calls

    await run_alone(world, assigns_and_cleans_up, program)


@gossip.sim.test(seeds=1)
async def test_a_change_that_a_closed_store_refuses_is_no_initial_entry_of_the_next_run(world):
    async def program(app, worker, node):
        async with app.run(node):
            await count(worker, KEYS)
            calls = asyncio.create_task(call_each(worker.wait.at_owner))
            await asyncio.sleep(1)
        await node.close()
        await asyncio.sleep(10)
        async with gossip.Node("other", label="other", store=URL) as other, app.run(other):
            assert await count(worker, KEYS) == [1] * len(KEYS)
        await calls

    await run_alone(world, assigns_late, program)


def add_slow_task(app, worker, seconds):
    """Declares a task for each entry, which outlasts the stop by that many seconds."""

    @app.task(keys=worker.views, cancel_again=False)
    async def follow(page: str) -> None:
        with suppress(asyncio.CancelledError):  # by the drain
            await forever()
        await returns(worker.views, page)
        await asyncio.sleep(seconds)


@pytest.mark.parametrize("task_seconds", [2, 8])
@pytest.mark.parametrize("store", ["closed", "down"])
@gossip.sim.test(seeds=1)
async def test_a_refused_change_beside_a_late_task_is_no_initial_entry(world, store, task_seconds):
    async def program(app, worker, node):
        add_slow_task(app, worker, task_seconds)
        async with app.run(node):
            await count(worker, KEYS)
            calls = asyncio.create_task(call_each(worker.wait.at_owner))
            await asyncio.sleep(1)
        if store == "closed":
            await node.close()
        else:
            world.block_store(worker.host, rejects=True)
        await asyncio.sleep(20)
        assert not worker.views
        assert id(worker.views) not in stopped_runs._pending
        await calls

    await run_alone(world, assigns_late, program)


@pytest.mark.parametrize(
    ("code", "pause"),
    [(returns_late, 0), (cleans_up_slowly, 20)],
    ids=["refused call, task still runs", "cancelled call, task has ended"],
)
@gossip.sim.test(seeds=1)
async def test_a_late_task_lets_the_program_reset_its_entry(world, code, pause):
    async def program(app, worker, node):
        add_slow_task(app, worker, 8)
        async with app.run(node):
            await count(worker, KEYS)
            calls = asyncio.create_task(call_each(worker.wait.at_owner))
            await asyncio.sleep(1)
        await node.close()
        worker.views.update(dict.fromkeys(KEYS, 100))
        await asyncio.sleep(6)  # the calls have ended, but not the tasks
        assert (id(worker.views) in stopped_runs._pending) == (code is returns_late)
        await asyncio.sleep(pause)
        async with gossip.Node("other", label="other", store=URL) as other, app.run(other):
            await asyncio.sleep(5)
            assert sorted(worker.views.items()) == each_is(100, KEYS)
        await calls

    await run_alone(world, code, program)


@gossip.sim.test(seeds=1)
async def test_a_late_task_removes_no_reset_entry_after_a_call_without_a_key(world):
    async def program(app, worker, node):
        add_slow_task(app, worker, 8)
        async with app.run(node):
            await count(worker, KEYS)
            calls = asyncio.create_task(call_each(worker.wait.at_all))
            await asyncio.sleep(1)
        await asyncio.sleep(6)
        assert stored() == each_is(10, KEYS)
        worker.views.update(dict.fromkeys(KEYS, 100))
        await asyncio.sleep(20)
        assert sorted(worker.views.items()) == each_is(100, KEYS)
        await calls

    await run_alone(world, assigns_late, program)


@gossip.sim.test(seeds=1)
async def test_a_late_write_that_succeeds_after_a_refused_one_keeps_its_row(world):
    key, pauses = KEYS[0], iter([2, 10, 15])

    async def ends_in_turn(views, page):
        pause = next(pauses)
        await returns(views, page)
        await asyncio.sleep(pause)
        if page == key:
            views[page] = pause

    async def program(app, worker, node):
        async with app.run(node):
            await count(worker, [key])
            calls = []
            for call in (
                worker.wait.at_owner(key),
                worker.wait.at_owner(key),
                worker.wait.at_all(""),
            ):
                calls.append(asyncio.ensure_future(call))
                await asyncio.sleep(0.1)
        world.block_store(worker.host, rejects=True)
        await asyncio.sleep(5)
        world.heal()
        await asyncio.sleep(15)
        await asyncio.gather(*calls, return_exceptions=True)
        assert stored() == [(key, 10)]

    await run_alone(world, ends_in_turn, program)


def test_a_stopped_run_is_freed_when_it_has_emptied_its_dict():
    values = {"home": 1}
    clear = partial(values.clear)
    reference = weakref.ref(clear)
    pending = stopped_runs.PendingClear(values, clear)
    del clear
    pending.clear_early()
    assert not values
    assert reference() is None
    pending.run()


@gossip.sim.test(seeds=1)
async def test_the_unsaved_change_of_a_cancelled_call_is_no_initial_entry_of_the_next_run(world):
    async def assigns_in_its_finally(views, page):
        try:
            await forever()
        finally:
            views[page] = views.get(page, 0) + 10

    async def program(app, worker, node):
        async with app.run(node):
            await count(worker, KEYS[1:])
            calls = asyncio.create_task(call_each(worker.wait.at_owner))
            await asyncio.sleep(1)
        await calls
        await asyncio.sleep(1)
        assert not worker.views
        async with app.run(node):
            assert await count(worker, KEYS[:2]) == [1, 2]

    await run_alone(world, assigns_in_its_finally, program)


@gossip.sim.test(seeds=1)
async def test_beside_a_late_call_without_a_key_only_the_programs_own_entries_stay(world):
    async def assigns_or_cleans_up(views, page):
        try:
            await forever()
        finally:
            if page in KEYS:
                views[page] = 10
            else:
                await asyncio.sleep(5)

    async def program(app, worker, node):
        async with app.run(node):
            await count(worker, KEYS)
            calls = worker.wait.at_all("no key"), worker.wait.at_owner(KEYS[0])
            calls = asyncio.gather(*calls, return_exceptions=True)
            await asyncio.sleep(1)
        await asyncio.sleep(1)
        worker.views[1.5] = 7  # no call can have this key
        await asyncio.sleep(10)
        assert worker.views == {1.5: 7}
        await calls

    await run_alone(world, assigns_or_cleans_up, program)


@pytest.mark.parametrize("late", ["call", "task"])
@gossip.sim.test(seeds=1)
async def test_code_that_ends_after_a_failed_write_removes_no_entry_of_a_new_run(world, late):
    async def program(app, worker, node):
        async def follow(page):
            with suppress(asyncio.CancelledError):  # by the drain
                await forever()
            await cleans_up_slowly(worker.views, page)

        if late == "task":
            app.task(keys=worker.views, cancel_again=False)(follow)
        async with app.run(node):
            await count(worker, KEYS)
            if late == "call":
                worker.calls = asyncio.create_task(call_each(worker.wait.at_owner))
            await asyncio.sleep(1)
            world.block_store(worker.host, rejects=True)
            await call_each(worker.count.at_owner)
            world.heal()
        async with app.run(node):
            await asyncio.sleep(70)
            assert sorted(worker.views.items()) == stored() == each_is(1, KEYS)

    await run_alone(world, cleans_up_slowly, program)
