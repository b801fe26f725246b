"""One side of an echo, in a process that has done nothing else. It imports only what it uses,
because any large block that a process has freed changes what later allocations cost.

A server takes LOOP and SECURITY. A caller also takes PEER, the server's PORT, and a key of `CALLS`;
it makes one round of calls for each line of its input.
"""

from __future__ import annotations

import asyncio
import os
import sys
from collections.abc import Awaitable, Callable
from contextlib import AsyncExitStack
from functools import partial
from importlib import import_module

import gossip

CALLS = {"int": 200, "200kb": 40, "1mb": 10, "4mb": 3}
BYTES = {"200kb": 200_000, "1mb": 1_000_000, "4mb": 4_000_000}
KEYS = {"plain": None, "tls": bytes(range(32))}

app = gossip.App("bench")


@app.function(timeout=60)
async def echo_int(key: str, value: int) -> int:
    return value


@app.function(timeout=60)
async def echo_bytes(key: str, value: bytes) -> bytes:
    return value


async def connect(
    stack: AsyncExitStack, security: str, peer: str, port: int, size: str
) -> Callable[[], Awaitable[object]]:
    if peer == "redis":
        from redis.asyncio import Redis

        client = await stack.enter_async_context(Redis(host="127.0.0.1", port=port))
        return partial(client.incr, "count")
    if peer == "grpc":
        from bench.gates.bench_call_sizes import grpc_echoes

        echoes = await grpc_echoes(stack, port, security == "tls")
        return partial(echoes["bytes"], os.urandom(BYTES[size]))
    node = gossip.Node(bind="127.0.0.1:0", seeds=[f"127.0.0.1:{port}"], key=KEYS[security])
    await stack.enter_async_context(node)
    await stack.enter_async_context(app.run(node, serve=False))
    if size == "int":
        return partial(echo_int.at_owner, "home", 7)
    return partial(echo_bytes.at_owner, "home", os.urandom(BYTES[size]))


async def call(security: str, peer: str, port: str, size: str) -> None:
    async with AsyncExitStack() as stack:
        echo = await connect(stack, security, peer, int(port), size)
        print('{"port": 0}', flush=True)
        while await asyncio.to_thread(sys.stdin.readline):
            for _ in range(CALLS[size]):
                await echo()
            print("{}", flush=True)


async def serve(security: str) -> None:
    async with gossip.Node(bind="127.0.0.1:0", key=KEYS[security]) as node, app.run(node):
        print(f'{{"port": {node.address.port}}}', flush=True)
        await asyncio.to_thread(sys.stdin.read)


if __name__ == "__main__":
    loop, *arguments = sys.argv[1:]
    import_module(loop).run(call(*arguments) if arguments[1:] else serve(*arguments))
