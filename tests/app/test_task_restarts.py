"""When a task that has raised or returned is restarted, and when that is reported."""

import asyncio

import pytest

import gossip.sim
from tests.app.fleet import DEVICES, forever, pool_with, problems, stats
from tests.app.pool import Pool, on

story = gossip.sim.test(seeds=1)


async def after_attempts(world, durations, *, raises=True, **options):
    """Runs a task whose attempts end after these times. When its next attempt has begun, returns
    the worker and the delay before that attempt."""
    remaining, ends, works = [*durations], [], asyncio.Event()

    async def attempt(worker):
        if not remaining:
            works.set()
            await forever()
        await asyncio.sleep(remaining.pop(0))
        ends.append(world.now)
        if raises:
            raise OSError

    [worker] = await pool_with(world, attempt, **options).add()
    await asyncio.wait_for(works.wait(), sum(durations) + 60)
    return worker, world.now - ends[-1]


@pytest.mark.parametrize(("seconds", "shortest"), [(59, 8), (61, 1)])
@story
async def test_the_delay_is_reset_after_a_minute(world, seconds, shortest):
    _, delay = await after_attempts(world, [0, 0, 0, seconds])
    assert shortest <= delay <= 1.5 * shortest


@story
async def test_tasks_that_fail_together_restart_at_different_times(world):
    starts = []

    async def fail(worker, key):
        starts.append(world.now)
        raise OSError

    await pool_with(world, fail, keys=range(50)).add()
    await world.until(lambda: len(starts) == 100)
    assert 0.4 < starts[99] - starts[50] <= 0.5


@pytest.mark.parametrize(
    ("durations", "is_reported"),
    [
        ([0, 0], False),
        ([0, 0, 0], True),
        ([0, 0, 61], False),
        ([0, 500, 890, 0], True),
        ([0, 500, 910, 0], False),
    ],
    ids=str,
)
@story
async def test_the_third_failure_without_a_recovery_is_reported(world, durations, is_reported):
    worker, _ = await after_attempts(world, durations)
    await asyncio.sleep(3)
    assert len(problems(worker)) == stats(worker)["failing"] == is_reported


@pytest.mark.parametrize(("seconds", "recovery"), [(0, 60), (127, 254)])
@story
async def test_the_problem_ends_when_the_task_has_recovered(world, seconds, recovery):
    worker, _ = await after_attempts(world, [seconds] * 3)
    await asyncio.sleep(recovery - 1)
    assert problems(worker)
    await asyncio.sleep(4)
    assert not problems(worker)


@pytest.mark.parametrize(("seconds", "reports"), [(59, 1), (61, 0)])
@story
async def test_with_restart_always_only_quick_returns_are_reported(world, seconds, reports):
    worker, _ = await after_attempts(world, [seconds] * 3, raises=False, restart="always")
    await asyncio.sleep(3)
    assert str(problems(worker)).count("keeps returning") == reports
    assert stats(worker)["exceptions_total"] == 0


async def return_at_once(worker, key):
    pass


@pytest.mark.parametrize(("restart", "warnings"), [(None, 1), ("on-failure", 0)])
@story
async def test_only_an_unexpected_return_is_logged(world, caplog, restart, warnings):
    [worker] = await pool_with(world, return_at_once, keys=DEVICES, restart=restart).add()
    await asyncio.sleep(10)
    assert caplog.text.count("has returned, and stays ended") == warnings
    assert (stats(worker)["starts_total"], problems(worker)) == (len(DEVICES), [])


@story
async def test_the_task_of_an_entry_returns_without_a_warning(world, caplog):
    def declare(app, worker):
        rooms = gossip.Entries[str, int]()

        @app.function(handover=rooms)
        async def replace(room: str) -> None:
            rooms[room] = rooms.get(room, 0) + 1

        @app.task(keys=rooms)
        async def poll(room):
            pass

        worker.replace = replace

    [worker] = await Pool(world, declare).add()
    for _ in range(2):
        await on(worker, worker.replace.at_owner("a"))
        await asyncio.sleep(2)
    assert stats(worker)["returned"] == stats(worker)["starts_total"] == 1
    assert "has returned" not in caplog.text


@story
async def test_a_returned_task_runs_again_when_its_key_is_removed_and_added(world):
    lists = [["a"], [], ["a"]]
    [worker] = await pool_with(world, return_at_once, keys=lists.pop).add()
    await asyncio.sleep(61)
    assert (stats(worker)["starts_total"], stats(worker)["returned"]) == (2, 1)
