"""Functions under overload, in virtual time."""

import asyncio
import time
from collections import Counter
from typing import Any

import pytest

import gossip
import gossip.sim
from gossip._app import context, limits
from gossip._app.functions import admission, call_queue, callee, executor, feature
from gossip._app.functions.feature import Calls
from gossip._native import calls as native
from tests.app.pool import Pool, on
from tests.app.site import block_loop


def declaring(**options):
    def declare(app, worker):
        worker.began, worker.tasks = [], []
        entries = gossip.Entries[Any, Any]()
        worker.entries = entries.local

        @app.function(handover=entries, serial=False, **options)
        async def rest(key: int, seconds: float = 0, data: bytes = b"", size: int = 0) -> bytes:
            worker.began.append(key)
            if seconds:
                await asyncio.sleep(seconds)
            return bytes(size)

        @app.function()
        async def greet() -> str:
            return "hello"

        vars(worker).update(rest=rest, greet=greet)

    return declare


def stats_of(worker):
    return worker.node.stats().apps["test"]["function"]["rest"]


def outcomes_of(calls):
    return asyncio.gather(*calls, return_exceptions=True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("seconds", "timeout", "concurrency", "window"),
    [
        (0.1, 3, 1, 1000),
        (0.1, 3, 1, 20),
        (1, 3, 10, 1000),
    ],
)
@gossip.sim.test(seeds=1)
async def test_ten_times_the_load_keeps_the_rate_and_is_over_a_second_later(
    world, monkeypatch, seconds, timeout, concurrency, window
):
    monkeypatch.setattr(limits, "WINDOW_CALLS", window)
    owner, *callers = await Pool(world, declaring(timeout=timeout, concurrency=concurrency)).add(3)
    succeeded, calls, began = Counter(), [], time.monotonic()

    async def call(worker):
        await worker.rest.at("w0", 0, seconds)
        succeeded[int(time.monotonic() - began)] += 1

    for number in range(1200):  # the owner can serve 10 a second
        calls.append(on(callers[number % 2], call(callers[number % 2])))
        await asyncio.sleep(0.01)
    assert sum(succeeded[second] for second in range(4, 12)) >= 0.8 * 80
    assert [problem.code for problem in owner.node.problems()] == ["overload"]
    await asyncio.sleep(1)
    ended = time.monotonic()
    await on(callers[0], call(callers[0]))
    assert time.monotonic() - ended < 2 * seconds + 0.6
    await outcomes_of(calls)
    await asyncio.sleep(limits.OVERLOAD_SECONDS + 2)
    assert (owner.node.problems(), stats_of(owner)["waiting"]) == ((), 0)


@gossip.sim.test(seeds=1)
async def test_calls_that_can_all_begin_in_time_keep_their_order(world, monkeypatch):
    monkeypatch.setattr(limits, "WINDOW_CALLS", 3)
    owner, caller = await Pool(world, declaring(concurrency=1)).add(2)
    calls = []
    for number in range(14):
        calls.append(on(caller, caller.rest.at("w0", number, 1)))
        await asyncio.sleep(0.6)
    await asyncio.gather(*calls)
    assert owner.began == [*range(14)]


@pytest.mark.parametrize(("seconds", "most"), [(0.004, 3), (0.02, 1)])
@gossip.sim.test(seeds=1)
async def test_calls_that_compute_let_the_loop_run_between_them(world, monkeypatch, seconds, most):
    computed, turns = 0.0, Counter()
    for module in admission, call_queue, callee, context, executor, feature, native:
        monkeypatch.setattr(module, "monotonic", lambda: time.monotonic() + computed)

    def declare(app, worker):
        @app.function(timeout=60)
        async def compute() -> None:
            nonlocal computed
            computed += seconds
            turns[worker.turn] += 1

        worker.compute, worker.turn = compute, 0

    async def count_turns():
        while turns.total() < 100:
            worker.turn += 1
            await asyncio.sleep(0)

    [worker] = await Pool(world, declare).add()
    calls = [on(worker, worker.compute.at("w0")) for _ in range(100)]
    await asyncio.gather(on(worker, count_turns()), *calls)
    assert max(turns.values()) == most


@gossip.sim.test(seeds=1)
async def test_one_function_cannot_use_up_the_places_of_another(world, monkeypatch):
    owner, caller = await Pool(world, declaring(concurrency=1, timeout=120)).add(2)
    monkeypatch.setattr(limits, "CALLS_MAX", 20)
    calls = [on(caller, caller.rest.at("w0", number, 60)) for number in range(25)]
    await asyncio.sleep(1)
    assert (stats_of(owner)["waiting"], stats_of(owner)["refused_total"]) == (19, 5)
    assert await on(caller, caller.greet.at("w0")) == "hello"
    await outcomes_of(calls)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_callers_wait_while_the_owner_has_no_room_for_their_arguments(world, monkeypatch):
    monkeypatch.setattr(limits, "WINDOW_BYTES", 40_000)
    monkeypatch.setattr(limits, "WAITING_BYTES_MAX", 65_000)
    owner, *callers = await Pool(world, declaring(concurrency=1, timeout=60)).add(4)
    for some, most in (callers[:1], 3), (callers, 6):
        owner.began.clear()
        calls = asyncio.gather(
            *(
                on(each, each.rest.at("w0", 0, 0.1, bytes(10_000)))
                for each in some
                for _ in range(15)
            )
        )
        waiting = set()
        while not calls.done():
            waiting.add(stats_of(owner)["waiting"])
            await asyncio.sleep(0.03)
        await calls
        assert (max(waiting), len(owner.began)) == (most, 15 * len(some))
        assert bool(stats_of(owner)["refused_total"]) == (some is callers)


@gossip.sim.test(seeds=1)
async def test_by_default_calls_with_large_arguments_wait_in_the_owner(world):
    owner, caller = await Pool(world, declaring(concurrency=1, timeout=60)).add(2)
    calls = [on(caller, caller.rest.at("w0", number, 2, bytes(1 << 20))) for number in range(4)]
    await asyncio.sleep(1)
    assert (stats_of(owner)["waiting"], stats_of(owner)["refused_total"]) == (3, 0)
    await asyncio.gather(*calls)


@gossip.sim.test(seeds=1)
async def test_no_call_begins_while_its_caller_does_not_read_the_results(world):
    owner, caller = await Pool(world, declaring(timeout=60, concurrency=2)).add(2)
    calls = [on(caller, caller.rest.at("w0", number, 0.1, size=1 << 20)) for number in range(30)]
    await asyncio.sleep(0.05)
    block_loop(world, caller.host, 3)
    await asyncio.sleep(2.9)
    assert len(owner.began) < 15
    assert {*map(len, await asyncio.gather(*calls))} == {1 << 20}


@pytest.mark.parametrize("blocked", [0.5, 3])
@gossip.sim.test(seeds=1)
async def test_no_call_begins_after_its_timeout_behind_a_blocked_loop(world, blocked):
    owner, caller = await Pool(world, declaring(timeout=2)).add(2)
    block_loop(world, owner.host, blocked)
    [outcome] = await outcomes_of([on(caller, caller.rest.at("w0", 7))])
    await asyncio.sleep(5)
    assert isinstance(outcome, gossip.TimeoutExpired) == (blocked > 2)
    assert owner.began == ([] if blocked > 2 else [7])


@pytest.mark.parametrize("error", [-3600, -1.5, 1.5, 3600])
@gossip.sim.test(seeds=1)
async def test_a_caller_corrects_its_estimate_of_the_owners_clock(world, error):
    owner, caller = await Pool(world, declaring(timeout=2, concurrency=1)).add(2)
    callees = caller.app._features.running(Calls).callees
    callees["w0"] = callee.Callee(time.monotonic() + error)  # as after a pause of one machine
    await asyncio.gather(*(on(caller, caller.rest.at("w0", number, 0.5)) for number in range(3)))
    assert sorted(owner.began) == [0, 1, 2]
    assert callees["w0"].clock_at(time.monotonic()) == pytest.approx(time.monotonic(), abs=0.05)


@gossip.sim.test(seeds=3)
async def test_a_call_whose_key_has_moved_while_it_waited_runs_at_the_new_owner(world):
    pool = Pool(world, declaring(concurrency=1, timeout=60))
    [first] = await pool.add()
    calls = [on(first, first.rest.at("w0", -1, 20))]
    calls += [on(first, first.rest.at_owner(key)) for key in range(20)]
    [second] = await pool.add()
    await asyncio.gather(*calls)
    ring = gossip.Ring(first.node)
    moved = [key for key in range(20) if ring.owner(str(key)).name == "w1"]
    assert sorted(second.began) == moved != []


@gossip.sim.test(seeds=1)
async def test_an_endless_recursion_for_one_key_ends_at_the_limit(world, monkeypatch):
    def declare(app, worker):
        @app.function(concurrency=1)
        async def dig(key: str, depth: int) -> int:
            try:
                return depth if depth == 99 else await dig.at_owner(key, depth + 1)
            except gossip.UnavailableError:
                return depth

        worker.dig = dig

    [worker] = await Pool(world, declare).add()
    monkeypatch.setattr(limits, "CALLS_MAX", 40)
    assert await on(worker, worker.dig.at_owner("k", 1)) == 40


@pytest.mark.parametrize("through", ["w0", "w1"])
@gossip.sim.test(seeds=1)
async def test_a_task_that_outlives_its_call_waits_like_any_other_caller(world, through):
    def declare(app, worker):
        scores = gossip.Entries[Any, Any]()
        worker.scores = scores.local

        @app.function(handover=scores, serial=False)
        async def open_room(room: str) -> None:
            scores[room] = 0
            worker.task = asyncio.create_task(add_later.at(through, room))
            await asyncio.sleep(0.1)

        @app.function(handover=scores, concurrency=1, serial=False)
        async def add(room: str) -> None:
            score = scores[room]
            await asyncio.sleep(0.05)
            scores[room] = score + 1

        @app.function()
        async def add_later(room: str) -> None:
            await asyncio.sleep(0.5)
            for _ in range(10):
                await add.at_owner(room)

        worker.open_room, worker.add_later = open_room, add_later

    workers = await Pool(world, declare).add(2)
    await on(workers[0], workers[0].open_room.at_owner("r7"))
    await asyncio.gather(*(on(each, each.add_later.at(each.name, "r7")) for each in workers))
    [owner] = [each for each in workers if each.scores]
    await owner.task
    assert owner.scores == {"r7": 30}


@gossip.sim.test(seeds=1)
async def test_an_estimate_of_a_clock_that_is_behind_is_not_reported_as_overload(world):
    owner, caller = await Pool(world, declaring(timeout=10, concurrency=1)).add(2)
    caller.app._features.running(Calls).callees["w0"]._offset -= 8.5
    await asyncio.gather(*(on(caller, caller.rest.at("w0", number, 1)) for number in range(2)))
    assert (owner.began, stats_of(owner)["refused_total"]) == ([0, 1], 0)
    assert owner.node.problems() == ()


@gossip.sim.test(seeds=1)
async def test_overload_is_logged_once_and_is_a_problem_until_10_seconds_after_it(
    world, monkeypatch, caplog
):
    monkeypatch.setattr(limits, "CALLS_MAX", 100)
    [owner] = await Pool(world, declaring(concurrency=2)).add()
    for logged in 1, 2:
        await outcomes_of([on(owner, owner.rest.at("w0", 0, 0.001)) for _ in range(103)])
        assert stats_of(owner)["refused_total"] == 3 * logged
        assert caplog.text.count("(concurrency=2), 98 wait in this worker") == logged
        await asyncio.sleep(9.5)
        assert [each.where for each in owner.node.problems()] == ["test/rest"]
        await asyncio.sleep(1)
        assert not owner.node.problems()


@gossip.sim.test(seeds=1)
async def test_a_caller_waits_for_a_congested_connection_until_its_timeout(world, monkeypatch):
    monkeypatch.setattr("gossip._link.limits.MEMBER_BYTES", 1 << 16)
    owner, caller = await Pool(world, declaring(timeout=2)).add(2)
    connection = owner.app._features.running(Calls).peers["w1"]._connection
    connection.pause_reading()
    large = outcomes_of([on(caller, caller.rest.at("w0", 0, data=bytes(3 << 20))) for _ in "ab"])
    await asyncio.sleep(0.1)
    patient = on(caller, caller.greet.at("w0"))
    with pytest.raises(gossip.UnavailableError, match="did not run: w0 reads too slowly"):
        await on(caller, caller.rest.at("w0", 1))
    connection.resume_reading()
    assert await patient == "hello"
    await large


@pytest.mark.parametrize(("fraction", "runs"), [(-0.1, 0), (0.9, 1), (1, 0)])
@gossip.sim.test(seeds=1)
async def test_a_call_is_refused_unless_it_must_begin_before_its_timeout(world, fraction, runs):
    [owner] = await Pool(world, declaring(timeout=10)).add()
    calls = owner.app._features.running(Calls)

    async def call():
        data = calls._executor.served["rest"].spec.signature.encode((7,), {})
        start_by = time.monotonic() + 10 * fraction
        await calls._executor.on_call(
            calls.app.local, "rest", data, False, 10, b"", "", start_by, False
        )

    await on(owner, call())
    assert (len(owner.began), stats_of(owner)["refused_total"]) == (runs, 1 - runs)
