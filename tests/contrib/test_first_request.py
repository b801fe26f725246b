"""A worker's first requests share one load of the catalog, which blocks no event loop."""

import asyncio
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import asynccontextmanager
from types import SimpleNamespace

import aiohttp
import httpx
import pytest

import gossip
from gossip._io import slices
from gossip.catalog import Balancer, Services
from gossip.catalog.routing import lookup
from gossip.catalog.table import Catalog
from gossip.contrib.aiohttp import middleware
from gossip.contrib.httpx import AsyncTransport, Transport
from tests.support.catalog_nodes import SECONDS_MAX, node
from tests.support.processes import need
from tests.support.waiting import until

pytestmark = pytest.mark.sockets
INSTANCES = 320
URL = f"http://s{INSTANCES - 1}/"  # its record is read last


async def respond(reader, writer):
    await reader.readuntil(b"\r\n\r\n")
    writer.write(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
    writer.close()


@asynccontextmanager
async def web_worker(monkeypatch):
    """Has `services` that were never entered, as in a web framework. Counts the records that any
    catalog reads, each of which takes a millisecond on the clock of the slices."""
    worker, learn = SimpleNamespace(read=0, now=0.0), Catalog.learn

    def counted(*arguments):
        worker.read, worker.now = worker.read + 1, worker.now + 0.001
        learn(*arguments)

    monkeypatch.setattr(Catalog, "learn", counted)
    monkeypatch.setattr(slices, "time", SimpleNamespace(perf_counter=lambda: worker.now))
    monkeypatch.setattr(lookup, "LOOP_SECONDS", SECONDS_MAX)
    async with await asyncio.start_server(respond, "127.0.0.1") as server, node("a") as own:
        worker.port = server.sockets[0].getsockname()[1]
        for number in range(INSTANCES):
            own.state[f"service/{number}"] = b'{"Name":"s%d","Port":%d}' % (number, worker.port)
        worker.services = Services(own)
        yield worker
        await worker.services.close()


async def by_httpx(services):
    async with httpx.AsyncClient(transport=AsyncTransport(lambda: services), timeout=60) as client:
        return (await client.get(URL)).status_code


async def by_aiohttp(services):
    async with aiohttp.ClientSession(middlewares=[middleware(services)]) as session:
        return (await session.get(URL)).status


async def from_a_thread(services):
    with httpx.Client(transport=Transport(services), timeout=60) as client:
        return (await asyncio.to_thread(client.get, URL)).status_code


async def from_another_loop(services):
    return await asyncio.to_thread(asyncio.run, by_aiohttp(services))


async def most_records_in_a_turn(worker, requests, other_work_seconds=0.0):
    most = 0
    while not requests.done():
        before, worker.now = worker.read, worker.now + other_work_seconds
        await asyncio.sleep(0)
        most = max(most, worker.read - before)
    return most


@pytest.mark.parametrize("get", [by_httpx, by_aiohttp, from_a_thread, from_another_loop])
async def test_the_first_requests_read_each_record_once_and_few_in_each_turn(monkeypatch, get):
    async with web_worker(monkeypatch) as worker:
        requests = asyncio.gather(*(get(worker.services) for _ in range(3)))
        assert await most_records_in_a_turn(worker, requests) <= 2
        assert (await requests, worker.read) == ([204] * 3, INSTANCES)


@pytest.mark.parametrize(("seconds", "records"), [(0.031, 16), (10, 50)])
async def test_a_busy_loop_gives_the_load_longer_but_bounded_slices(monkeypatch, seconds, records):
    async with web_worker(monkeypatch) as worker:
        request = asyncio.create_task(by_aiohttp(worker.services))
        assert await most_records_in_a_turn(worker, request, seconds) in (records, records + 1)
        assert await request == 204


async def test_a_worker_that_calls_nobody_reads_nothing(monkeypatch):
    async with web_worker(monkeypatch) as worker:
        async with AsyncTransport(worker.services):
            middleware(worker.services)
            await asyncio.sleep(0)
        assert worker.read == 0


async def begin_request(worker):
    request = asyncio.create_task(by_aiohttp(worker.services))
    while not (worker.read or request.done()):
        await asyncio.sleep(0)
    assert worker.read < INSTANCES
    return request


async def test_the_load_goes_on_if_the_first_request_is_cancelled(monkeypatch):
    async with web_worker(monkeypatch) as worker:
        (await begin_request(worker)).cancel()
        await until(lambda: worker.read == INSTANCES)
        assert await by_aiohttp(worker.services) == 204


async def test_a_request_fails_if_the_node_closes_during_the_load(monkeypatch):
    async with web_worker(monkeypatch) as worker:
        monkeypatch.setattr(Catalog, "build_one", lambda _: True)  # endless
        request = await begin_request(worker)
        await worker.services.node.close()
        await worker.services.close()
        with pytest.raises(gossip.StateError):
            await request


async def test_another_loop_runs_while_its_request_waits_for_the_load(monkeypatch):
    async with web_worker(monkeypatch) as worker:
        has_run = threading.Event()

        async def get():
            request = asyncio.create_task(by_aiohttp(worker.services))
            for _ in range(20):
                await asyncio.sleep(0)
            has_run.set()
            return await request

        status = asyncio.get_running_loop().run_in_executor(None, asyncio.run, get())
        assert has_run.wait(SECONDS_MAX / 2)  # blocks the node's loop, so the load cannot end
        assert await status == 204


async def test_threads_and_loops_share_one_catalog_if_the_node_is_blocked(monkeypatch):
    async with web_worker(monkeypatch) as worker:

        def choose(number):
            if number % 2:
                asyncio.run(worker.services._parts.states.routes.lookup.load())
            with next(Balancer(worker.services).attempts("s7")) as attempt:
                return attempt.address.port

        monkeypatch.setattr(lookup, "LOOP_SECONDS", 0.001)
        monkeypatch.setattr(lookup, "SNAPSHOT_SECONDS", SECONDS_MAX)
        with ThreadPoolExecutor(8) as threads:
            assert set(threads.map(choose, range(8))) == {worker.port}
        assert worker.read == INSTANCES
        await until(lambda: not worker.services._parts.states.routes.lookup._is_blocked())


async def test_a_thread_waits_for_as_long_as_the_load_proceeds(monkeypatch):
    async with web_worker(monkeypatch) as worker:
        wait, tracker = lookup.LoopCall.wait, worker.services._parts.tracker

        def expire_after_each_step(call, seconds):
            before = tracker.progress
            while not wait(call, 0.001):
                if tracker.progress != before:
                    return False
            return True

        monkeypatch.setattr(lookup.LoopCall, "wait", expire_after_each_step)
        assert (await from_a_thread(worker.services), worker.read) == (204, INSTANCES)


GREENLETS = """
from gevent import monkey; monkey.patch_all()
import gevent.pool, gossip.blocking
from gossip.catalog import Balancer, blocking

def choose(number):
    with next(balancer.attempts(f"s{number}")) as attempt:
        return attempt.address.port

with gossip.blocking.Node(bind="127.0.0.1:0", state=True) as node:
    for port in range(1, 1001):
        node.state[f"service/{port}"] = b'{"Name":"s%d","Port":%d}' % (port, port)
    balancer = Balancer(blocking.Services(node))
    assert gevent.pool.Pool().map(choose, range(993, 1001)) == [*range(993, 1001)]
"""


@pytest.mark.slow
def test_the_first_requests_of_greenlets_find_their_instances():
    need("gevent")
    subprocess.run([sys.executable, "-P", "-c", GREENLETS], check=True, timeout=120)
