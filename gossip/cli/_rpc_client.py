"""Helpers for the subcommands that call an agent: connecting, parsing and formatting."""

from __future__ import annotations

import asyncio
import re
import sys
from collections.abc import AsyncIterator, Callable, Coroutine, Iterable
from contextlib import AsyncExitStack, asynccontextmanager
from typing import Any, TypeVar

import click

from gossip.cli._options import Rpc
from gossip.cli._output import NoAgent
from gossip.errors import GossipError
from gossip.rpc import Client, NoAgentError

T = TypeVar("T")


@asynccontextmanager
async def connect(rpc: Rpc) -> AsyncIterator[Client]:
    """Connects to the agent. Raises NoAgentError if none responds, or not the expected one."""
    client, expected = Client(rpc.address, auth_key=rpc.auth or ""), rpc.expected
    async with AsyncExitStack() as stack:
        try:
            await stack.enter_async_context(client)
        except NoAgentError as error:
            if expected is None:
                raise
            raise NoAgentError(f"{expected.advice}. Also: {error}") from None
        if expected is not None:
            about = (await client.stats())["agent"]
            if mismatch := await expected.mismatch(about.get("http", "")):
                raise NoAgentError(mismatch)
        yield client


def call_agent(rpc: Rpc, work: Callable[[Client], Coroutine[Any, Any, T]]) -> T:
    """Connects to the agent and returns the result of `work`. Raises NoAgent if none responds."""

    async def connected() -> T:
        async with connect(rpc) as client:
            return await work(client)

    try:
        return asyncio.run(connected())
    except NoAgentError as error:
        raise NoAgent(str(error)) from None


def duration(seconds: float) -> str:
    """Formats an approximate duration: `2 s`, `14 min`, `5 h`, `3 d`."""
    for size, unit in ((86400, "d"), (3600, "h"), (60, "min")):
        if seconds >= size:
            return f"{int(seconds / size)} {unit}"
    return f"{int(seconds)} s"


def milliseconds(seconds: float | None) -> str:
    return "-" if seconds is None else f"{seconds * 1000:.1f} ms"


def pairs(given: Iterable[str]) -> dict[str, str]:
    """Parses `NAME=TEXT` arguments into a dict."""
    found = {}
    for text in given:
        name, equals, value = text.partition("=")
        if not name or not equals:
            raise click.UsageError(f"{text!r} is not of the form NAME=TEXT")
        found[name] = value
    return found


def pattern(text: str) -> re.Pattern[str]:
    """Compiles a regular expression. Raises UsageError if it is invalid."""
    try:
        return re.compile(text)
    except re.error as error:
        raise click.UsageError(f"{text!r} is not a regular expression: {error}") from None


def join_failure_reason(error: GossipError, address: str) -> str:
    """Extracts the bare reason from the error of a failed join."""
    lines = [line.strip() for line in str(error).splitlines() if line.strip()]
    return (lines or ["failed"])[-1].rpartition(f"{address}: ")[2].removeprefix("connect: ")


def read_payload(text: str) -> bytes:
    """Returns a payload argument as bytes; `-` reads standard input."""
    if text == "-":
        return sys.stdin.buffer.read()
    return text.encode("utf-8", "surrogateescape")
