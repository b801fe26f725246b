"""Functions with `serial=True`, in virtual time. Each test runs on the native path and on
Python's."""

import asyncio
import itertools
import random
from functools import partial, wraps

import pytest

import gossip
import gossip.blocking
import gossip.sim
from gossip._app import limits
from gossip._app.functions.feature import Calls
from gossip._app.functions.turns import KeySemaphore
from gossip._store.model import model_at
from tests.app.pool import Pool, on
from tests.app.serial_bank import URL, Bank, key_of, outcomes_of, stats_of, steady_calls

pytestmark = pytest.mark.usefixtures("both_call_paths")

with_and_without_a_store = pytest.mark.parametrize("store", [None, URL], ids=["memory", "store"])


# Turns.


@with_and_without_a_store
@gossip.sim.test(seeds=1)
async def test_async_and_plain_functions_of_a_dict_lose_no_update(world, store):
    workers = await Bank(world, store).add(3)
    calls = [
        on(worker, function.at_owner(key))
        for _, worker, key in itertools.product(range(4), workers, "ab")
        for function in (worker.deposit, worker.deposit_in_a_thread)
    ]
    assert sorted(await asyncio.gather(*calls)) == sorted([*range(1, 25)] * 2)


@pytest.mark.parametrize("options", [{}, {"serial": False}])
@gossip.sim.test(seeds=1)
async def test_without_the_option_the_calls_for_one_key_run_at_once(world, options):
    bank = Bank(world)
    [worker] = await bank.add(1, bank.version(**options))
    calls = [on(worker, worker.deposit.at_owner("a", 1)) for _ in range(20)]
    assert await asyncio.gather(*calls) == [1] * 20


@gossip.sim.test(seeds=1)
async def test_other_keys_and_a_reader_do_not_wait_for_a_long_call(world):
    _, caller = await Bank(world).owner_and_caller()
    long = on(caller, caller.deposit.at_owner("a", 5))
    await asyncio.sleep(0.1)
    assert await on(caller, caller.deposit.with_timeout(1).at_owner("b")) == 1
    assert await on(caller, caller.read.with_timeout(1).at_owner("a")) == 0
    assert await long == 1


@gossip.sim.test(seeds=1)
async def test_functions_without_a_dict_each_have_their_own_turns(world):
    def declare(app, worker):
        @app.function(serial=True)
        async def book(key: str) -> None:
            await asyncio.sleep(1)

        @app.function(serial=True)
        async def book_twice(key: str) -> None:
            await asyncio.gather(book.at_owner(key), book.at_owner(key))
            await book.at_owner(key)

        worker.book_twice = book_twice

    [worker] = await Pool(world, declare).add()
    began = world.now
    await on(worker, worker.book_twice.at_owner("a"))
    assert world.now - began == pytest.approx(3, abs=0.1)


@gossip.sim.test(seeds=1)
async def test_with_a_store_the_next_call_begins_when_the_entry_is_saved(world):
    bank = Bank(world, URL)
    _, caller = await bank.owner_and_caller()
    await on(caller, caller.deposit.at_owner("a", 0, "loads"))
    model_at(URL).latency = 0.5
    first, second = [on(caller, caller.deposit.at_owner("a", 0, it)) for it in ("first", "second")]
    await asyncio.sleep(0.1)
    assert (bank.began, first.done()) == (["loads", "first"], False)
    assert (await first, await second) == (2, 3)


@with_and_without_a_store
@gossip.sim.test(seeds=1)
async def test_an_exception_ends_the_turn_and_undoes_nothing(world, store):
    _, caller = await Bank(world, store).owner_and_caller()
    calls = [on(caller, caller.deposit.at_owner("a", 1, note)) for note in ("raise", None)]
    error, balance = await outcomes_of(calls)
    assert (type(error), balance) == (PermissionError, 2)


@gossip.sim.test(seeds=1)
async def test_a_call_that_times_out_ends_its_turn(world):
    _, caller = await Bank(world).owner_and_caller()
    hung = on(caller, caller.deposit.at_owner("a", 100))
    await asyncio.sleep(5)
    assert await on(caller, caller.deposit.at_owner("a")) == 1
    with pytest.raises(gossip.TimeoutExpired):
        await hung


@gossip.sim.test(seeds=1)
async def test_idle_keys_take_no_memory_however_their_calls_have_ended(world):
    owner, caller = await Bank(world).owner_and_caller()
    calls = [
        on(caller, caller.deposit.with_timeout(timeout).at_owner(key, 0.1))
        for key, timeout in itertools.product("abc", [0, 0.3, 10] * 15)
    ]
    await asyncio.sleep(0.05)
    for call in random.sample(calls, 30):
        call.cancel()
    kinds = {type(each) for each in await outcomes_of(calls)}
    assert kinds >= {int, asyncio.CancelledError, gossip.UnavailableError}
    await asyncio.sleep(10)
    turns = owner.app._features.running(Calls)._executor.served["deposit"].turns
    windows = caller.app._features.running(Calls).stubs["deposit"].key_windows
    for each in turns, windows:
        assert not [it for it in vars(each).values() if isinstance(it, dict) and it]


async def test_a_call_that_is_cancelled_as_it_is_woken_passes_its_place_on():
    semaphore = KeySemaphore(1)
    assert semaphore.enter_now("a")
    first, second = [asyncio.create_task(semaphore._wait("a")) for _ in range(2)]
    await asyncio.sleep(0)
    semaphore.leave("a")
    assert not semaphore.enter_now("a")  # it would overtake both
    first.cancel()
    assert await asyncio.wait_for(second, 5) is not None


# A call that waits has not begun.


@gossip.sim.test(seeds=1)
async def test_a_wait_does_not_get_a_function_cancelled_halfway(world):
    bank = Bank(world)
    owner, caller = await bank.owner_and_caller()
    calls = [on(caller, caller.deposit.at_owner("a", 4)) for _ in range(4)]
    kinds = [type(each) for each in await outcomes_of(calls)]
    assert kinds == [int, int, gossip.TimeoutExpired, gossip.UnavailableError]
    await asyncio.sleep(20)
    assert (len(bank.began), owner.balances) == (3, {"a": 3})


@pytest.mark.parametrize("count", [3, 40], ids=["in the owner", "in the caller"])
@gossip.sim.test(seeds=1)
async def test_a_call_that_waits_too_long_is_refused_and_never_runs(world, count):
    bank = Bank(world)
    _, caller = await bank.owner_and_caller()
    long = on(caller, caller.deposit.at_owner("a", 3, "long"))
    calls = [on(caller, caller.deposit.with_timeout(0.5).at_owner("a")) for _ in range(count)]
    for error in await outcomes_of(calls):
        assert type(error) is gossip.UnavailableError
        assert "deposit did not run" in str(error)
        assert "other calls for its key, because of `serial`" in str(error)
    await long
    await asyncio.sleep(1)
    assert (bank.began, stats_of(caller)["errors_total"]) == (["long"], count)


@with_and_without_a_store
@gossip.sim.test(seeds=1)
async def test_a_stop_waits_for_one_call_and_the_others_follow_the_key(world, store):
    bank = Bank(world, store, timeout=60)
    owner, caller = await bank.owner_and_caller()
    key = key_of("w0", "w2")
    calls = [on(caller, caller.deposit.at_owner(key, 1)) for _ in range(25)]
    await bank.add()
    began = world.now
    await bank.stop(owner)
    assert world.now - began < 3
    assert sorted(await asyncio.gather(*calls)) == [*range(1, 26)]


@gossip.sim.test(seeds=1)
async def test_waiting_calls_leave_a_stopping_worker_before_it_is_killed(world):
    bank = Bank(world, URL, timeout=60)
    owner, caller = await bank.owner_and_caller()
    key = key_of("w0", "w2")
    long, *calls = [on(caller, caller.deposit.at_owner(key, it)) for it in (50, 0, 0, 0)]
    await bank.add()
    stop = asyncio.create_task(bank.stop(owner))
    await asyncio.sleep(5)
    world.kill(owner.host)
    assert await asyncio.gather(*calls) == [1, 2, 3]
    assert type((await outcomes_of([long, stop]))[0]) is gossip.RequestError


@gossip.sim.test(seeds=1)
async def test_calls_follow_a_key_that_has_moved_while_they_waited_for_a_place(world):
    bank = Bank(world, timeout=60, concurrency=2)
    owner, caller = await bank.owner_and_caller()
    moves, stays = key_of("w2", "w0"), key_of("w0", "w2")
    work = [(moves, 50), (stays, 8), (moves, 0), (moves, 0)]
    long, other, *calls = [on(caller, caller.deposit.at_owner(*each)) for each in work]
    await bank.add()
    await other
    await asyncio.sleep(1)
    world.kill(owner.host)
    assert sorted(await asyncio.gather(*calls)) == [1, 2]
    await outcomes_of([long])


@pytest.mark.parametrize("cause", ["no member serves it", "w0 is silent"])
@gossip.sim.test(seeds=1)
async def test_calls_behind_the_key_window_name_a_missing_owner_as_the_cause(world, cause):
    bank = Bank(world, timeout=1)
    [owner] = await bank.add(serve="silent" in cause)
    [caller] = await bank.add(serve=False)
    await bank.add(serve=False)
    if "silent" in cause:
        world.stall(owner.host, 20)
        await world.until(lambda: len(caller.node.answering()) == 2, step=0.01)
    errors = await outcomes_of(on(caller, caller.deposit.at_owner("a")) for _ in range(20))
    assert {str(each) for each in errors} == {f"deposit did not run: {cause}"}


@gossip.sim.test(seeds=1)
async def test_short_calls_that_begin_in_an_overload_are_all_confirmed(world):
    bank = Bank(world, timeout=2)
    _, caller = await bank.owner_and_caller()
    outcomes = await steady_calls(caller, 200, 0.03, lambda _: caller.deposit.at_owner("a", 0.15))
    assert {type(each) for each in outcomes} == {int, gossip.UnavailableError}
    assert len(bank.began) == sum(type(each) is int for each in outcomes) > 45


# Order and overload.


@gossip.sim.test(seeds=1)
async def test_a_burst_of_two_functions_keeps_its_order(world):
    bank = Bank(world)
    _, caller = await bank.owner_and_caller()
    functions = [caller.deposit, caller.deposit, caller.deposit_in_a_thread] * 20
    await asyncio.gather(*(on(caller, it.at_owner("a", 0, n)) for n, it in enumerate(functions)))
    assert bank.began == [*range(60)]


@gossip.sim.test(seeds=1)
async def test_in_an_overload_no_call_runs_after_a_newer_one(world):
    bank = Bank(world)
    _, caller = await bank.owner_and_caller()
    await steady_calls(caller, 100, 0.3, lambda number: caller.deposit.at_owner("a", 0.9, number))
    assert 30 < len(bank.began) < 50
    assert bank.began == sorted(bank.began)


@gossip.sim.test(seeds=1)
async def test_a_busy_key_does_not_fill_the_window_of_its_function(world, monkeypatch):
    monkeypatch.setattr(limits, "WINDOW_CALLS", 0)
    _, caller = await Bank(world).owner_and_caller()
    busy = [on(caller, caller.deposit.at_owner("a", 0.05)) for _ in range(150)]
    assert await on(caller, caller.deposit.with_timeout(0.1).at_owner("b")) == 1
    await asyncio.gather(*busy)


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_an_overloaded_key_is_served_and_reported_over_a_long_link(world):
    bank = Bank(world, timeout=1)
    owner, caller = await bank.owner_and_caller()
    world.network(delay=(0.03, 0.03))
    outcomes = await steady_calls(caller, 3000, 0.001, lambda _: caller.deposit.at_owner("a", 0))
    assert sum(type(each) is int for each in outcomes[2000:]) > 200  # a window takes 260 a second
    [problem] = owner.node.problems()
    assert (problem.code, "(serial=True)" in problem.text) == ("overload", True)


@gossip.sim.test(seeds=1)
async def test_a_busy_key_is_not_starved_while_its_function_is_overloaded(world):
    _, caller = await Bank(world, concurrency=2, timeout=2).owner_and_caller()
    first = [on(caller, caller.deposit.at_owner("busy", 0.5)) for _ in range(3)]
    await steady_calls(caller, 150, 0.02, lambda number: caller.deposit.at_owner(str(number), 0.2))
    assert await outcomes_of(first) == [1, 2, 3]


@gossip.sim.test(seeds=1)
async def test_a_key_whose_calls_keep_waiting_is_reported_without_its_name(world):
    owner, caller = await Bank(world, timeout=2).owner_and_caller()
    deposit = partial(caller.deposit.at_owner, "secret", 0.1)
    calls = asyncio.create_task(steady_calls(caller, 150, 0.03, lambda _: deposit()))
    await asyncio.sleep(4)
    [problem] = owner.node.problems()
    assert (problem.code, "secret" in str(problem)) == ("overload", False)
    assert "wait for the other calls for their key (serial=True)" in str(problem)
    stats = stats_of(owner)
    assert (stats["running"], stats["waiting"] > 0, stats["refused_total"] > 0) == (1, True, True)
    await calls
    await asyncio.sleep(limits.OVERLOAD_SECONDS + 2)
    assert (owner.node.problems(), stats_of(owner)["waiting"]) == ((), 0)


@gossip.sim.test(seeds=1)
async def test_one_call_that_has_waited_for_its_whole_time_is_logged(world, caplog):
    _, caller = await Bank(world).owner_and_caller()
    await outcomes_of(on(caller, caller.deposit.at_owner("a", seconds)) for seconds in (9.5, 0))
    assert "1 were refused; calls wait for the other calls for their key" in caplog.text


@pytest.mark.parametrize(("count", "codes"), [(1, []), (3, ["overload"])])
@gossip.sim.test(seeds=1)
async def test_short_timeouts_are_an_overload_only_if_several_expire(world, count, codes):
    owner, caller = await Bank(world).owner_and_caller()
    long, patient = [on(caller, caller.deposit.at_owner("a", it)) for it in (3, 0)]
    await steady_calls(caller, count, 0.3, lambda _: caller.deposit.with_timeout(0.5).at_owner("a"))
    await asyncio.gather(long, patient)
    assert [problem.code for problem in owner.node.problems()] == codes
    assert stats_of(owner)["refused_total"] == count


# Nested calls.


@pytest.mark.parametrize("to", ["a", "b"])
@gossip.sim.test(seeds=1)
async def test_awaiting_another_turn_of_the_dict_is_refused_at_once(world, to):
    bank = Bank(world)
    [worker] = await bank.add()
    with pytest.raises(gossip.RemoteError, match="transfer cannot wait for deposit") as caught:
        await on(worker, worker.transfer.with_timeout(1).at_owner("a", to, "await"))
    assert (caught.value.type, bank.began) == ("ArgumentError", [])
    assert "let the caller make one call after the other" in caught.value.text


@with_and_without_a_store
@gossip.sim.test(seeds=1)
async def test_a_spawned_call_for_the_own_key_runs_after_its_caller(world, store):
    bank = Bank(world, store)
    [worker] = await bank.add()
    await on(worker, worker.transfer.at_owner("a", "a", "spawn"))
    assert await worker.tasks[0] == 1
    assert bank.began == ["end of transfer", None]


@gossip.sim.test(seeds=1)
async def test_a_deadlock_through_a_third_function_names_the_callers(world):
    [worker] = await Bank(world).add()
    with pytest.raises(gossip.RemoteError, match="waiting for its callers: transfer -> forward"):
        await on(worker, worker.transfer.at_owner("a", "a", "forward"))


@gossip.sim.test(seeds=1)
async def test_calls_that_have_all_places_reach_a_key_whose_calls_wait_for_a_place(world):
    def declare(app, worker):
        @app.function(serial=True)
        async def like(key: int) -> None:
            await asyncio.sleep(0.01)
            if key:
                await asyncio.gather(like.at_owner(0))

        worker.like = like

    [worker] = await Pool(world, declare).add()
    keys = [*range(1, 111), *[0] * 2 * limits.KEY_WINDOW_CALLS]
    await asyncio.gather(*(on(worker, worker.like.with_timeout(5).at_owner(key)) for key in keys))


@with_and_without_a_store
@gossip.sim.test(seeds=1)
async def test_a_reader_takes_a_turn_of_its_own_key_while_that_key_moves(world, store):
    bank = Bank(world, store)
    [owner] = await bank.add()
    key = key_of("w1", "w0")
    reads = [on(owner, owner.read.at_owner(key, 3, True)) for _ in range(2)]
    await bank.add()
    others = [on(owner, owner.forward.at("w0", key)) for _ in range(limits.KEY_WINDOW_CALLS)]
    assert await asyncio.gather(*reads) == [1, 2]
    assert sorted(await asyncio.gather(*others)) == [*range(3, 3 + len(others))]


@gossip.sim.test(seeds=1)
async def test_readers_that_hold_a_moving_key_wait_for_a_place_and_then_for_the_turn(world):
    bank = Bank(world, timeout=60, concurrency=2)
    [owner] = await bank.add()
    moves, stays = key_of("w1", "w0"), key_of("w0", "w1")
    calls = [on(owner, owner.deposit.at_owner(*each)) for each in [(moves, 6), (stays, 4)]]
    calls += [on(owner, owner.read.at_owner(moves, 3, True)) for _ in range(2)]
    await bank.add()
    assert await asyncio.gather(*calls) == [1, 1, 2, 3]


# Versions of a program.


@gossip.sim.test(seeds=1)
async def test_the_owner_decides_whatever_the_callers_version_declares(world):
    bank = Bank(world)
    await bank.add()
    [old] = await bank.add(1, bank.version(), serve=False)
    calls = [on(old, old.deposit.at_owner("a")) for _ in range(200)]
    assert await asyncio.gather(*calls) == [*range(1, 201)]
    assert await on(old, old.deposit.at("w0", "a")) == 201


@gossip.sim.test(seeds=1)
async def test_a_store_lets_no_worker_stand_in_for_an_owner_that_lacks_the_function(world):
    def version(name):
        def declare(app, worker):
            async def change(key: int) -> None: ...
            async def read(key: int) -> None: ...

            worker.settings, change.__name__ = {"store": URL}, name
            function = app.function(handover=gossip.Entries[int, int](), serial=True)
            function(read)
            worker.change = function(change)

        return declare

    pool = Pool(world, version("add"))
    await pool.add()
    [new] = await pool.add(1, version("put"))
    outcomes = await outcomes_of(on(new, new.change.at_owner(key)) for key in range(10))
    errors = [str(each) for each in outcomes if each is not None]
    assert 0 < len(errors) < 10
    assert all("With serial=True, rename a function in two deploys" in each for each in errors)


@gossip.sim.test(seeds=1)
async def test_with_failover_calls_take_turns_in_the_stand_in_and_lose_nothing(world):
    bank = Bank(world, URL, failover=True)
    owner, *others = await bank.add(3)
    await asyncio.sleep(1)
    key = key_of(owner.name, *(each.name for each in others))
    assert await on(owner, owner.deposit.at_owner(key)) == 1
    await asyncio.sleep(1)
    world.block_loop(owner.host, 5)
    began = world.now
    calls = [on(each, each.deposit.at_owner(key, 0.1)) for each in others * 10]
    await bank.add(serve=False)  # a change of the view must not end their waits
    assert sorted(await asyncio.gather(*calls)) == [*range(2, 22)]
    assert world.now - began < 4.5
    await asyncio.sleep(5)
    assert await on(owner, owner.deposit.at_owner(key)) == 22


# Refusals.


@gossip.sim.test(seeds=1)
async def test_calls_without_a_key_are_refused(world):
    bank = Bank(world)
    [worker] = await bank.add()
    for call in worker.deposit.at("w0", "a"), worker.deposit.at_all("a"):
        with pytest.raises(gossip.ArgumentError, match=r"deposit has serial=True.*with at_owner"):
            await on(worker, call)
    assert (bank.began, await on(worker, worker.read.at_all("a"))) == ([], {"w0": 0})


@pytest.mark.parametrize("kind", [gossip.App, gossip.blocking.App])
@pytest.mark.parametrize("order", [1, -1])
def test_a_function_that_could_bypass_the_turns_of_its_dict_is_refused(kind, order):
    def write(key: str) -> None: ...
    async def read(key: str) -> None: ...

    message = "read shares its Entries with write, which has serial=True. Give read serial=True"
    app, shared = kind("shop"), {"handover": gossip.Entries[str, int]()}
    (first, options), (second, later) = [(write, {"serial": True}), (read, {})][::order]
    app.function(**shared, **options)(first)
    with pytest.raises(gossip.ArgumentError, match=message):
        app.function(**shared, **later)(second)
    app.function()(second)  # the refusal has declared nothing


async def awaits(key):
    await asyncio.sleep(0)


async def enters(key):
    async with key:
        pass


async def iterates(key):
    return [each async for each in key]


def runs_in_a_thread(key): ...


async def never_waits(key):
    async def later():
        await asyncio.sleep(0)

    return later, [*(each for each in key)]


@wraps(never_waits)
async def decorated(key):
    return await never_waits(key)


@pytest.mark.parametrize("kind", [gossip.App, gossip.blocking.App])
@pytest.mark.parametrize("code", [awaits, enters, iterates, runs_in_a_thread, decorated])
def test_a_function_of_a_dict_that_can_be_interrupted_must_say_whether_it_is_serial(kind, code):
    with pytest.raises(gossip.ArgumentError, match=r"Give it serial=True if .* or serial=False if"):
        kind("shop").function(handover=gossip.Entries[str, int]())(code)
    for options in (
        {"handover": gossip.Entries[str, int](), "serial": True},
        {"handover": gossip.Entries[str, int](), "serial": False},
        {},
    ):
        kind("shop").function(**options)(code)


def test_an_async_function_that_never_waits_needs_no_option():
    class Shop:
        async def method(self, key): ...

    for code in never_waits, Shop().method:
        gossip.App("shop").function(handover=gossip.Entries[str, int]())(code)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"serial": True, "failover": True}, "failover=True of book lets two members"),
        ({"serial": True, "exclusive": False}, "exclusive=False of book lets two members"),
        ({"serial": "no"}, "serial must be True or False"),
    ],
)
def test_options_that_contradict_serial_are_refused(options, message):
    def book(key: str) -> None: ...

    with pytest.raises(gossip.ArgumentError, match=message):
        gossip.App("shop").function(**options)(book)
