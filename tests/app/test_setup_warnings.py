"""The warnings of an unhandled SIGTERM, and of variables that a node ignores."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._app import setup_warnings
from tests.app.pool import Pool, on

LATER = 3 * setup_warnings.SIGTERM_CHECK_SECONDS


@pytest.fixture
def logged(monkeypatch, caplog):
    """Simulated workers count as real ones, without a handler. Returns their warnings."""
    monkeypatch.setattr(setup_warnings, "_logged", set())
    monkeypatch.setattr(setup_warnings, "_is_test", lambda _: False)
    monkeypatch.setattr(setup_warnings, "may_be_killed_by_sigterm", lambda: True)
    return lambda word: [each for each in caplog.messages if word in each]


def declaring(*, has_dict=True, **settings):
    def declare(app, worker):
        options = {"handover": {}, "handover_type": dict[str, int]} if has_dict else {}

        @app.function(timeout=60, serial=False, **options)
        async def wait(key: str, seconds: float) -> None:
            await asyncio.sleep(seconds)

        worker.wait, worker.settings = wait, settings

    return declare


@gossip.sim.test(seeds=1)
async def test_sigterm_is_reported_once_when_a_second_worker_serves(world, logged):
    pool = Pool(world, declaring())
    await pool.add()
    await pool.add(serve=False)
    await asyncio.sleep(LATER)
    assert not logged("SIGTERM")
    await pool.add(2)
    await asyncio.sleep(LATER)
    [warning] = logged("SIGTERM")
    assert warning.startswith("w0: ")
    assert "pass handle_signals=True" in warning


@gossip.sim.test(seeds=1)
async def test_a_handler_may_be_set_after_the_start(world, logged, monkeypatch):
    await Pool(world, declaring()).add(2)
    await asyncio.sleep(setup_warnings.SIGTERM_CHECK_SECONDS / 2)
    monkeypatch.setattr(setup_warnings, "may_be_killed_by_sigterm", lambda: False)
    await asyncio.sleep(LATER)
    assert not logged("SIGTERM")


@pytest.mark.parametrize("options", [{"store": "postgresql://db/site"}, {"has_dict": False}])
@gossip.sim.test(seeds=1)
async def test_a_worker_that_would_lose_nothing_needs_no_handler(world, logged, options):
    await Pool(world, declaring(**options)).add(2)
    await asyncio.sleep(LATER)
    assert not logged("SIGTERM")


@gossip.sim.test(seeds=1)
async def test_a_worker_that_stops_may_have_removed_its_handler(world, logged):
    pool = Pool(world, declaring())
    old, *_ = await pool.add(3)
    call = on(old, old.wait.at("w0", "key", LATER / 2))
    await asyncio.sleep(1)
    await pool.stop(old)
    await call
    assert not logged("w0: app test would lose")


@gossip.sim.test(seeds=1)
async def test_an_empty_variable_is_not_reported(world, logged, monkeypatch):
    monkeypatch.setenv("GOSSIP_CIDRS_ALLOWED", " ")
    await Pool(world, declaring()).add()
    assert not logged("GOSSIP_")


@gossip.sim.test(seeds=1)
async def test_simulated_workers_get_neither_warning(world, monkeypatch, caplog):
    monkeypatch.setattr(setup_warnings, "_logged", set())
    monkeypatch.setattr(setup_warnings, "may_be_killed_by_sigterm", lambda: True)
    monkeypatch.setenv("GOSSIP_CIDRS_ALLOWED", "10.0.0.0/8")
    await Pool(world, declaring()).add(2)
    await asyncio.sleep(LATER)
    assert not caplog.messages
