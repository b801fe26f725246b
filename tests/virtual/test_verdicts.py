"""A test in a world ends, fails when a program is wrong, and repeats with its seed."""

import asyncio
import contextlib
import contextvars
import gc
import math
import signal
import sys
import threading
import uuid
import weakref
from unittest import mock

import pytest

import gossip.sim
from gossip.sim import NotSo, World

once = gossip.sim.test(seeds=1)


def play(*programs, **limits):
    async def story(world):
        for program in programs:
            world.start(program, program.__name__)
        await asyncio.sleep(300)

    World().play(story, **limits)


async def forever(name=""):
    await asyncio.Event().wait()


async def crash():
    raise KeyError("bug")


async def exit_in_main(code):
    sys.exit(code)


async def exit_in_a_task(code):
    await asyncio.wait([asyncio.create_task(exit_in_main(code))])
    await forever()


async def exit_in_a_callback(code):
    asyncio.get_running_loop().call_soon(sys.exit, code)
    await forever()


async def exit_in_a_thread(code):
    await asyncio.to_thread(sys.exit, code)


async def exit_on_a_signal(code):
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(code))
    signal.raise_signal(signal.SIGTERM)


async def stop_the_loop(code):
    asyncio.get_running_loop().stop()
    await forever()


async def cancel_all_tasks(code):
    for task in asyncio.all_tasks():
        task.cancel()
    await forever()


EXITS = [exit_in_main, exit_in_a_task, exit_in_a_callback, exit_in_a_thread, exit_on_a_signal]


@pytest.mark.parametrize("end", EXITS)
def test_an_exit_with_an_error_fails_the_test(end):
    async def web(name):
        await end(3)

    with pytest.raises(NotSo, match=r"the program of web called sys.exit\(3\)"):
        play(web)


@pytest.mark.parametrize("end", [*EXITS, stop_the_loop, cancel_all_tasks])
@once
async def test_a_program_ends_only_itself(world, end):
    other, ending = world.start(forever, "other"), world.start(lambda _: end(0), "ending")
    await asyncio.sleep(1)
    assert (other.running, ending.running) == (True, False)


@pytest.mark.parametrize("seconds", [1, 1000], ids=["program ends", "program runs on"])
def test_a_crash_in_a_task_that_the_program_keeps_fails_the_test(seconds):
    kept = []

    async def web(name):
        kept.append(asyncio.create_task(crash()))
        await asyncio.sleep(seconds)
        kept[0].cancel()

    with pytest.raises(KeyError, match="in a task of web whose exception was never retrieved"):
        play(web)


@pytest.mark.parametrize(
    "start",
    [
        lambda: asyncio.gather(crash(), forever()),
        lambda: asyncio.shield(crash()),
        lambda: asyncio.get_running_loop().run_in_executor(None, {}.pop, "bug"),
    ],
    ids=["gather", "shield", "executor"],
)
def test_a_crash_behind_a_future_that_the_program_keeps_fails_the_test(start):
    kept = []

    async def web(name):
        kept.append(start())
        await forever()

    with pytest.raises(KeyError, match="of web whose exception was never retrieved"):
        play(web)


def test_a_cancelled_gather_that_the_program_keeps_is_no_crash():
    kept = []

    async def web(name):
        kept.append(asyncio.gather(forever()))
        kept[0].cancel()
        await forever()

    play(web)
    assert isinstance(kept[0].exception(), asyncio.CancelledError)


def test_a_program_that_dies_of_the_cancellation_of_another_task_fails_the_test():
    async def web(name):
        task = asyncio.create_task(forever())
        task.cancel()
        await task

    with pytest.raises(NotSo, match="the program of web raised CancelledError"):
        play(web)


def test_an_error_that_the_program_retrieves_later_is_no_crash():
    retrieved = []

    async def web(name):
        task = asyncio.create_task(crash())
        await asyncio.sleep(200)
        retrieved.append(task.exception())

    play(web)
    assert retrieved


def test_a_timeout_names_the_task_that_crashed_before():
    async def story(world):
        task = asyncio.create_task(crash())
        await world.until(task.cancelled)

    with pytest.raises(NotSo, match=r"earlier, a task of test crashed: .*KeyError"):
        World().play(story)


def test_an_exception_handler_gets_only_the_errors_of_its_host():
    handled = []

    async def careless(name):
        await asyncio.sleep(2)
        asyncio.get_running_loop().call_soon({}.pop, name)
        await forever()

    async def careful(name):
        loop = asyncio.get_running_loop()
        loop.set_exception_handler(lambda _, report: handled.append(report["exception"].args))
        loop.call_soon({}.pop, name)
        await forever()

    with pytest.raises(KeyError, match="careless"):
        play(careful, careless)
    assert handled == [("careful",)]


def test_a_program_that_would_hang_at_its_end_fails_the_test():
    async def ignore_one_cancellation():
        with contextlib.suppress(asyncio.CancelledError):
            await forever()
        await forever()

    async def with_a_task(name):
        await asyncio.wait([asyncio.create_task(ignore_one_cancellation())], timeout=1)

    async def with_a_thread(name):
        asyncio.get_running_loop().run_in_executor(None, threading.Event().wait)

    with pytest.raises(NotSo, match=r"hangs at its end: .*ignore_one_cancellation > forever"):
        play(with_a_task)
    with pytest.raises(NotSo, match="hangs at its end: a function in an executor"):
        play(with_a_thread)


@once
async def test_a_server_that_waits_for_its_clients_cannot_be_stopped(world):
    async def serve(name):
        clients = []
        async with await asyncio.start_server(lambda *ends: clients.append(ends), port=80):
            await forever()

    host = world.start(serve, "web")
    await asyncio.sleep(1)
    _, writer = await asyncio.open_connection("web", 80)
    await asyncio.sleep(1)
    waits = sys.version_info >= (3, 12, 1)
    with pytest.raises(NotSo, match="wait_closed") if waits else contextlib.nullcontext():
        await world.stop(host)
    writer.close()


@once
async def test_a_program_closes_its_own_generators_at_its_end(world):
    kept, closed = [], []

    async def rows(name):
        try:
            yield
        finally:
            closed.append(name)

    async def read(name, seconds):
        kept.append(rows(name))
        await anext(kept[-1])
        await asyncio.sleep(seconds)

    world.start(read, "long", 100)
    world.start(read, "short", 1)
    await asyncio.sleep(2)
    assert closed == ["short"]


def compute():
    while True:
        pass


async def blocks(name):
    threading.Event().wait()


async def computes_in_a_thread(name):
    await asyncio.to_thread(compute)


async def spins(name):
    while True:
        await asyncio.sleep(0)


@pytest.mark.parametrize(
    ("program", "shown"), [(blocks, "in blocks"), (computes_in_a_thread, "in compute"), (spins, "")]
)
@pytest.mark.timed
def test_a_limit_in_real_time_shows_where_the_world_is_stuck(program, shown):
    with pytest.raises(NotSo, match=f"(?s)busy or blocked for 0.3 real seconds.*{shown}"):
        play(program, stuck_after=0.3)


@pytest.mark.parametrize("then", [spins, blocks])
@pytest.mark.timed
def test_a_limit_in_real_time_may_interrupt_a_finalizer(then, monkeypatch):
    class Stuck:
        def __del__(self):
            compute()

    class Broken:
        def __del__(self):
            raise KeyError("bug")

    async def program(name):
        Stuck()
        Broken()
        await then(name)

    reported = []
    monkeypatch.setattr(sys, "unraisablehook", hook := lambda it: reported.append(it.exc_type))
    with pytest.raises(NotSo, match=r"(?s)busy or blocked for 0.3 real seconds.*in __del__"):
        play(program, stuck_after=0.3)
    assert reported == [KeyError]
    assert sys.unraisablehook is hook


def test_the_limit_in_real_time_may_be_infinite_but_not_zero():
    play(forever, stuck_after=math.inf)
    with pytest.raises(gossip.ArgumentError, match="stuck_after must be positive"):
        play(forever, stuck_after=0)


@once
async def test_work_in_an_empty_context_belongs_to_its_host(world):
    ticks = []

    async def tick():
        while True:
            await asyncio.sleep(1)
            ticks.append(world.now)

    async def web(name):
        await asyncio.gather(
            asyncio.create_task(tick(), context=contextvars.Context()),
            contextvars.Context().run(asyncio.create_task, tick()),
        )

    host = world.start(web, "web")
    await asyncio.sleep(1.5)
    world.kill(host)
    await asyncio.sleep(5)
    assert len(ticks) == 2


def test_a_run_depends_neither_on_addresses_nor_on_what_ran_before():
    cache = {}

    def set_up_once():
        if not cache:
            cache["id"] = uuid.uuid4()

    class Cycle:
        def __init__(self):
            self.me = self

    async def story(world):
        set_up_once()
        loop = asyncio.get_running_loop()
        futures = {loop.create_future(): number for number in range(50)}
        garbage = weakref.ref(Cycle())
        while garbage():
            await asyncio.sleep(1)
        return uuid.uuid4(), [futures[each] for each in set(futures)], world.now

    assert World().play(story) == World().play(story)
    assert gc.isenabled()


@mock.patch("sys.platform", "plan9")
@mock.patch("os.getcwd")
@once
@mock.patch("os.getlogin")
async def test_the_decorator_works_between_patches(world, *mocks, tmp_path, **others):
    assert [each._mock_name for each in mocks] == ["getlogin", "getcwd"]
    assert (sys.platform, world.seed, tmp_path.exists(), others) == ("plan9", 1, True, {})


@once
@mock.patch("os.getlogin")
async def test_the_decorator_works_above_a_patch(world, getlogin, tmp_path):
    assert (getlogin._mock_name, world.seed, tmp_path.exists()) == ("getlogin", 1, True)


@mock.patch("os.getlogin")
@once
async def test_the_decorator_works_below_a_patch(world, getlogin, tmp_path):
    assert (getlogin._mock_name, world.seed, tmp_path.exists()) == ("getlogin", 1, True)
