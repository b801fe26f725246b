"""`App.every`: schedules, overlaps, errors and metrics."""

import asyncio
import re
import sys
import time
from datetime import datetime, timedelta
from functools import partial
from typing import Any

import pytest

import gossip
import gossip.blocking
import gossip.consensus
import gossip.consensus.blocking
import gossip.sim
from gossip._app.jobs.schedule import Schedule
from tests.app.pool import Pool, on
from tests.support.manual import block

GROUP = partial(gossip.consensus.Group, directory="raft", expect=1)
EACH_WAY = pytest.mark.parametrize("group", [None, GROUP], ids=["owner", "group"])


async def start(world, code, when, **options):
    [worker] = await Pool(world, lambda app, _: app.every(when, **options)(code)).add()
    worker.stats = lambda: worker.node.stats().apps["test"]["job"][code.__name__]
    return worker


@pytest.mark.parametrize(
    ("when", "zone", "after", "slots"),
    [
        (timedelta(hours=1), "UTC", "2026-03-29T00:10Z", ["03-29T01:00", "03-29T02:00"]),
        ("0 3 * * MON", "UTC", "2026-03-23T03:00Z", ["03-30T03:00", "04-06T03:00"]),
        ("@hourly", "UTC", "2026-03-29T00:10Z", ["03-29T01:00", "03-29T02:00"]),
        ("@daily", "Europe/Paris", "2026-03-28T12:00Z", ["03-29T00:00", "03-30T00:00"]),
        ("@midnight", "UTC", "2026-03-28T12:00Z", ["03-29T00:00", "03-30T00:00"]),
        ("@weekly", "UTC", "2026-03-23T12:00Z", ["03-29T00:00", "04-05T00:00"]),
        ("@monthly", "UTC", "2026-03-23T12:00Z", ["04-01T00:00", "05-01T00:00"]),
        ("@YEARLY", "UTC", "2026-03-23T12:00Z", ["01-01T00:00", "01-01T00:00"]),
        ("0 5 3 * * *", "UTC", "2026-03-23T12:00Z", ["03-24T03:05", "03-25T03:05"]),
        # In Paris 2:30 does not exist on 29 March, and exists twice on 25 October.
        ("30 2 * * *", "Europe/Paris", "2026-03-28T12:00Z", ["03-29T03:00", "03-30T02:30"]),
        ("30 2 * * *", "Europe/Paris", "2026-10-24T12:00Z", ["10-25T02:30", "10-26T02:30"]),
        ("30 2 * * *", "Europe/Paris", "2026-10-25T01:10Z", ["10-26T02:30", "10-27T02:30"]),
        ("0 30 2 * * *", "Europe/Paris", "2026-03-28T12:00Z", ["03-29T03:00", "03-30T02:30"]),
        ("0 30 2 * * *", "Europe/Paris", "2026-10-24T12:00Z", ["10-25T02:30", "10-26T02:30"]),
        ("9 30 2 * * *", "Europe/Paris", "2026-03-29T01:00Z", ["03-29T03:00:09", "03-30T02:30:09"]),
        ("9 30 2 * * *", "Europe/Paris", "2026-10-25T00:30Z", ["10-25T02:30:09", "10-26T02:30:09"]),
        ("0 30 0/1 * * *", "Europe/Paris", "2026-10-25T00:00Z", ["10-25T02:30", "10-25T02:30"]),
    ],
)
def test_the_slots_follow_the_schedule(when, zone, after, slots):
    schedule, slot = Schedule(when, zone), int(datetime.fromisoformat(after).timestamp() * 1000)
    for expected in slots:
        slot = schedule.after(slot)
        assert f"{schedule.as_datetime(slot):%m-%dT%H:%M:%S}".removesuffix(":00") == expected


@pytest.mark.parametrize("kind", [gossip.App, gossip.blocking.App])
@pytest.mark.parametrize(
    ("when", "options", "code", "text"),
    [
        (print, {}, None, r"as in @app.every\(60\)"),
        (0, {}, None, "from 0.1 s to a year"),
        (float("nan"), {}, None, "from 0.1 s to a year"),
        ("61 * * * *", {}, None, "not a cron expression: Bad minute"),
        ("0 3 * * *", {"timezone": "Paris"}, None, "such as 'Europe/Paris'"),
        (60, {"timezone": "Europe/Paris"}, None, "needs a cron expression"),
        (60, {"grace": 0}, lambda: None, "grace must be"),
        ("@reboot", {}, None, "is none of @yearly"),
        (60, {"timeout": 0}, lambda: None, "timeout must be"),
        (60, {"timeout": "5"}, lambda: None, "timeout must be"),
        (60, {"group": "raft"}, lambda: None, "group must be a Group"),
        (60, {}, lambda one, two: None, "no argument, or one"),
        (60, {}, lambda: (yield), "is a generator"),
    ],
)
def test_a_wrong_declaration_is_refused(kind, when, options, code, text):
    with pytest.raises(gossip.ArgumentError, match=text):
        kind("shop").every(when, **options)(code)


def test_a_cron_expression_names_the_package_that_it_needs(monkeypatch):
    monkeypatch.setitem(sys.modules, "cronsim", None)
    with pytest.raises(ImportError, match=r"extra \[cron\]"):
        gossip.App("shop").every("0 3 * * *")


@EACH_WAY
@pytest.mark.parametrize("overlap", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_slow_job_overlaps_only_if_asked_and_else_skips(world, overlap, group, caplog):
    delays, running = [], []

    async def slow(slot):
        delays.append(time.time() - slot.timestamp())
        running.append(worker.stats()["running"])
        await asyncio.sleep(2.5)

    worker = await start(world, slow, 1, overlap=overlap, grace=4, group=group)
    await asyncio.sleep(15)
    assert 0 <= min(delays) <= max(delays) < 4.5
    assert (max(running) >= 3) if overlap else (max(running) == 1)
    assert bool(worker.stats()["skips_total"]) == ("job slow skips" in caplog.text) != overlap


@EACH_WAY
@gossip.sim.test(seeds=1)
async def test_a_run_that_fails_is_logged_and_the_next_slot_runs(world, group, caplog):
    errors = [SystemExit(1), StopIteration(), KeyError("price")]

    def fragile():
        if errors:
            raise errors.pop()

    worker = await start(world, fragile, 2, group=group)
    await world.until(lambda: worker.stats()["last_success_timestamp_seconds"])
    assert (worker.stats()["runs_total"], worker.stats()["exceptions_total"]) == (4, 3)
    assert caplog.text.count("job fragile failed in the slot") == 3
    assert "KeyError: 'price'" in caplog.text


@gossip.sim.test(seeds=1)
async def test_a_run_whose_task_group_fails_is_logged_as_any_other(world, caplog):
    async def fetch():
        await asyncio.sleep(0.1)
        raise KeyError("price")

    async def fragile():
        async with asyncio.TaskGroup() as group:
            group.create_task(fetch())

    worker = await start(world, fragile, 2)
    await world.until(lambda: worker.stats()["runs_total"] == 2)
    assert worker.stats()["exceptions_total"] == 1
    assert "KeyError: 'price'" in caplog.text


@EACH_WAY
@pytest.mark.parametrize("overlap", [False, True])
@gossip.sim.test(seeds=1)
async def test_a_stopping_worker_finishes_its_run_and_starts_no_other(world, overlap, group):
    steps = []

    async def slow():
        steps.append("began")
        await asyncio.sleep(12)
        steps.append("ended")

    worker = await start(world, slow, 10, overlap=overlap, group=group)
    await world.until(lambda: steps)
    await world.stop(worker.host)
    assert steps == ["began", "ended"]


@EACH_WAY
@gossip.sim.test(seeds=1)
async def test_the_last_worker_stops_at_once_if_no_slot_is_near(world, group):
    worker = await start(world, lambda: None, "17 3 29 2 *", group=group)
    await asyncio.sleep(3)
    began = world.now
    await world.stop(worker.host)
    assert world.now - began < 1


@gossip.sim.test(seeds=1)
async def test_only_members_that_serve_and_declare_a_job_run_it(world):
    names = set()

    def declare(app, worker):
        app.every(1)(lambda: names.add(worker.name))

    pool = Pool(world, declare)
    await pool.add(2, serve=False)
    await pool.add(declare=lambda app, _: app.every(1)(time.time))
    [server] = await pool.add()
    await asyncio.sleep(3)
    assert names == {server.name}


@gossip.sim.test(seeds=1)
async def test_the_next_worker_of_a_machine_takes_over_its_group(world):
    runs = []

    async def worker(name):
        app = gossip.App("shop")
        app.every(1, group=GROUP)(lambda slot: runs.append((int(slot.timestamp()), name)))
        async with gossip.Node(name) as node, app.run(node):
            await asyncio.sleep(6 if name == "first" else 12)

    await asyncio.gather(worker("first"), worker("second"))
    slots, names = zip(*runs, strict=True)
    assert slots == tuple(range(slots[0], slots[-1] + 1))
    assert (names[0], names[-1]) == ("first", "second")


@gossip.sim.test(seeds=1)
async def test_a_node_does_not_wait_for_a_folder_that_it_uses_itself(world):
    async with gossip.Node("a") as node:
        async with GROUP(node):
            with pytest.raises(gossip.consensus.EngineError, match="already has a group in"):
                await GROUP(node).start()
        async with GROUP(node) as group:
            await group.wait_for_leader()


@gossip.sim.test(seeds=1)
async def test_a_lost_lead_interrupts_its_run_before_the_next_begins(world, caplog):
    running = []

    def declare(app, worker):
        @app.every(1, group=partial(GROUP, expect=3))
        async def endless():
            running.append(worker)
            try:
                await world.until(lambda: worker.stopping, within=100, step=1)
            finally:
                running.remove(worker)

    await Pool(world, declare).add(3)
    await world.until(lambda: running)
    [first] = running
    world.partition([], [first.host])
    await world.until(lambda: running and running[-1] is not first)
    assert len(running) == 1
    assert "job endless was interrupted" in caplog.text


@gossip.sim.test(seeds=1)
async def test_a_started_group_stays_open_and_a_bad_last_slot_is_reported(world, caplog):
    app, runs = gossip.App("shop"), []
    async with gossip.Node("a") as node, GROUP(node) as group:

        @app.every(1, group=group)
        async def bill():
            runs.append(time.time())

        for value, text in [(b"soon", "holds no slot"), (b"9" * 15, "a clock is or was wrong")]:
            await group.map.set("jobs/shop/bill", value)
            async with app.run(node):
                await world.until(lambda text=text: text in caplog.text)
        assert not runs
        await group.map.delete("jobs/shop/bill")
        async with app.run(node):
            await world.until(lambda: runs)


@pytest.mark.parametrize(
    ("groups", "text"),
    [
        ([GROUP, partial(GROUP)], "the same object"),
        ([str], "must give a gossip.consensus.Group"),
        (
            [partial(gossip.consensus.blocking.Group, directory="raft")],
            "use gossip.consensus.Group",
        ),
    ],
)
@gossip.sim.test(seeds=1)
async def test_a_wrong_group_is_refused_at_the_start(world, groups, text):
    app = gossip.App("shop")
    for group, code in zip(groups, [lambda: None, datetime.now], strict=False):
        app.every(1, group=group)(code)
    async with gossip.Node("a") as node:
        with pytest.raises(gossip.ArgumentError, match=text):
            await app.run(node).__aenter__()


@gossip.sim.test(seeds=1)
async def test_the_job_of_the_manual_runs_each_slot_once(world, capsys):
    async def worker(name):
        module = {"__name__": __name__}
        exec(block("docs/recipes/periodic-job.md", "FastAPI("), module)
        async with gossip.Node(name, seeds=["w0", "w1"]) as node, module["shop"].run(node):
            await asyncio.Event().wait()

    hosts = [await world.run(worker, f"w{number}") for number in range(3)]
    for host in hosts:
        await asyncio.sleep(4)
        await world.stop(host)
        await world.restart(host)
    slots = [int(slot) for slot in re.findall(r"report (\d+)", capsys.readouterr().out)]
    assert len(slots) >= 5
    assert slots == [*range(slots[0], slots[-1] + 1, 2)]


@gossip.sim.test(seeds=1)
async def test_a_stop_waits_for_its_group_but_its_entries_do_not(world):
    closed = []

    class SlowToClose(gossip.consensus.Group):
        async def close(self):
            await asyncio.sleep(5)
            await super().close()
            closed.append(self)

    def declare(app, worker):
        entries = gossip.Entries[Any, Any]()
        worker.entries = entries.local

        @app.every(60, group=partial(SlowToClose, directory="raft", expect=1))
        async def job():
            pass

        @app.function(handover=entries)
        async def add(key: str) -> None:
            entries[key] = 1

        worker.add = add

    first, second = await Pool(world, declare).add(2)
    for number in range(20):
        await on(first, first.add.at_owner(str(number)))
    assert first.entries
    stop = asyncio.create_task(world.stop(first.host))
    await world.until(lambda: len(second.entries) == 20)
    assert not closed
    await stop
    assert closed
