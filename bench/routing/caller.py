"""The process of one client, which sends the requests of the schedule."""

from __future__ import annotations

import asyncio
import time
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.connection import Connection
from typing import Any

import gossip
import gossip.blocking
from bench.routing import clients, proxies
from bench.routing.faults import SERVERS, WARM_SECONDS
from bench.routing.network import CALLERS_ADDRESS
from bench.routing.scenario import Scenario
from gossip.catalog import Services, blocking

CALLERS = 4
"""The requests are split among this many clients, which learn nothing from each other."""

DEADLINE_SECONDS = 5.0


async def call(scenario: Scenario, client: str, pipe: Connection) -> None:
    """Reports that it is ready, and gets the time to start. Then it reports the seconds and the
    error of each request, and by how many seconds it was late in sending one."""
    asyncio.get_running_loop().set_default_executor(ThreadPoolExecutor(200))
    catalogs = [None] * CALLERS if client in proxies.PORTS else await _services(scenario, client)
    senders = [clients.create(client, services, scenario.timeout) for services in catalogs]

    async def send(number: int, due: float) -> tuple[float, str]:
        request = scenario.requests[number]
        path = f"/{request.method}/{client}/{number}"
        try:
            async with asyncio.timeout_at(due + DEADLINE_SECONDS):
                status = await senders[number % CALLERS](request, path)
            error = "" if status == 200 else str(status)
        except Exception as raised:
            error = type(raised).__name__
        return time.monotonic() - due - request.waiting, error

    pipe.send("ready")
    start, tasks, lag = await asyncio.to_thread(pipe.recv), [], 0.0
    for number, request in enumerate(scenario.requests):
        due = start + request.at
        await asyncio.sleep(due - time.monotonic())
        if request.at >= WARM_SECONDS:
            lag = max(lag, time.monotonic() - due)
        tasks.append(asyncio.create_task(send(number, due)))
    pipe.send((await asyncio.gather(*tasks), lag))
    await asyncio.Event().wait()  # stays in the pool until the other clients are done


async def _services(scenario: Scenario, client: str) -> list[Any]:
    """Returns a `Services` for each caller, when all servers are known. The node runs until the
    process is killed."""
    settings = {"name": client, "bind": f"{CALLERS_ADDRESS}:0", **scenario.node_settings()}
    if clients.kind_of(client) in clients.BLOCKING:
        node = await asyncio.to_thread(gossip.blocking.Node(**settings).start)
        found = [await asyncio.to_thread(blocking.Services(node).__enter__) for _ in range(CALLERS)]
    else:
        node = await gossip.Node(**settings).start()
        found = [await Services(node).__aenter__() for _ in range(CALLERS)]
    while len(found[0].find("web", passing=True)) < SERVERS:
        await asyncio.sleep(0.05)
    return found
