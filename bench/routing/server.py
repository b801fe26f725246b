"""A server: uvicorn with a node. Each client has its own queue and cache in it, so that the clients
meet the same fault without competing."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections import OrderedDict, defaultdict
from typing import Any

import uvicorn
from fastapi import FastAPI

import gossip
from bench.routing.faults import SERVERS, VICTIM
from bench.routing.network import PORT, address
from bench.routing.scenario import Scenario
from gossip.contrib.fastapi import lifespan

CONCURRENCY, CACHED_KEYS = 2, 16
COLD_SECONDS = 8.0


class Application:
    """Serves `/health`, and `/METHOD/CLIENT/NUMBER` for a request of the schedule."""

    def __init__(self, scenario: Scenario, number: int) -> None:
        self.is_draining = False
        self._scenario, self._number, self._started = scenario, number, time.monotonic()
        self._slots: dict[str, asyncio.Semaphore] = defaultdict(
            lambda: asyncio.Semaphore(CONCURRENCY)
        )
        self._caches: dict[str, OrderedDict[str, bool]] = defaultdict(OrderedDict)

    async def __call__(self, scope: Any, receive: Any, send: Any) -> None:
        status, headers = await self._status(scope["path"]), [(b"content-length", b"2")]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": b"ok"})

    async def _status(self, path: str) -> int:
        if path == "/health":
            return 503 if self.is_draining else 200
        if self._suffers("503") or self._suffers("mixed-503"):
            return 503
        scenario, (client, number) = self._scenario, path.split("/")[2:]
        request = scenario.requests[int(number)]
        async with self._slots[client]:
            scenario.runs[client][int(number)] += 1
            await asyncio.sleep(request.work * self._slowdown(client, request.key))
        if request.waiting:
            await asyncio.sleep(request.waiting)
        if scenario.fault == "all-slow" and scenario.has_begun.value:
            await asyncio.sleep(0.6)
        return 200

    def _suffers(self, fault: str) -> bool:
        scenario = self._scenario
        return self._number == VICTIM and scenario.fault == fault and scenario.has_begun.value

    def _slowdown(self, client: str, key: str) -> float:
        if key:
            return 1 if self._use_cache(self._caches[client], key) else 4
        if self._number == SERVERS:
            return max(1, 10 - 9 * (time.monotonic() - self._started) / COLD_SECONDS)
        return 10 if self._suffers("slow") else 1

    def _use_cache(self, cache: OrderedDict[str, bool], key: str) -> bool:
        is_hit = cache.pop(key, False)
        cache[key] = True
        if len(cache) > CACHED_KEYS:
            cache.popitem(last=False)
        return is_hit


def config(application: Any, host: str = "", lifespan: Any = "off") -> uvicorn.Config:
    return uvicorn.Config(
        application, host, PORT, lifespan=lifespan, log_level="critical", ws="none"
    )


async def serve(scenario: Scenario, number: int) -> None:
    """SIGTERM stops it, and SIGUSR1 blocks its event loop."""
    application, host = Application(scenario, number), address(number)
    node = gossip.Node(f"web-{number}", bind=host, tags={"role": "web"}, **scenario.node_settings())
    if scenario.fault == "deploy":
        os.environ["GOSSIP_PATCH"] = "0"  # no drain, as under a server that gossip does not wrap
    life = FastAPI(lifespan=lifespan(lambda: node, service=f"web:{PORT}"))

    async def dispatch(scope: Any, receive: Any, send: Any) -> None:
        application.is_draining = scenario.fault == "drained" and server.should_exit
        await (life if scope["type"] == "lifespan" else application)(scope, receive, send)

    server = uvicorn.Server(config(dispatch, host, lifespan="on"))
    asyncio.get_running_loop().add_signal_handler(signal.SIGUSR1, time.sleep, 60)
    await server.serve()
