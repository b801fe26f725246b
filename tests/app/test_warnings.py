"""Faults that stop nothing are named: a worker without the store, and code that keeps raising."""

import asyncio
import logging
import traceback
from functools import partial

import pytest

import gossip
import gossip.sim
from gossip._app import limits
from tests.app.jobs import STORE, Job
from tests.app.pool import Pool, on


def problems(worker):
    return [
        (each.code, each.text) for each in worker.host.process.context.run(worker.node.problems)
    ]


def warnings(caplog):
    return [each for each in caplog.records if each.levelno >= logging.WARNING]


def with_store(store, app, worker):
    worker.settings = {"store": store}


@pytest.mark.slow
@gossip.sim.test(seeds=1)
async def test_a_worker_without_the_store_is_named_if_it_outlasts_a_deploy(
    world, monkeypatch, caplog
):
    monkeypatch.setattr("gossip._app.peers.storeless_peers.DEPLOY_SECONDS", 10)
    monkeypatch.setattr("gossip._io.limits.PROBLEM_SECONDS", 15)
    storeless = partial(with_store, None)
    pool = Pool(world, partial(with_store, STORE))
    [old], [new] = await pool.add(1, storeless), await pool.add()
    await pool.add(1, storeless, serve=False)
    await asyncio.sleep(5)
    await pool.stop(old)
    await asyncio.sleep(10)
    assert (problems(new), "has a store" in caplog.text) == ([], False)
    [stray] = await pool.add(1, storeless)
    await asyncio.sleep(40)
    [(code, text)] = problems(new)
    assert (code, f"there is none at {stray.name}: " in text) == ("no-store", True)
    assert caplog.text.count("has a store") == 1
    await pool.stop(stray)
    await world.until(lambda: not problems(new), within=2)


@gossip.sim.test(seeds=1)
async def test_a_job_that_keeps_raising_is_a_problem_until_it_succeeds(world, monkeypatch):
    async def fail():
        raise ConnectionError("a secret")

    monkeypatch.setattr("gossip._io.limits.PROBLEM_SECONDS", 3)
    job = Job(world, 10)
    [old] = await job.pool.add()
    await job.next_run()
    succeed, job.work = job.work, fail
    await job.next_run(), await job.next_run(), await asyncio.sleep(2)
    assert problems(old) == []
    await job.next_run()
    [new] = await job.pool.add()
    await asyncio.sleep(5)
    [(code, text)] = problems(new)
    assert (code, "secret" in text, problems(old)) == ("job-error", False, problems(new))
    assert "job report has failed 3 times in a row, and last raised ConnectionError at w0" in text
    job.work = succeed
    await job.next_run(), await asyncio.sleep(1.1)
    assert problems(old) == problems(new) == []


class Declared(Exception):
    pass


def raising(app, worker):
    def deep_inside(kind):
        known = {"declared": Declared(), "unsendable": Declared(object())}
        raise known.get(kind) or type(kind, (Exception,), {})()

    @app.function(raises=Declared)
    async def fail(kind: str) -> None:
        deep_inside(kind)

    @app.cache(ttl=1, at_owner=True)
    async def load(key: int) -> None:
        deep_inside("Missing")

    async def call(kind):
        with pytest.raises((gossip.RemoteError, Declared)) as raised:
            await on(worker, fail.at_owner(kind))
        return raised.value

    worker.call, worker.load = call, load


@gossip.sim.test(seeds=1)
async def test_a_traceback_is_a_warning_once_a_minute_and_does_not_reach_the_caller(world, caplog):
    caplog.set_level(logging.INFO, "gossip")
    [worker] = await Pool(world, raising).add()
    errors = [await worker.call(kind) for kind in ("Often", "Often", "Rare", "Often")]
    await asyncio.sleep(61)
    await worker.call("Often")
    assert [each.exc_info[0].__name__ for each in warnings(caplog)] == ["Often", "Rare", "Often"]
    assert "w0: app test function fail raised Often" in warnings(caplog)[0].message
    assert "deep_inside" in warnings(caplog)[0].exc_text
    assert caplog.messages.count("w0: fail raised an exception") == 5
    assert "deep_inside" not in "".join(traceback.format_exception(errors[0]))
    assert problems(worker) == []


@gossip.sim.test(seeds=1)
async def test_declared_exceptions_are_quiet_and_many_classes_are_no_flood(world, caplog):
    [worker] = await Pool(world, raising).add()
    await worker.call("declared"), await worker.call("unsendable")
    assert not any(each.exc_info for each in warnings(caplog))
    caplog.clear()
    for number in range(2 * limits.EXCEPTION_WARNINGS_MAX):
        await worker.call(f"Error{number}")
    assert len(warnings(caplog)) == limits.EXCEPTION_WARNINGS_MAX


@gossip.sim.test(seeds=1)
async def test_the_owner_of_a_key_warns_of_a_load_that_has_raised(world, caplog):
    workers = await Pool(world, raising).add(2)
    await asyncio.sleep(1)
    await asyncio.gather(*(on(it, it.load.get(1)) for it in workers), return_exceptions=True)
    [warning] = warnings(caplog)
    assert "function load raised Missing" in warning.message
