"""The order in which waiting calls begin, and a caller's estimate of its receiver's clock."""

import asyncio
import time

import pytest

import gossip.sim
from gossip._app import limits
from gossip._app.functions.call_queue import CallQueue
from gossip._app.functions.callee import Callee
from gossip._app.functions.deadlines import Deadlines

once = gossip.sim.test(seeds=1)


class Calls:
    """Calls that take `seconds` each. `began` has their numbers."""

    def __init__(self, places, timeout, more_places=0, seconds=1):
        self.queue = CallQueue(places, timeout, more_places)
        self.timeout, self.seconds, self.began, self.tasks = timeout, seconds, [], []

    async def add(self, count=1, size=0, pause=0.001):
        for _ in range(count):
            self.tasks.append(asyncio.create_task(self._call(len(self.tasks), size)))
        await asyncio.sleep(pause)

    async def _call(self, number, size):
        if not self.queue.enter_now(size):
            await self.queue.enter(time.monotonic() + self.timeout, size)
        self.began.append(number)
        await asyncio.sleep(self.seconds)
        self.queue.leave(size)


@once
async def test_further_places_are_given_only_while_their_bytes_fit(world):
    calls = Calls(2, 60, more_places=3)
    for _ in range(2):  # the second round shows that all bytes were given back
        await calls.add(4, limits.WINDOW_BYTES)
        assert (calls.queue.running, calls.queue.waiting) == (2, 2)
        await asyncio.gather(*calls.tasks)
        await calls.add(6, limits.WINDOW_BYTES // 4)
        assert (calls.queue.running, calls.queue.waiting) == (4, 2)
        await asyncio.gather(*calls.tasks)
        await calls.add(12)
        assert (calls.queue.running, calls.queue.waiting) == (5, 7)
        await asyncio.sleep(1)
        assert (calls.queue.running, calls.queue.waiting) == (5, 2)
        await asyncio.gather(*calls.tasks)
    assert calls.began == [*range(44)]


@pytest.mark.parametrize(("count", "is_overloaded"), [(8, False), (9, True)])
@once
async def test_a_queue_is_overloaded_if_its_calls_cannot_all_begin_in_time(
    world, count, is_overloaded
):
    calls = Calls(1, 9.5)
    await calls.add(1 + count)
    assert not calls.queue.overloaded  # no rate is known yet
    await asyncio.sleep(1)
    assert calls.queue.overloaded == is_overloaded
    await asyncio.sleep(count - 2)
    assert calls.queue.overloaded == is_overloaded
    await asyncio.sleep(1)
    assert not calls.queue.overloaded
    assert calls.began == [*range(1 + count)]  # one burst keeps its order


@once
async def test_the_calls_that_run_count_towards_the_wait(world):
    calls = Calls(3, 2, seconds=100)
    await calls.add(3 + 7)
    await asyncio.sleep(0.65)
    calls.queue.leave()
    await asyncio.sleep(0.001)
    assert calls.queue.overloaded  # 7 alone would need 1.5 s, with 2 more it is 1.95 s


@once
async def test_a_long_backlog_that_can_begin_in_time_keeps_its_order(world):
    calls = Calls(1, 60, seconds=0.1)
    await calls.add(150)
    for _ in range(90):
        await calls.add(pause=1 / 9)
    await asyncio.gather(*calls.tasks)
    assert calls.began == [*range(240)]


@once
async def test_one_slow_call_at_the_start_does_not_leave_a_queue_overloaded(world):
    calls = Calls(1, 10)
    await calls.add(100)
    calls.seconds = 0.02
    await asyncio.sleep(1.01)
    assert calls.queue.overloaded
    await asyncio.sleep(0.5)
    assert not calls.queue.overloaded
    await calls.add(10)
    await asyncio.gather(*calls.tasks)
    assert calls.began == [*range(110)]


@once
async def test_under_overload_recent_calls_begin_first_and_then_the_newest(world):
    calls = Calls(1, 4)
    await calls.add(3, pause=0.3)
    await calls.add(2, pause=0.3)
    await calls.add(1, pause=0.2)
    await calls.add(1)
    await asyncio.gather(*calls.tasks)
    assert calls.began == [0, 5, 6, 4, 3, 2, 1]


@once
async def test_overload_ends_when_the_last_waiting_call_gives_up(world):
    calls = Calls(1, 1)
    await calls.add(4)
    await asyncio.sleep(1)
    for task, waiting in zip(calls.tasks[2:], (1, 0), strict=True):
        task.cancel()
        await asyncio.wait([task])
        assert (calls.queue.waiting, calls.queue.overloaded) == (waiting, bool(waiting))


@pytest.mark.parametrize("steps", range(4))
@once
async def test_a_call_that_is_cancelled_at_any_step_keeps_no_place(world, steps):
    queue = CallQueue(1, 10)
    assert queue.enter_now()
    waiting = asyncio.create_task(queue.enter(time.monotonic() + 10))
    await asyncio.sleep(0.1)
    queue.leave()
    assert not queue.enter_now()  # it would overtake
    for _ in range(steps):
        await asyncio.sleep(0)
    has_place = not waiting.cancel()
    await asyncio.sleep(0.1)
    assert (queue.running, queue.waiting) == (has_place, 0)


@pytest.mark.parametrize(
    ("reading", "estimate"), [(605, 610), (615, 615), (595, 605), (float("nan"), 610)]
)
@once
async def test_a_late_reading_moves_the_estimate_only_as_far_as_it_proves(world, reading, estimate):
    callee = Callee(500.0)
    await asyncio.sleep(100)
    callee.renew()
    await asyncio.sleep(10)
    callee.on_reading(reading)
    assert callee.clock_at(time.monotonic()) == pytest.approx(estimate)


@pytest.mark.parametrize(
    ("reading", "estimate"),
    [(499, 499), (498.5, 500), (500.5, 500.5), (497.5, 497.5), (float("nan"), 500)],
)
@once
async def test_only_a_reading_that_contradicts_the_estimate_corrects_it(world, reading, estimate):
    callee, now = Callee(500.0), time.monotonic()
    callee.correct(reading, sent=now - (0.5 if reading == 499 else 2))
    assert callee.clock_at(now) == pytest.approx(estimate)


@once
async def test_each_task_is_cancelled_at_its_deadline_unless_it_was_removed(world):
    loop, ended = asyncio.get_running_loop(), {}
    deadlines, began = Deadlines(loop), loop.time()

    async def work(deadline):
        deadlines.add(task := asyncio.current_task(), began + deadline)
        try:
            await asyncio.sleep(4)
        except asyncio.CancelledError:
            assert deadlines.remove(task)
        else:
            assert not deadlines.remove(task)
        ended[deadline] = round(loop.time() - began, 3), task.cancelling()

    await asyncio.gather(*map(work, (3, 1, 5, 1.01)))
    assert ended == {1: (1, 0), 1.01: (1.01, 0), 3: (3, 0), 5: (4, 0)}
