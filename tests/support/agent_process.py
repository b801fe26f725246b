"""Runs `gossip agent` and other subcommands as child processes."""

from __future__ import annotations

import asyncio
import json
import os
import signal
import sys
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Any

PROGRAM = [sys.executable, "-m", "gossip"]
PATIENCE = 30.0


class Agent:
    """One `gossip agent --json`, and what it has printed so far."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.process = process
        self.address = ""

    async def event(self, name: str) -> dict[str, Any]:
        """Reads on to the next event of that name."""
        assert self.process.stdout is not None
        async with asyncio.timeout(PATIENCE):
            while line := await self.process.stdout.readline():
                event: dict[str, Any] = json.loads(line)
                if event["event"] == name:
                    return event
        raise AssertionError(f"the agent ended without {name}")

    def signal(self, *numbers: signal.Signals) -> None:
        for number in numbers:
            self.process.send_signal(number)

    async def end(self) -> tuple[int, str]:
        """Its exit code and its stderr."""
        async with asyncio.timeout(PATIENCE):
            _, errors = await self.process.communicate()
        assert self.process.returncode is not None
        return self.process.returncode, errors.decode()


@asynccontextmanager
async def agent(
    *arguments: str, begin: Sequence[str] = PROGRAM, **environment: str
) -> AsyncIterator[Agent]:
    """A started agent on a port of its own. It serves only what it is asked to."""
    process = await asyncio.create_subprocess_exec(
        *(*begin, "agent", "--json", "--bind", "127.0.0.1:0", "--serve", "off", *arguments),
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env={**os.environ, "PYTHONFAULTHANDLER": "1", **environment},
    )
    started = Agent(process)
    try:
        started.address = (await started.event("started"))["member"]["address"]
        yield started
    except TimeoutError as error:
        if process.returncode is None:
            process.send_signal(signal.SIGABRT)  # makes it print the stacks of its threads
        error.add_note(f"The agent's log ends:\n{(await started.end())[1][-6000:]}")
        raise
    finally:
        if process.returncode is None:
            process.kill()
            await process.communicate()


async def run(*arguments: str) -> tuple[int, str, str]:
    """A `gossip` that ends by itself: exit code, stdout, stderr."""
    process = await asyncio.create_subprocess_exec(
        *(*PROGRAM, *arguments), stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE
    )
    try:
        async with asyncio.timeout(PATIENCE):
            output, errors = await process.communicate()
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    return process.returncode, output.decode(), errors.decode()
