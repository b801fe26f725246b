"""Declarations that come after the app has started."""

import asyncio
import contextvars
import random
from collections import Counter
from datetime import datetime
from types import SimpleNamespace

import pytest

import gossip
from tests.app.pool import Pool, on, story_test


def nothing(app, worker):
    pass


def one_of_each_kind(app, worker):
    @app.cache(ttl=60, at_owner=True)
    async def early_cache(key: int) -> int:
        return key

    @app.function()
    async def early_function(key: int) -> int:
        return key

    @app.every(3600)
    async def early_job() -> None: ...

    app.limit("early", 1, per=1), app.presence("early")
    worker.early = early_function


with_and_without_the_kind = pytest.mark.parametrize("early", [nothing, one_of_each_kind])


pytestmark = pytest.mark.slow


async def declare_in(worker, declare):
    async def run():
        declare(worker.app, worker)

    await on(worker, run())


@with_and_without_the_kind
@pytest.mark.parametrize("at_owner", [False, True])
@story_test()
async def test_a_drop_reaches_members_that_declared_the_cache_earlier_or_later(
    world, early, at_owner
):
    truth, loads = {"value": 1}, []

    def declare(app, worker):
        @app.cache(ttl=600, at_owner=at_owner)
        async def price(key: int) -> int:
            loads.append(key)
            return truth["value"]

        worker.price = price

    workers = await Pool(world, early).add(3)
    for count, worker in enumerate(workers, 1):
        await declare_in(worker, declare)
        truth["value"] += 1
        await on(worker, worker.price.drop(7))  # at once
        await asyncio.sleep(2)
        for each in workers[:count]:
            assert await on(each, each.price.get(7)) == truth["value"]
    loads.clear()
    assert [await on(each, each.price.get(7)) for each in workers] == [truth["value"]] * 3
    assert not loads


@story_test()
async def test_the_first_cache_waits_for_a_blocked_member_before_it_confirms_a_drop(world):
    def declare(app, worker):
        @app.cache(ttl=600)
        async def price(key: int) -> int:
            return key

        worker.price = price

    pool = Pool(world, declare)
    [blocked], [late] = await pool.add(), await pool.add(declare=nothing)
    await on(blocked, blocked.price.get(7))
    assert blocked.node.stats().apps["test"]["cache"]["price"]["entries"] == 1
    world.stall(blocked.host, 3.6)
    await declare_in(late, declare)
    await on(late, late.price.drop(7))
    assert blocked.node.stats().apps["test"]["cache"]["price"]["entries"] == 0


@with_and_without_the_kind
@pytest.mark.parametrize("pause", [0, 0.4])
@story_test()
async def test_a_key_never_runs_in_two_members_while_they_declare_its_function(world, early, pause):
    running, overlaps, ran_in, stop = {}, [], Counter(), asyncio.Event()

    def declare(app, worker):
        @app.function()
        async def work(key: int) -> None:
            names = running.setdefault(key, [])
            overlaps.extend(name for name in names if name != worker.name)
            names.append(worker.name)
            await asyncio.sleep(0.3)
            names.remove(worker.name)
            ran_in[worker.name] += 1

        worker.call = work

    async def call(worker, key):
        while not stop.is_set():
            await worker.call.at_owner(key)
            if early is not nothing:
                assert await worker.early.at_owner(key) == key

    workers, callers = await Pool(world, early).add(4), []
    for worker in workers:
        await declare_in(worker, declare)
        callers += [on(worker, call(worker, key)) for key in range(6)]
        await asyncio.sleep(pause * random.random())
    await asyncio.sleep(1.5)
    stop.set()
    await asyncio.gather(*callers)
    assert not overlaps
    assert len(ran_in) >= 2


@with_and_without_the_kind
@pytest.mark.parametrize("serve", [True, False])
@story_test()
async def test_at_all_reaches_all_right_after_the_declaration(world, early, serve):
    def declare(app, worker):
        @app.function()
        async def name() -> str:
            return worker.name

        worker.function = name

    pool = Pool(world, declare)
    await pool.add(2)
    [late] = await pool.add(declare=early, serve=serve)
    await declare_in(late, declare)
    assert [*await on(late, late.function.at_all())] == ["w0", "w1", "w2"][: 2 + serve]


@with_and_without_the_kind
@story_test()
async def test_each_slot_runs_once_while_members_declare_the_job(world, early):
    slots = []

    def declare(app, worker):
        @app.every(1)
        async def tick(slot: datetime) -> None:
            slots.append(round(slot.timestamp()))

    pool = Pool(world, early)
    workers = await pool.add(3)
    for worker in workers:
        await declare_in(worker, declare)
        await asyncio.sleep(2.3)
    await pool.stop(*workers[:2])
    await asyncio.sleep(3)
    assert len(slots) >= 8
    assert slots == [*range(slots[0], slots[-1] + 1)]


@with_and_without_the_kind
@story_test()
async def test_a_late_limit_and_a_late_presence_share_what_others_have(world, early):
    def declare(app, worker):
        worker.logins, worker.online = app.limit("logins", 3, per=600), app.presence("online")

    async def track(worker):
        with worker.online.track("room", "ada"):
            await asyncio.Event().wait()

    first, late = await Pool(world, early).add(2)
    await declare_in(first, declare)
    tracking = on(first, track(first))
    assert all([await on(first, first.logins.take(key, 2)) for key in range(8)])
    await declare_in(late, declare)
    for key in range(8):
        assert [bool(await on(late, late.logins.take(key))) for _ in range(2)] == [True, False]
    await world.until(lambda: "ada" in late.online.who("room"))
    tracking.cancel()
    await world.until(lambda: not late.online.who("room"))


@story_test()
async def test_a_late_limit_finds_its_counts_in_the_store(world):
    def declare(app, worker):
        worker.logins = app.limit("logins", 3, per=3600)

    async def take_in_a_new_worker():
        app, worker = gossip.App("test"), SimpleNamespace()
        async with gossip.Node(store="postgresql://db/site") as node, app.run(node):
            declare(app, worker)
            result = await worker.logins.take("ada", 2)
        return bool(result), result.sure

    assert await take_in_a_new_worker() == (True, True)
    assert await take_in_a_new_worker() == (False, True)


@pytest.mark.parametrize("sickness", ["blocked", "cut off"])
@story_test()
async def test_a_declaration_beside_a_sick_member_stalls_no_key_of_the_others(world, sickness):
    def early(app, worker):
        @app.function(timeout=1)
        async def owner(key: int) -> str:
            return worker.name

        worker.early = owner

    def declare(app, worker):
        @app.function(timeout=1)
        async def late(key: int) -> str:
            return worker.name

        worker.late = late

    async def owners(function, keys):
        return {key: await on(healthy[0], function.at_owner(key)) for key in keys}

    *healthy, sick = await Pool(world, early).add(4)
    before = await owners(healthy[0].early, range(40))
    before = {key: name for key, name in before.items() if name != sick.name}
    await declare_in(healthy[0], declare)
    await asyncio.sleep(1)
    if sickness == "blocked":
        world.stall(sick.host, 3.6)
    else:
        others = [worker.host for worker in healthy[1:]]
        world.block(others, [sick.host]), world.block([sick.host], others)
    for worker in healthy[1:]:
        await declare_in(worker, declare)
    await declare_in(healthy[0], lambda app, _: app.function()(another))
    await asyncio.sleep(0.2)
    assert await owners(healthy[0].early, before) == before
    assert {*(await owners(healthy[0].late, range(40))).values()} == {healthy[0].name}
    world.heal()
    await asyncio.sleep(30)
    assert {*(await owners(healthy[0].late, range(40))).values()} == {w.name for w in healthy}


async def another(key: int) -> None: ...


@story_test()
async def test_a_member_that_only_calls_may_declare_a_function_with_a_dict_late(world):
    def declare(app, worker):
        counts = gossip.Entries[int, int]()

        @app.function(handover=counts)
        async def count(key: int) -> int:
            counts[key] = counts.get(key, 0) + 1
            return counts[key]

        worker.count = count

    pool = Pool(world, declare)
    [server, _] = await pool.add(2)
    for key, early in enumerate([nothing, one_of_each_kind]):
        [caller] = await pool.add(declare=early, serve=False)
        await declare_in(caller, declare)
        assert [await on(each, each.count.at_owner(key)) for each in (server, caller)] == [1, 2]


variable = contextvars.ContextVar("variable", default="")


@with_and_without_the_kind
@pytest.mark.parametrize("in_thread", [False, True])
@story_test()
async def test_a_late_declaration_gets_no_context_variable_of_its_request(world, early, in_thread):
    seen = {}

    def declare(app, worker):
        variable.set("the user of a request")

        @app.every(1)
        async def job() -> None:
            seen.setdefault("job", set()).add(variable.get())

        @app.task()
        async def task() -> None:
            seen.setdefault("task", set()).add(variable.get())
            await asyncio.Event().wait()

    [worker] = await Pool(world, early).add(1)
    if in_thread:
        await on(worker, asyncio.to_thread(declare, worker.app, worker))
    else:
        await declare_in(worker, declare)
    await asyncio.sleep(5)
    assert seen == {"job": {""}, "task": {""}}
