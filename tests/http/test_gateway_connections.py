"""Which connections to a gateway are reused, and which stay open."""

import asyncio
from types import SimpleNamespace

import aiohttp
import pytest

from gossip.servers.http.wan import connection_pool
from tests.support.fake_gateway import HOUR, used_gateway
from tests.support.waiting import until


@pytest.fixture
def clock(monkeypatch):
    clock = SimpleNamespace(now=0)
    monkeypatch.setattr(connection_pool, "monotonic", lambda: clock.now)
    monkeypatch.setattr(connection_pool, "IDLE_SECONDS", 0.01)
    return clock


async def test_one_connection_of_a_burst_stays_open_for_an_hour(clock):
    async with used_gateway() as gateway:
        assert {*await asyncio.gather(*(gateway.read() for _ in range(5)))} == {*range(5)}
        clock.now += HOUR - 1
        await until(lambda: len(gateway.open) == 1)
        [kept] = gateway.answering = [*gateway.open]
        assert await gateway.read() == kept
        clock.now += HOUR + 1
        await until(lambda: not gateway.open)


async def test_a_recent_connection_is_used_alone(clock):
    async with used_gateway() as gateway:
        assert [await gateway.read(), await gateway.read(is_blocking=True)] == [0, 0]
        assert gateway.accepted == 1


@pytest.mark.parametrize("garbled", [(), (0,)], ids=["silent", "broken"])
async def test_a_new_connection_replaces_an_old_one_that_does_not_work(clock, garbled):
    async with used_gateway() as gateway:
        clock.now += 60
        gateway.answering = [1]
        gateway.garbled = garbled
        assert [await gateway.read(), await gateway.read()] == [1, 1]
        await until(lambda: gateway.open == {1})


async def test_a_read_does_not_wait_for_the_old_connection_to_a_lost_gateway(clock):
    async with used_gateway() as gateway:
        clock.now += 60
        gateway.answering = ()
        gateway.server.close()
        with pytest.raises(aiohttp.ClientConnectorError):
            await gateway.read()
        await until(lambda: not gateway.open)


async def test_a_cancelled_read_closes_both_of_its_connections(clock):
    async with used_gateway() as gateway:
        clock.now += 60
        gateway.answering = ()
        reading = asyncio.create_task(gateway.read())
        await until(lambda: 1 in gateway.asked)
        reading.cancel()
        await until(lambda: not gateway.open and not gateway.pool._open)


async def test_blocking_queries_leave_an_old_connection_to_other_reads(clock):
    async with used_gateway() as gateway:
        clock.now += 60
        await gateway.read(is_blocking=True)
        assert gateway.asked == [0, 1]


async def test_each_write_has_a_new_connection(clock):
    async with used_gateway() as gateway:
        for number in 1, 2:
            async with gateway.pool.write(gateway.send) as response:
                assert int(await response.read()) == number
        await until(lambda: gateway.open == {0})


async def test_a_full_gateway_gets_few_new_connections_for_blocking_queries(clock):
    async with used_gateway() as gateway:
        gateway.refusing = range(3)
        assert [await gateway.read(is_blocking=True) for _ in range(2)] == [-1, -1]
        with pytest.raises(connection_pool.WaitRefused):
            await gateway.read(is_blocking=True)
        clock.now += 2 * connection_pool.FULL_PAUSE_SECONDS
        assert await gateway.read(is_blocking=True) == -1
        assert await gateway.read() == 3
        assert await gateway.read(is_blocking=True) == 3  # it needs no new connection
        clock.now += 2 * connection_pool.FULL_SECONDS
        burst = await asyncio.gather(*(gateway.read(is_blocking=True) for _ in range(3)))
        assert len({*burst}) == 3
