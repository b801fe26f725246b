"""A task that has swallowed its cancellation is cancelled again, and a clean-up is not."""

import asyncio
import sys
from asyncio import CancelledError as Cancelled
from contextlib import AsyncExitStack, aclosing, asynccontextmanager, suppress
from functools import partial

import anyio
import pytest

import gossip.sim
from gossip._app.execution.wrappers import in_own_context
from gossip._app.tasks.keys import Keys
from gossip._io.clean_up import Cancellations, _Cancellation
from tests.app.fleet import DEVICES, forever, pool_with, problems, stats
from tests.app.pool import Pool, on

story = gossip.sim.test(seeds=1)


@asynccontextmanager
async def connection(close):
    async with AsyncExitStack() as stack:
        stack.push_async_callback(close)
        yield


async def fail():
    raise OSError


async def swallow_one():
    with suppress(asyncio.CancelledError):
        await forever()


# Tasks that are cleaning up after a cancellation.


async def in_finally():
    try:
        await forever()
    finally:
        await forever()


async def in_except():
    try:
        await forever()
    except asyncio.CancelledError:
        await forever()


async def in_finally_without_exception():
    try:
        await swallow_one()
    finally:
        with suppress(OSError):
            await forever()


async def in_exit_without_exception():
    class Session:
        async def __aenter__(self):
            pass

        async def __aexit__(self, *error):
            await forever()

    async with Session():
        await swallow_one()


async def after_a_failed_close():
    async with connection(forever), connection(fail):
        await forever()


async def in_the_close_of_a_generator():
    async def messages():
        try:
            yield
        finally:
            await forever()

    stream = messages()
    await anext(stream)
    await swallow_one()
    await stream.aclose()


async def in_a_child_that_it_cancels():
    children = [asyncio.create_task(in_finally())]
    await swallow_one()
    children[0].cancel()
    await asyncio.wait(children)


async def in_an_unknown_awaitable():
    class Opaque:
        def __await__(self):
            return map(lambda future: future, forever().__await__())  # noqa: C417

    await swallow_one()
    await Opaque()


async def after_its_loop():
    with suppress(asyncio.CancelledError):
        while True:
            await asyncio.wait_for(forever(), 1000)
    await forever()


async def after_another_function_named_wait_for():
    async def wait_for(task):
        await task
        await forever()

    with suppress(asyncio.CancelledError):
        await wait_for(asyncio.create_task(asyncio.sleep(0)))
    await forever()


async def in_a_second_loop():
    await swallow_one()
    while True:
        await forever()


async def before_a_return_from_its_loop():
    while True:
        if not await swallow_one():
            await forever()
            return


async def beside_a_child_that_is_not_cancelled_yet():
    async def heartbeat():
        while True:
            await asyncio.sleep(0)

    async with asyncio.TaskGroup() as group:
        group.create_task(heartbeat())
        await in_finally()


async def until_its_queue_is_empty():
    queue, is_stopping = [forever, forever], False
    while queue or not is_stopping:
        try:
            await queue.pop()()
        except asyncio.CancelledError:
            is_stopping = True


async def catching_it_by_an_alias():
    queue = [forever, forever]
    while queue:
        with suppress(Cancelled):
            await queue.pop()()


async def catching_it_as_anyio_does():
    queue = [forever, forever]
    while queue:
        with suppress(anyio.get_cancelled_exc_class()):
            await queue.pop()()


async def until_it_raises_the_cancellation():
    queue = [forever, forever]
    while True:
        with suppress(asyncio.CancelledError):
            await queue.pop()()
        if not queue:
            raise asyncio.CancelledError


# Tasks that go on working.


async def swallows_in_an_endless_loop():
    steps = [forever, swallow_one]
    while True:
        try:
            await steps.pop()()
        except asyncio.CancelledError:
            raise
        except OSError:
            pass


async def swallows():
    for step in swallow_one, forever:
        await step()


async def swallows_inside_try():
    try:
        async with connection(partial(asyncio.sleep, 0)):
            await swallows()
    finally:
        await asyncio.sleep(0)


async def swallows_in_a_loop_condition():
    steps = [forever, swallow_one]
    while not await steps.pop()():
        with suppress(OSError):
            await fail()


async def reconnects():
    while True:
        with suppress(OSError):
            await asyncio.sleep(0.001)  # the only `await` that lets a cancellation through
            async with connection(fail):
                await forever()


# Ways to run either kind.


async def directly(body):
    await body()


async def in_gather(body):
    await asyncio.gather(forever(), body(), return_exceptions=True)


async def in_child_task(body):
    await asyncio.create_task(body())


async def in_task_group(body):
    async with asyncio.TaskGroup() as group:
        group.create_task(body())
        await forever()


async def in_generator(body):
    async def messages():
        yield await body()

    async with aclosing(messages()) as stream:
        async for _ in stream:
            pass


async def in_an_integration(body):
    await in_own_context(body)()


each_way = pytest.mark.parametrize(
    "way", [directly, in_gather, in_child_task, in_task_group, in_generator, in_an_integration]
)


async def some_turns(count=10):
    for _ in range(count):
        await asyncio.sleep(0)


async def is_cancelled_again(work, turns=10):
    before = asyncio.all_tasks()
    task = asyncio.create_task(work)
    await some_turns(turns)
    task.cancel()
    cancellations = Cancellations()
    cancellations.record(task)
    await some_turns()
    assert not task.done()
    found = cancellations.swallowing_tasks()
    while others := asyncio.all_tasks() - before:
        for each in others:
            each.cancel()
        await some_turns()
    return bool(found)


@each_way
@pytest.mark.parametrize(
    "body",
    [
        in_finally,
        in_except,
        in_finally_without_exception,
        in_exit_without_exception,
        after_a_failed_close,
        in_the_close_of_a_generator,
        in_a_child_that_it_cancels,
        in_an_unknown_awaitable,
    ],
)
async def test_a_clean_up_is_recognized_even_inside_the_cancelled_loop(way, body, monkeypatch):
    monkeypatch.setattr(_Cancellation, "_is_back_in_loop", lambda cancellation: True)
    assert not await is_cancelled_again(way(body))


@each_way
@pytest.mark.parametrize(
    "body",
    [
        after_its_loop,
        after_another_function_named_wait_for,
        in_a_second_loop,
        before_a_return_from_its_loop,
        beside_a_child_that_is_not_cancelled_yet,
    ],
)
async def test_plain_code_outside_the_cancelled_loop_counts_as_a_clean_up(way, body):
    async def in_a_loop():
        for _ in range(2):
            await way(body)

    assert not await is_cancelled_again(in_a_loop())


@each_way
@pytest.mark.parametrize(
    "body",
    [
        until_its_queue_is_empty,
        until_it_raises_the_cancellation,
        catching_it_by_an_alias,
        catching_it_as_anyio_does,
    ],
)
async def test_a_loop_that_catches_its_cancellation_may_finish_its_work(way, body):
    assert not await is_cancelled_again(way(body))


@pytest.mark.skipif(sys.version_info >= (3, 12), reason="`wait_for` drops no cancellation")
async def test_a_cancellation_that_wait_for_drops_before_the_loop_is_recognized():
    async def send():
        pass

    async def consume():
        await asyncio.wait_for(send(), 1000)
        await forever()

    assert await is_cancelled_again(consume(), turns=1)


@each_way
@pytest.mark.parametrize(
    "body",
    [swallows, swallows_inside_try, swallows_in_a_loop_condition, swallows_in_an_endless_loop],
)
async def test_a_swallowed_cancellation_is_recognized(way, body):
    assert await is_cancelled_again(way(body))


async def start_moving(world, body, **options):
    """Returns a worker that has just cancelled the tasks of some keys."""
    pool = pool_with(world, lambda worker, key: body(), keys=DEVICES[:6], **options)
    [old] = await pool.add()
    await asyncio.sleep(1)
    pool.start()
    await world.until(lambda: stats(old)["stopping"], step=0.01)
    return old


@pytest.mark.parametrize("body", [swallows, reconnects, partial(in_task_group, reconnects)])
@story
async def test_a_task_is_cancelled_again_after_ten_seconds(world, body, caplog):
    old = await start_moving(world, body)
    await asyncio.sleep(9.9)
    assert stats(old)["stopping"] > 1
    await asyncio.sleep(0.2)
    assert not stats(old)["stopping"]
    assert caplog.text.count("has swallowed its cancellation") == 1


@pytest.mark.parametrize(("body", "cancel_again"), [(swallows, False), (in_finally, True)])
@story
async def test_a_task_that_is_not_cancelled_again_is_stuck(world, body, cancel_again):
    old = await start_moving(world, body, cancel_again=cancel_again)
    await asyncio.sleep(9.9)
    assert not problems(old)
    for seconds in 2.2, 60:
        await asyncio.sleep(seconds)
        assert [code for code, _ in problems(old)] == ["task-stuck"]


@pytest.mark.parametrize("work", [forever, swallows])
@story
async def test_plain_code_after_a_caught_cancellation_runs_to_its_end(world, work):
    flushed = []

    async def consume():
        with suppress(asyncio.CancelledError):
            await work()
        for _ in range(15):
            await asyncio.sleep(1)
        flushed.append(True)

    old = await start_moving(world, consume)
    moving = stats(old)["stopping"]
    await asyncio.sleep(26)
    assert len(flushed) == moving


@story
async def test_a_task_is_not_cancelled_again_while_it_saves_its_entry(world, monkeypatch):
    monkeypatch.setattr(Keys, "use", lambda keys, key: connection(partial(asyncio.sleep, 15)))
    old = await start_moving(world, swallow_one)
    await asyncio.sleep(14)
    assert stats(old)["stopping"]


@story
async def test_a_loop_that_swallows_every_cancellation_does_not_spin(world):
    rounds = []

    async def stubborn():
        while len(rounds) < 2000:
            rounds.append(await swallow_one())

    old = await start_moving(world, stubborn)
    await asyncio.sleep(40)
    assert 100 < len(rounds) / stats(old)["stopping"] <= 200
    rounds += [None] * 2000


@story
async def test_a_stop_hands_over_entries_although_all_tasks_swallow(world, caplog):
    """A slow task of a list delays the first cancellation of the dict's tasks to half time."""
    cancelled_at = []

    def declare(app, worker):
        rooms = gossip.Entries[str, int]()
        worker.rooms = rooms.local

        @app.function(handover=rooms)
        async def open_room(room: str) -> None:
            rooms[room] = 1

        @app.task(keys=rooms)
        async def run_room(room):
            for _ in range(2):
                await swallow_one()
                cancelled_at.append(world.now)

        @app.task(keys=DEVICES)
        async def poll(key):
            try:
                await forever()
            finally:
                await asyncio.sleep(15 if worker.stopping else 0)

        worker.open_room = open_room

    pool = Pool(world, declare)
    old, other = await pool.add(2)
    for room in DEVICES:
        await on(old, old.open_room.at_owner(room))
    await asyncio.sleep(1)
    began = world.now
    await pool.stop(old)
    assert {round(at - began) for at in cancelled_at} == {10, 18}
    assert other.rooms.keys() == {*DEVICES}
    assert "did not drain" not in caplog.text


@story
async def test_a_task_is_cancelled_again_after_its_node_has_closed(world):
    ended = []

    async def poll(worker):
        try:
            await swallows()
        finally:
            ended.append(worker)

    [worker] = await pool_with(world, poll).add()
    await asyncio.sleep(1)
    await on(worker, worker.node.close())
    await world.until(lambda: ended, within=11)
