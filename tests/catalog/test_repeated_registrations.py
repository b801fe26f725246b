"""A registrar that repeats a registration does not keep its check from failing."""

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest

import gossip.sim
from gossip.catalog import TCP, TTL, Health, Services

CHECK = TCP("127.0.0.1:1", id="c", interval=1, timeout=10, status=Health.PASSING)


@pytest.fixture
def target(monkeypatch):
    """What a TCP check finds, and after how many seconds."""
    target = SimpleNamespace(result=Health.PASSING, seconds=0)
    monkeypatch.setattr(TCP, "look", lambda _: asyncio.sleep(target.seconds, (target.result, "")))
    return target


@asynccontextmanager
async def registrar():
    """Yields a function that registers a check, waits, and returns the status."""

    async def register(check, wait):
        await services.register("web", check=check)
        await asyncio.sleep(wait)
        return services.own_checks["c"].status

    async with gossip.Node("a", state=True) as node, Services(node) as services:
        yield register


@gossip.sim.test(seeds=1)
async def test_a_hung_service_turns_critical_and_recovers_without_delay(world, target):
    target.seconds = 3600
    async with registrar() as register:
        assert [await register(CHECK, 2) for _ in range(7)][-1] == "critical"
        target.seconds = 0
        assert await register(CHECK, 2) == "passing"


@gossip.sim.test(seeds=1)
async def test_failures_add_up(world, target):
    target.result = Health.CRITICAL
    check = replace(CHECK, failures_before_critical=5)
    async with registrar() as register:
        assert [await register(check, 2) for _ in range(3)] == ["passing", "passing", "critical"]


@gossip.sim.test(seeds=1)
async def test_a_changed_check_replaces_a_running_one(world, target):
    target.seconds = 3600
    async with registrar() as register:
        assert await register(CHECK, 2) == "passing"
        assert await register(replace(CHECK, timeout=1), 3) == "critical"


@gossip.sim.test(seeds=1)
async def test_an_idle_check_runs_soon_after_each_registration(world, target):
    async with registrar() as register:
        for result in Health.WARNING, Health.PASSING, Health.CRITICAL, Health.PASSING:
            target.result = result
            assert await register(replace(CHECK, interval=300), 3) == result


@gossip.sim.test(seeds=1)
async def test_a_registration_renews_a_ttl(world):
    async with registrar() as register:
        for _ in range(3):
            assert await register(TTL(3, id="c", status=Health.PASSING), 2) == "passing"
