"""Calls that echo 1 KB to 1 MB, one at a time, beside grpcio with the same encryption, and Redis.

Each figure is the processor time of both processes. Both peers get models as pydantic's JSON. Redis
gets SET with GET: it has no TLS, and only its client converts the value. Each model takes 200
bytes as JSON.
"""

from __future__ import annotations

import asyncio
import gc
import os
import sys
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AsyncExitStack
from functools import partial
from typing import Any, NamedTuple

import grpc
import pytest
import redis.asyncio
import uvloop

import gossip
from bench.gates.bench_values import cost_of
from bench.peers.message_server import ECHOES, KEY, KEY_AND_CERTIFICATE, LEAF, ROOT
from bench.reports.topic_times import redis_server
from bench.support import lab
from bench.support.figures import Figures
from bench.support.messages import JSON, messages

CALLS = {"1kb": 40, "100kb": 5, "1mb": 2, "1mb_bytes": 5}
MODELS = {"1kb": 5, "100kb": 500, "1mb": 5000}
ROUNDS = 15

Echoes = dict[str, Callable[[Any], Awaitable[Any]]]


class Servers(NamedTuple):
    security: str
    runner: asyncio.Runner
    echoes: dict[int, Echoes]  # by the server's process ID: ours, grpcio, Redis


async def gossip_echoes(stack: AsyncExitStack, port: int, has_tls: bool) -> Echoes:
    app, key = gossip.App("bench"), KEY if has_tls else None
    functions = {kind: app.function()(echo) for kind, echo in ECHOES.items()}
    node = gossip.Node("client", bind="127.0.0.1:0", seeds=[f"127.0.0.1:{port}"], key=key)
    await stack.enter_async_context(node)
    await stack.enter_async_context(app.run(node, serve=False))
    return {kind: partial(function.at_owner, "home") for kind, function in functions.items()}


async def grpc_echoes(stack: AsyncExitStack, port: int, has_tls: bool) -> Echoes:
    options = [("grpc.enable_http_proxy", 0), ("grpc.ssl_target_name_override", LEAF.name.host)]
    if has_tls:
        mutual = grpc.ssl_channel_credentials(ROOT, *KEY_AND_CERTIFICATE)
        channel = grpc.aio.secure_channel(f"127.0.0.1:{port}", mutual, options)
    else:
        channel = grpc.aio.insecure_channel(f"127.0.0.1:{port}", options)
    await stack.enter_async_context(channel)
    return {
        "models": channel.unary_unary("/bench/models", JSON.dump_json, JSON.validate_json),
        "bytes": channel.unary_unary("/bench/bytes"),
    }


async def redis_echoes(stack: AsyncExitStack, port: int) -> dict[int, Echoes]:
    client: Any = await stack.enter_async_context(redis.asyncio.Redis(host="127.0.0.1", port=port))

    async def models(value: Any) -> object:
        data = await client.set("models", JSON.dump_json(value), get=True)
        return data and JSON.validate_json(data)

    pid = (await client.info("server"))["process_id"]
    lab.pin(pid, {lab.NODE_CORE})
    return {pid: {"models": models, "bytes": partial(client.set, "bytes", get=True)}}


@pytest.fixture(scope="module", params=["plain", "tls"])
def servers(request: pytest.FixtureRequest) -> Iterator[Servers]:
    security, command = request.param, [sys.executable, "-P", "-m", "bench.peers.message_server"]
    ours, theirs = (lab.Node([*command, name, security]) for name in ("gossip", "grpc"))
    stack, runner = AsyncExitStack(), asyncio.Runner(loop_factory=uvloop.new_event_loop)
    with lab.running(ours, theirs), redis_server() as port, runner:
        try:
            echoes = {
                ours.pid: runner.run(gossip_echoes(stack, ours.port, security == "tls")),
                theirs.pid: runner.run(grpc_echoes(stack, theirs.port, security == "tls")),
            }
            yield Servers(security, runner, echoes | runner.run(redis_echoes(stack, port)))
        finally:
            runner.run(stack.aclose())


@pytest.mark.parametrize("size", CALLS)
def test_a_call_beside_redis_and_grpcio(
    size: str, servers: Servers, benchmark: Any, figures: Figures, extra: dict[str, Any]
) -> None:
    kind = "models" if size in MODELS else "bytes"
    value = messages(MODELS[size]) if size in MODELS else os.urandom(1_000_000)
    calls = {pid: partial(echoes[kind], value) for pid, echoes in servers.echoes.items()}
    rounds: list[list[float]] = []

    async def measure() -> None:
        rounds.append([await cost_of(call, CALLS[size], pid, 1) for pid, call in calls.items()])

    async def check() -> None:
        for call in calls.values():
            assert await call() == value

    # A full collection of pytest's objects takes a third as long as all of Redis's calls of 100 KB,
    # and chance decides which peer pays for it. The objects of the calls are still collected.
    gc.freeze()
    gc.collect()
    try:
        benchmark.pedantic(lambda: servers.runner.run(measure()), rounds=ROUNDS)
    finally:
        gc.unfreeze()
    servers.runner.run(check())
    # Sums, because a median would leave out the rounds that have a full collection.
    ours, grpcio, in_redis = (sum(each) / ROUNDS for each in zip(*rounds, strict=True))
    name = f"echo_{size}_{servers.security}"
    figures.put(f"{name}_grpc", ours / grpcio)
    figures.put(f"{name}_redis", ours / in_redis)
    extra[name] = {"gossip": ours, "grpcio": grpcio, "redis": in_redis}
