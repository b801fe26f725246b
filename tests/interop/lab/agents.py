"""`gossip agent` and the commands that ask it, in a network of their own."""

from __future__ import annotations

import asyncio
import sys
from asyncio.subprocess import Process
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager

import pytest

from tests.interop.lab.cable import Cable, Side

PATIENCE = 60.0


@asynccontextmanager
async def process(*command: str) -> AsyncIterator[Process]:
    """A process that is killed at the end, if it still runs."""
    started = await asyncio.create_subprocess_exec(
        *command, stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.STDOUT
    )
    try:
        yield started
    finally:
        if started.returncode is None:
            started.kill()
        await started.communicate()


class Agent:
    """An agent; its RPC is at the loopback of its network."""

    def __init__(self, name: str, inside: Sequence[str], rpc: str, running: Process) -> None:
        self.name = name
        self.inside = inside
        self._command = (*inside, sys.executable, "-m", "gossip")
        self._rpc = rpc
        self.process = running

    async def run(self, *arguments: str) -> tuple[str, int | None]:
        """What a command prints that asks this agent, and its exit code."""
        async with (
            asyncio.timeout(PATIENCE),
            process(*self._command, *arguments, self._rpc) as asked,
        ):
            output, _ = await asked.communicate()
            return output.decode(), asked.returncode

    async def said(self, *words: str) -> None:
        """Waits for a line with these words."""
        assert self.process.stdout is not None
        lines = [b""]
        try:
            async with asyncio.timeout(PATIENCE):
                while not all(word.encode() in lines[-1] for word in words):
                    lines.append(await self.process.stdout.readline())
                    assert lines[-1], lines
        except TimeoutError:
            pytest.fail(f"{self.name} did not say {words}, but: {b''.join(lines).decode()}")


@asynccontextmanager
async def agent(
    cable: Cable, side: Side, number: int, *seeds: str, options: Sequence[str] = ()
) -> AsyncIterator[Agent]:
    """An agent on a side of a cable, which has told of its start."""
    place = f"--bind={cable.host(side, number)}:7946"
    joins = [f"--join={seed}" for seed in seeds]
    rpc = f"--rpc-addr=127.0.0.1:{7000 + number}"
    name, inside = f"{side}-{number}", cable.inside(side)
    options = "--data-dir=off", *options
    async with agent_in(inside, name, place, *joins, *options, rpc=rpc) as started:
        yield started


@asynccontextmanager
async def agent_in(
    inside: Sequence[str], name: str, *options: str, rpc: str = "--rpc-addr=127.0.0.1:7373"
) -> AsyncIterator[Agent]:
    """An agent in a network, which has told of its start. inside: what a command begins with that
    is to run there."""
    command = [*inside, sys.executable, "-m", "gossip", "agent", f"--name={name}"]
    command += ["--plaintext"] * (not any(each.startswith("--key-file") for each in options))
    async with process(*command, rpc, *options) as running:
        started = Agent(name, inside, rpc, running)
        await started.said("started")
        yield started
