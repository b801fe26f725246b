"""In-process agents, proxies and applications for the tests of the service mesh."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from ipaddress import ip_network
from pathlib import Path
from typing import Any

import gossip
from gossip.catalog import Intentions, Services
from gossip.mesh.agent_client import AgentClient as Client
from gossip.mesh.gateway import Gateway
from gossip.mesh.proxy import Proxy, ProxyConfig, Upstream
from gossip.mesh.sockets import Listeners
from tests.support import catalog_nodes, wan_agents

from .catalog_nodes import SECONDS_MAX
from .wan_agents import Agent

KEY = os.urandom(32)
ANYWHERE = gossip.Address("127.0.0.1", 0)


@asynccontextmanager
async def agent(
    name: str = "a", *seeds: Agent, key: bytes = KEY, allows_all: bool = True, **own: Any
) -> AsyncIterator[Agent]:
    """allows_all: the first agent of a pool makes the rule from `*` to `*`."""
    async with wan_agents.agent(name, *(each.node for each in seeds), key=key, **own) as made:
        if allows_all and not seeds:
            made.context.calls.intentions.set("*", "*", allowed=True)
        yield made


def allow_all(node: Any, source: str = "*") -> Any:
    Intentions(node).set(source, "*", allowed=True)
    return node


@asynccontextmanager
async def services(name: str, *seeds: gossip.Node, **fields: Any) -> AsyncIterator[Services]:
    """A member without an agent. The first of a pool allows all calls."""
    async with catalog_nodes.services(name, *seeds, **fields) as found:
        if not seeds:
            allow_all(found.node)
        yield found


@asynccontextmanager
async def datacentres(folder: Path, **own: Any) -> AsyncIterator[tuple[Agent, Agent, Agent]]:
    """Like `wan_agents.datacentres`. Both allow all calls, also from the other one."""
    async with wan_agents.datacentres(folder, **own) as agents:
        for each in agents:
            for source in "*.dc1", "*.dc2":
                allow_all(each.node, source)
        yield agents


def url_of(at: Agent) -> str:
    return f"http://{at.context.servers['http'].address}"


async def rule(at: Agent, action: str, source: str = "web", destination: str = "db") -> None:
    path = f"connect/intentions/exact?source={source}&destination={destination}"
    assert (await at.ask(path, {"Action": action})).status == 200


@asynccontextmanager
async def started(server) -> AsyncIterator[Any]:
    try:
        await server.start(SECONDS_MAX)
        yield server
    finally:
        await server.close()


def proxy(at: Agent, service: str, *calls: str, **plan: Any):
    upstreams = [Upstream(name, ANYWHERE) for name in calls]
    return started(Proxy(Client(url_of(at)), ProxyConfig(service, upstreams, **plan)))


def gateway(at: Agent, *networks: str):
    return started(Gateway(Client(url_of(at)), None, ANYWHERE, None, [*map(ip_network, networks)]))


async def echo(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    while data := await reader.read(1 << 16):
        writer.write(data)
        await writer.drain()


def named(name: bytes):
    """A program that only says its name."""

    async def talk(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(name)

    return talk


@asynccontextmanager
async def program(talk=echo, at: gossip.Address = ANYWHERE) -> AsyncIterator[gossip.Address]:
    """One that knows nothing of TLS."""

    async def take(sock) -> None:
        reader, writer = await asyncio.open_connection(sock=sock)
        try:
            await talk(reader, writer)
            writer.close()
            await writer.wait_closed()
        finally:
            if not writer.is_closing():
                writer.transport.abort()

    ports = Listeners("a program", 1)
    try:
        yield ports.open(at, take)
    finally:
        await ports.close()


@asynccontextmanager
async def call(at) -> AsyncIterator[tuple[asyncio.StreamReader, asyncio.StreamWriter]]:
    """at: a local port, or what `Mesh.connect` returns."""
    reader, writer = await (asyncio.open_connection(*at) if isinstance(at, tuple) else at)
    try:
        yield reader, writer
    finally:
        writer.close()
        with suppress(OSError):
            await writer.wait_closed()


async def said(at, question: bytes = b"hi") -> bytes:
    """The whole answer to a whole question."""
    async with call(at) as (reader, writer):
        if question:
            writer.write(question)
            with suppress(OSError, RuntimeError):  # it is reset already, which `read` tells
                writer.write_eof()
        return await reader.read()


async def exchanged(streams) -> bytes:
    """One byte there and back."""
    streams[1].write(b"x")
    return await streams[0].read(1)
