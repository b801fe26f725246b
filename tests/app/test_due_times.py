"""Which values of `due` are times, which call fails for any other, and the order of repeats."""

import asyncio
import time
from datetime import date, datetime, timedelta

import pytest

import gossip
import gossip.sim
from tests.app.counters import URL
from tests.app.pool import Pool, on

once = gossip.sim.test(seeds=1, within=7200)
each_store = pytest.mark.parametrize("store", [URL, ""], ids=["store", "memory"])
DAY = date(2030, 1, 1)


async def start_reminders(world, store=""):
    """Returns the worker. `worker.sent` has the time of each reminder's successful call."""

    def declare(app, worker):
        worker.settings = {"store": store}
        worker.sent = {}
        worker.is_down = True
        reminders = gossip.Entries[str, list[datetime | date | float]]()

        @app.function(handover=reminders, serial=True)
        async def plan(key: str, at: datetime | date | float) -> None:
            reminders[key] = [at]

        @app.function(handover=reminders, serial=True)
        def plan_in_thread(key: str, at: date) -> None:
            reminders[key] = [at]

        @app.function(handover=reminders, serial=True)
        async def plan_in_steps(key: str, at: float) -> None:
            reminders[key] = []
            await asyncio.sleep(5)
            reminders[key].append(at)

        @app.function(handover=reminders, serial=False)
        async def plan_without_turn(key: str, at: date) -> None:
            reminders[key] = [at]

        @app.function(handover=reminders, serial=True)
        async def cancel(key: str) -> None:
            del reminders[key]

        @app.function(handover=reminders, serial=False)
        async def show(key: str, after: float = 0) -> int:
            await asyncio.sleep(after)
            return len(reminders[key])

        @app.function(handover=reminders, serial=True, concurrency=2, due=lambda times: times[0])
        async def remind(key: str) -> None:
            if key.startswith("failing") and worker.is_down:
                await asyncio.sleep(4)
                raise ConnectionError
            worker.sent[key] = time.time()
            del reminders[key]

        others = gossip.Entries[str, int]()

        @app.function(handover=others)
        async def count(key: str) -> None:
            others[key] = 1

        functions = locals()
        worker.call = lambda name, *args: on(worker, functions[name].at_owner(*args))

    [worker] = await Pool(world, declare).add()
    return worker


@pytest.fixture(params=["EST5", "JST-9"])
def local_zone(request):
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("TZ", request.param)
        time.tzset()
        yield
    time.tzset()


@once
async def test_a_time_without_a_zone_is_local_time(world, local_zone):
    worker = await start_reminders(world)
    began = time.time()
    await worker.call("plan", "k", datetime.fromtimestamp(began) + timedelta(minutes=10))
    await asyncio.sleep(700)
    assert worker.sent == {"k": pytest.approx(began + 600, abs=0.1)}


@once
async def test_the_first_and_the_last_datetime_mean_now_and_never(world, local_zone):
    worker = await start_reminders(world)
    await worker.call("plan", "now", datetime.min)
    await worker.call("plan", "never", datetime.max)
    await asyncio.sleep(1)
    assert [*worker.sent] == ["now"]


@pytest.mark.parametrize("function", ["plan", "plan_in_thread", "plan_without_turn"])
@each_store
@once
async def test_a_call_that_replaces_a_time_with_a_date_fails(world, store, function):
    worker = await start_reminders(world, store)
    await worker.call("plan", "k", time.time() + 100)
    with pytest.raises(gossip.RemoteError, match="'k': its `due` returns a date: return a"):
        await worker.call(function, "k", DAY)


@each_store
@once
async def test_an_entry_without_a_time_can_be_read_mended_and_deleted(world, store):
    worker = await start_reminders(world, store)
    for key in "mended", "deleted":
        with pytest.raises(gossip.RemoteError):
            await worker.call("plan", key, DAY)
        assert await worker.call("show", key) == 1
        await worker.call("count", key)  # it has another dict
    await worker.call("plan", "mended", time.time())
    await worker.call("cancel", "deleted")
    await asyncio.sleep(1)
    assert [*worker.sent] == ["mended"]


@once
async def test_a_waiting_reader_does_not_hide_the_date_from_its_writer(world):
    worker = await start_reminders(world)
    reader = worker.call("show", "k", 3)
    await asyncio.sleep(1)
    with pytest.raises(gossip.RemoteError, match="returns a date"):
        await worker.call("plan", "k", DAY)
    await worker.call("plan", "k", time.time() + 100)
    assert await reader == 1


@once
async def test_a_call_does_not_fail_for_the_unfinished_change_of_another(world):
    worker = await start_reminders(world)
    writer = worker.call("plan_in_steps", "k", time.time())
    assert await worker.call("show", "k", 1) == 0
    await writer
    await world.until(lambda: worker.sent, within=1)


@once
async def test_repeats_that_could_fill_all_places_delay_another_timer_by_one_call(world):
    worker = await start_reminders(world)
    for number in range(40):
        await worker.call("plan", f"failing {number}", time.time())
    await asyncio.sleep(200)
    times = {f"healthy {number}": time.time() + 7 * number for number in range(10)}
    for key, at in times.items():
        await worker.call("plan", key, at)
    await asyncio.sleep(80)
    assert worker.sent.keys() == times.keys()
    assert max(worker.sent[key] - at for key, at in times.items()) < 4.1
    worker.is_down = False
    await world.until(lambda: len(worker.sent) == 50, within=35)
