"""Starts a subprocess, also on an event loop for which asyncio cannot.

Before Python 3.14, the loop of a blocking node needs a child watcher from the event loop policy,
and uvloop's policy has none.
"""

from __future__ import annotations

import asyncio
import subprocess
from typing import Any

EXIT_POLL_SECONDS = 0.02


class _PolledProcess:
    """A part of asyncio's `Process`. `wait` polls, so call it only for a process that is ending."""

    def __init__(self, process: subprocess.Popen[bytes]) -> None:
        self._process = process
        self.stderr = asyncio.StreamReader()

    def kill(self) -> None:
        self._process.kill()

    async def wait(self) -> int:
        while (code := self._process.poll()) is None:
            await asyncio.sleep(EXIT_POLL_SECONDS)
        return code


Process = asyncio.subprocess.Process | _PolledProcess


async def start_process(path: str, **options: Any) -> Process:
    """Starts a program with a pipe for its stderr. The options are those of `Popen`."""
    try:
        return await asyncio.create_subprocess_exec(path, stderr=subprocess.PIPE, **options)
    except NotImplementedError:
        child = subprocess.Popen([path], stderr=subprocess.PIPE, **options)
    process = _PolledProcess(child)
    protocol = asyncio.StreamReaderProtocol(process.stderr)
    await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, child.stderr)
    return process
