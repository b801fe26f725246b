"""What a large catalog costs a web worker, whose `Services` are not entered with `async with`."""

from __future__ import annotations

import asyncio
import gc
from concurrent.futures import ThreadPoolExecutor
from time import thread_time
from typing import Any

import httpx

import gossip
from bench.gates.bench_changes import first
from bench.support.figures import Figures
from gossip.catalog import Balancer, Services
from gossip.contrib.httpx import AsyncTransport

INSTANCES, SERVICES = 3000, 100


async def respond(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.readuntil(b"\r\n\r\n")
    writer.write(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
    writer.close()


async def share_of_longest_turn(services: Services) -> float:
    async with httpx.AsyncClient(transport=AsyncTransport(services), timeout=60) as client:
        request, turns = asyncio.create_task(client.get("http://s7/")), []
        while not request.done():
            begun = thread_time()
            await asyncio.sleep(0)
            turns.append(thread_time() - begun)
        request.result().raise_for_status()
    await services.close()
    return max(turns) / sum(turns)


async def seconds_of_threads(services: Services, count: int) -> float:
    def choose(_: int) -> float:
        begun = thread_time()
        with next(Balancer(services).attempts("s7")):
            return thread_time() - begun

    with ThreadPoolExecutor(count) as threads:
        seconds = sum(threads.map(choose, range(count)))  # blocks the node's loop
    await services.close()
    return seconds


async def ratios() -> dict[str, float]:
    server = await asyncio.start_server(respond, "127.0.0.1")
    async with server, gossip.Node(bind="127.0.0.1:0", state=True) as node:
        state, port = node.state, server.sockets[0].getsockname()[1]
        for number in range(INSTANCES):
            state[f"service/{number}"] = b'{"Name":"s%d","Port":%d}' % (number % SERVICES, port)
        first_find = first(lambda: state.find("service/"))
        state["unrelated"] = b""
        found = {"changed_find": first(lambda: state.find("service/")) / first_find}
        found["first_request_turn"] = await share_of_longest_turn(Services(node))
        one, eight = [await seconds_of_threads(Services(node), count) for count in (1, 8)]
    return found | {"first_request_threads": eight / one}


def test_a_large_catalog_stalls_no_worker(benchmark: Any, figures: Figures) -> None:
    def measure() -> None:
        for name, ratio in asyncio.run(ratios()).items():
            figures.put(name, ratio)

    gc.disable()  # a full collection of pytest's objects would be the longest turn
    try:
        benchmark.pedantic(measure, rounds=3)
    finally:
        gc.enable()
