"""A timeout names the connection pool as a possible cause, if the program may have a pool."""

import asyncio
import sys
from types import ModuleType, SimpleNamespace

import pytest

import gossip
import gossip.sim
from gossip._app import pool_hint
from gossip._app.functions import responses
from tests.app.pool import Pool, on


def declare(app, worker):
    @app.cache(ttl=60, timeout=5)
    async def price(seconds: int) -> None:
        await asyncio.sleep(seconds)

    @app.function(timeout=5)
    async def sell(seconds: int) -> None:
        await asyncio.sleep(seconds)

    worker.calls = {
        "load": price.get,
        "local call": lambda seconds: sell.at("w0", seconds),
        "remote call": lambda seconds: sell.at("w1", seconds),
        "shortened call": lambda seconds: sell.with_timeout(2).at("w1", seconds),
    }


@pytest.mark.parametrize(
    ("kind", "library", "named"),
    [
        ("load", "sqlalchemy.pool", ["price"]),
        ("local call", "psycopg_pool", ["sell"]),
        ("remote call", "asyncpg.pool", ["sell"]),
        ("shortened call", "sqlalchemy.pool", []),
        ("load", "another_library", []),
    ],
)
@gossip.sim.test(seeds=1)
async def test_timeouts_log_at_most_one_hint(world, monkeypatch, caplog, kind, library, named):
    monkeypatch.setattr(pool_hint, "_warned", set())
    for module in pool_hint._POOL_MODULES:
        monkeypatch.delitem(sys.modules, module, raising=False)
    monkeypatch.setitem(sys.modules, library, ModuleType(library))
    worker, _ = await Pool(world, declare).add(2)
    await on(worker, worker.calls[kind](1))
    assert "connection pool" not in caplog.text
    for _ in range(2):
        with pytest.raises(gossip.TimeoutExpired):
            await on(worker, worker.calls[kind](60))
    assert [text.split()[0] for text in caplog.messages if "connection pool" in text] == named


@pytest.mark.parametrize("is_full", [False, True])
def test_a_call_without_a_response_logs_no_hint_on_a_full_connection(monkeypatch, is_full):
    hints = []
    monkeypatch.setattr(responses, "suggest_pool_deadlock", hints.append)
    spec = SimpleNamespace(name="sell", timeout=5)
    peer = SimpleNamespace(name="w1", is_full=is_full, is_receiving=False)
    responses.no_response(spec, peer, gossip.TimeoutExpired(), 0)
    assert hints == ([] if is_full else ["sell"])


@pytest.mark.parametrize("kind", ["pool", "wrapped", "other"])
@gossip.sim.test(seeds=1)
async def test_a_timeout_of_the_pool_itself_logs_the_hint(world, monkeypatch, caplog, kind):
    from sqlalchemy import exc

    def fail():
        if kind == "pool":
            raise exc.TimeoutError
        raise RuntimeError from (exc.TimeoutError() if kind == "wrapped" else TimeoutError())

    def declare_failing(app, worker):
        @app.cache(ttl=60)
        def price() -> None:
            fail()

        @app.function()
        def sell() -> None:
            fail()

        worker.calls = [price.get, lambda: sell.at("w0")]

    monkeypatch.setattr(pool_hint, "_warned", set())
    [worker] = await Pool(world, declare_failing).add()
    for call in worker.calls:
        with pytest.raises((exc.TimeoutError, RuntimeError, gossip.RemoteError)):
            await on(worker, call())
    named = [text.split()[0] for text in caplog.messages if "connection pool" in text]
    assert named == ([] if kind == "other" else ["price", "sell"])
