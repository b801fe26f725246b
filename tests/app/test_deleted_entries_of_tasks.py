"""A deletion that a call has confirmed stays, whatever the entry's task still assigns."""

import asyncio
import time
from collections import Counter
from functools import partial

import pytest

import gossip
from tests.app.pool import Pool, on, story_test

STORE = "postgresql://db/site"


def sensors(app, worker, *, task, store="", initial=()):
    worker.settings = {"store": store}
    readings = gossip.Entries[str, int](initial)
    function = app.function(handover=readings, serial=True)

    @function
    async def attach(sensor: str, first: int) -> None:
        readings[sensor] = first

    @function
    async def detach(sensor: str, seconds: float = 0) -> None:
        await asyncio.sleep(seconds)
        del readings[sensor]

    @function
    async def calibrate(sensor: str) -> None:
        reading = readings.pop(sensor)
        await asyncio.sleep(0.1)
        readings[sensor] = reading + 100

    @app.function(handover=readings, serial=False)
    async def read(sensor: str) -> int | None:
        return readings.get(sensor)

    @app.function(handover=readings, serial=False)
    async def detach_all() -> None:
        readings.clear()

    @app.function(handover=readings, serial=False)
    async def detach_and_report(sensor: str) -> None:
        del readings[sensor]
        await asyncio.sleep(3)

    @app.function(handover=readings, serial=False)
    async def attach_slowly(sensor: str, first: int) -> None:
        await asyncio.sleep(0.2)
        readings[sensor] = first

    def in_a_thread(sensor, stop):
        while not stop.is_set():
            reading = readings[sensor]
            time.sleep(3)
            readings[sensor] = reading + 1

    async def in_a_clean_up(sensor):
        reading = readings[sensor]
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(1)
            readings[sensor] = reading + 1

    async def by_removal(sensor):
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(1)
            worker.found = [sensor in readings, readings.get(sensor), readings.pop(sensor, None)]
            for use in readings.__getitem__, readings.__delitem__, readings.pop:
                with pytest.raises(KeyError):
                    use(sensor)
            worker.has_cleaned_up = True

    async def takes_it_out(sensor):
        reading = readings.pop(sensor)
        await asyncio.sleep(1)
        readings[sensor] = reading + 1
        await asyncio.Event().wait()

    async def takes_it_out_once(sensor):
        readings[sensor] = readings.pop(sensor)
        await in_a_clean_up(sensor)

    async def counts_once_if_there(sensor):
        await asyncio.sleep(2)
        if sensor in readings:
            readings[sensor] += 1
        await asyncio.Event().wait()

    async def drops_its_count(sensor):
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(1)
            del readings[sensor]
            worker.found = readings[sensor]

    async def counts(sensor):
        await asyncio.sleep(2)
        readings[sensor] += 1
        await asyncio.Event().wait()

    app.task(keys=readings)(locals()[task])
    vars(worker).update(locals())


async def attached(world, task, store="", **options):
    [worker] = await Pool(world, partial(sensors, task=task, store=store, **options)).add()
    await on(worker, worker.attach.at_owner("roof", 0))
    await asyncio.sleep(0.5)
    return worker


async def final_reading(worker):
    await asyncio.sleep(5)
    return await on(worker, worker.read.at_owner("roof"))


@pytest.mark.parametrize("store", ["", STORE], ids=["memory", "store"])
@pytest.mark.parametrize("how", ["at_owner", "at_all"])
@pytest.mark.parametrize("task", ["in_a_thread", "in_a_clean_up"])
@story_test()
async def test_a_last_assignment_brings_no_entry_back_and_logs_no_traceback(
    world, caplog, task, how, store
):
    worker = await attached(world, task, store)
    call = worker.detach.at_owner("roof") if how == "at_owner" else worker.detach_all.at_all()
    await on(worker, call)
    assert await final_reading(worker) is None
    assert "ends a task: the entry 'roof'" in caplog.text
    assert "Traceback" not in caplog.text


@pytest.mark.parametrize("store", ["", STORE], ids=["memory", "store"])
@pytest.mark.parametrize("task", ["in_a_thread", "in_a_clean_up", "by_removal"])
@story_test()
async def test_the_task_of_a_deleted_entry_cannot_change_the_next_one(world, task, store):
    worker = await attached(world, task, store)
    detach = on(worker, worker.detach.at_owner("roof", 0.1))
    await asyncio.sleep(0.05)
    await asyncio.gather(detach, on(worker, worker.attach.at_owner("roof", 500)))
    assert await final_reading(worker) in (500, 501)


@pytest.mark.parametrize("task", ["in_a_clean_up", "takes_it_out_once"])
@story_test()
async def test_an_entry_that_is_created_while_the_deleting_call_runs_is_another_one(world, task):
    worker = await attached(world, task)
    detach = on(worker, worker.detach_and_report.at_owner("roof"))
    await asyncio.sleep(0.05)
    await asyncio.gather(detach, on(worker, worker.attach.at_owner("roof", 500)))
    assert await final_reading(worker) == 500


@story_test()
async def test_a_task_that_has_put_its_entry_back_has_no_right_to_do_so_again(world):
    worker = await attached(world, "takes_it_out_once")
    await on(worker, worker.detach_and_report.at_owner("roof"))
    assert await final_reading(worker) is None


@pytest.mark.parametrize("next_entry", [None, 500])
@story_test()
async def test_a_clean_up_finds_no_entry_after_the_deletion_and_runs_to_its_end(world, next_entry):
    worker = await attached(world, "by_removal")
    await on(worker, worker.detach.at_owner("roof"))
    if next_entry:
        await on(worker, worker.attach.at_owner("roof", next_entry))
    assert await final_reading(worker) == next_entry
    assert worker.found == [False, None, None]
    assert worker.has_cleaned_up


@story_test()
async def test_a_task_may_put_back_what_it_has_taken_out(world):
    assert await final_reading(await attached(world, "takes_it_out")) == 1


@story_test()
async def test_an_entry_that_a_call_takes_out_for_a_while_is_not_deleted(world):
    worker = await attached(world, "in_a_clean_up")
    calibration = on(worker, worker.calibrate.at_owner("roof"))
    await asyncio.sleep(0.05)
    assert await on(worker, worker.read.at_owner("roof")) is None  # this stops the task
    await calibration
    assert await final_reading(worker) == 1  # by its clean-up


@story_test()
async def test_the_task_of_an_entry_that_was_created_anew_may_change_it(world):
    worker = await attached(world, "counts")
    await on(worker, worker.detach.at_owner("roof"))
    await on(worker, worker.attach.at_owner("roof", 500))
    assert await final_reading(worker) == 501


@story_test()
async def test_an_entry_that_an_earlier_call_creates_anew_gets_a_task_that_finds_it(world):
    worker = await attached(world, "counts_once_if_there")
    attach = on(worker, worker.attach_slowly.at_owner("roof", 500))
    await asyncio.sleep(0.1)
    await asyncio.gather(attach, on(worker, worker.detach_and_report.at_owner("roof")))
    assert await final_reading(worker) == 501


@story_test()
async def test_a_counter_raises_no_key_error_for_the_task_of_a_deleted_entry(world):
    worker = await attached(world, "drops_its_count", initial=Counter())
    await on(worker, worker.detach.at_owner("roof"))
    await on(worker, worker.attach.at_owner("roof", 500))
    assert (await final_reading(worker), worker.found) == (500, 0)
