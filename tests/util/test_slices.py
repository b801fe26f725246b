"""The lengths of slices, by a clock that only the work moves."""

import asyncio
from types import SimpleNamespace

import pytest

from gossip._io import slices
from gossip._io.slices import Pace, Sliced, free_in_slices

ITEM_MS = 0.01


class Loop:
    """Notes the milliseconds that the work takes in each turn, beside those of the host."""

    def __init__(self):
        self.now = 0.0
        self.turns = []

    def spend(self, ms=ITEM_MS):
        self.now += ms / 1000

    async def run(self, *works, host=lambda turn: 0):
        done = asyncio.gather(*works)
        while not done.done():
            self.spend(host(len(self.turns)))
            began = self.now
            await asyncio.sleep(0)
            self.turns.append((self.now - began) * 1000)
        await done
        return [ms for ms in self.turns if ms]

    async def work(self, items, **options):
        pace = Pace(**options)
        for _ in range(items):
            self.spend()
            if pace.is_over():
                await pace.next_turn()


@pytest.fixture
def loop(monkeypatch):
    loop = Loop()
    monkeypatch.setattr(slices, "time", SimpleNamespace(perf_counter=lambda: loop.now))
    return loop


def about(ms):
    return pytest.approx(ms, rel=0.1, abs=0.15)


@pytest.mark.parametrize("pieces", [1, 12])
@pytest.mark.parametrize(("host_ms", "ms"), [(0, 0.5), (0.9, 0.5), (10, 5)])
async def test_all_work_shares_half_a_millisecond_or_half_the_hosts_time(loop, pieces, host_ms, ms):
    works = [loop.work(6000 // pieces) for _ in range(pieces)]
    turns = await loop.run(*works, host=lambda turn: host_ms)
    assert turns[5] == about(ms)
    assert max(turns[1:]) == about(ms)


async def test_one_long_turn_of_the_host_lengthens_no_slice(loop):
    assert max(await loop.run(loop.work(1000), host=lambda turn: 50 * (turn == 5))) == about(0.5)


@pytest.mark.parametrize("every", [2, 3, 8])
@pytest.mark.parametrize(("urgent", "share"), [(False, 0.5), (True, 2)])
async def test_work_keeps_its_share_beside_long_and_short_turns(loop, every, urgent, share):
    work = loop.work(100_000, urgent=urgent)
    turns = await loop.run(work, host=lambda turn: 10 * (turn % every == 0))
    assert 0.7 * share < sum(turns) / (10 * len(turns) / every) < 1.1 * share


async def test_a_host_that_was_busy_long_ago_lengthens_no_slice(loop):
    pace = Pace(urgent=True)

    async def burst():
        pace.begin()
        for _ in range(5000):
            loop.spend()
            if pace.is_over():
                await pace.next_turn()

    await loop.run(burst(), host=lambda turn: 5)
    loop.spend(60_000)
    loop.turns.clear()
    assert max(await loop.run(burst())) == about(0.5)


async def test_a_slice_has_a_longest_time(loop, monkeypatch):
    monkeypatch.setattr(slices, "SLICE_ITEMS_MAX", 10_000)
    assert max(await loop.run(loop.work(20_000), host=lambda turn: 500)) == about(50)


async def test_urgent_work_gets_twice_the_hosts_time_beside_other_work(loop):
    works = loop.work(2000), loop.work(5000, urgent=True)
    assert (await loop.run(*works, host=lambda turn: 4))[4] == about(1 + 8)


async def test_work_at_once_takes_one_turn(loop):
    assert len(await loop.run(loop.work(5000, at_once=True))) == 1


async def test_a_delay_does_not_count_as_work_of_the_host(loop, monkeypatch):
    async def sleep(seconds):
        loop.now += seconds

    monkeypatch.setattr(slices.asyncio, "sleep", sleep)
    pace = Pace()
    for _ in range(3):
        await pace.next_turn(0.02)
    loop.spend(0.6)
    assert pace.is_over()


async def test_cancelled_work_leaves_its_share_to_the_others(loop):
    cancelled = asyncio.create_task(loop.work(1000))
    await asyncio.sleep(0)
    cancelled.cancel()
    assert (await loop.run(loop.work(1000)))[5] == about(0.5)


@pytest.mark.parametrize("step_ms", [0.02, 0.2])
async def test_the_first_steps_of_tasks_count_as_part_of_their_slice(loop, step_ms):
    async def step():
        loop.spend(step_ms)

    async def start_all():
        pace, tasks = Pace(), []
        for _ in range(500):
            pace.add_task()
            tasks.append(asyncio.create_task(step()))
            loop.spend()
            if pace.is_over():
                await pace.next_turn()

    assert max((await loop.run(start_all()))[2:]) < 0.5 + step_ms


@pytest.mark.parametrize(("step_ms", "ms"), [(0.1, 5), (2, 25)])
async def test_a_busy_loop_starts_cheap_tasks_by_count_and_costly_ones_by_time(loop, step_ms, ms):
    async def step():
        loop.spend(step_ms)

    async def start_all():
        pace, tasks = Pace(tasks_max=50), []
        for _ in range(500):
            pace.add_task()
            tasks.append(asyncio.create_task(step()))
            if pace.is_over():
                await pace.next_turn()

    assert (await loop.run(start_all(), host=lambda turn: 50))[5] == about(ms)


async def test_callbacks_get_the_same_slices(loop):
    pace, done, items = Pace(), asyncio.Event(), [*range(5000)]

    def work():
        while items:
            items.pop()
            loop.spend()
            if pace.is_over():
                return pace.call_soon(work)
        done.set()

    work()
    assert (await loop.run(done.wait(), host=lambda turn: 10))[3] == about(5)


@pytest.mark.parametrize("collect", [list, lambda values: dict(enumerate(values))])
async def test_dropped_values_are_freed_in_slices(loop, collect):
    class Value:
        def __del__(self):
            loop.spend()

    async def until_empty():
        while values:
            await asyncio.sleep(0)

    values = collect(Value() for _ in range(500))
    free_in_slices(values)
    assert len(values) > 400
    assert max(await loop.run(until_empty())) == about(0.5)


async def test_while_the_clock_stands_still_a_count_ends_the_slice(loop):
    asyncio.get_running_loop().call_soon(loop.spend)
    seen = [loop.now > 0 async for _ in Sliced(range(2 * slices.SLICE_ITEMS_MAX))]
    assert seen.index(True) == slices.SLICE_ITEMS_MAX


async def test_an_item_is_taken_after_the_pause_before_it(monkeypatch):
    monkeypatch.setattr(slices, "SLICE_ITEMS_MAX", 0)
    items = ["old"]
    asyncio.get_running_loop().call_soon(items.__setitem__, 0, "new")
    assert [each async for each in Sliced(items)] == ["new"]
