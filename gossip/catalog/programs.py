"""Runs programs of the operator: health checks, and the event handlers of an agent.

It does not let the event loop start them. uvloop would give them sockets instead of pipes, with
which `echo >/dev/stderr` fails, and would pass on descriptors that this process has inherited.
"""

from __future__ import annotations

import asyncio
import errno
import io
import math
import os
import signal
import subprocess
import tempfile
import threading
from collections.abc import AsyncIterator, Mapping, Sequence
from contextlib import asynccontextmanager, suppress

NOT_INHERITED = {"NOTIFY_SOCKET", "GOSSIP_KEY", "GOSSIP_RPC_AUTH"}
"""What of the environment is not for programs that this one starts: its secrets, and its line to
systemd."""

LAST_WORDS = 1.0
"""Seconds to wait for the rest of the output when a program has ended. A process that it left in
the background may keep the pipe open."""

KILL_AFTER = 5.0
"""Seconds that a program has between SIGTERM and SIGKILL."""

PIECE_BYTES = 1 << 16


class Program:
    """One that runs, and what it has written.

    Attributes:
        output: by the numbers of the pipes: 1, and 2 for errors.
    """

    def __init__(self, process: subprocess.Popen[bytes], kept: slice, most: float) -> None:
        self.output = {1: b"", 2: b""}
        self._process, self._kept, self._left = process, kept, most
        self._loop = asyncio.get_running_loop()
        self._over, self._exited, self._closed = asyncio.Event(), asyncio.Event(), asyncio.Event()
        threading.Thread(target=self._wait, name="gossip-program", daemon=True).start()
        self._pipes = {fd: pipe for fd, pipe in ((1, process.stdout), (2, process.stderr)) if pipe}
        for fd, pipe in self._pipes.items():
            os.set_blocking(pipe.fileno(), False)
            self._loop.add_reader(pipe.fileno(), self._read, fd)

    def _wait(self) -> None:
        self._process.wait()
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._exited.set)
            self._loop.call_soon_threadsafe(self._over.set)

    def _read(self, fd: int) -> None:
        try:
            data = os.read(self._pipes[fd].fileno(), PIECE_BYTES)
        except BlockingIOError:
            return
        if not data:
            self._shut(fd)
        self._left -= len(data)
        self.output[fd] = (self.output[fd] + data)[self._kept]
        if self._left < 0:
            self._over.set()

    def _shut(self, *fds: int) -> None:
        for fd in fds:
            with self._pipes.pop(fd) as pipe:
                self._loop.remove_reader(pipe.fileno())
        if not self._pipes:
            self._closed.set()

    async def ended(self, timeout: float | None = None) -> int:
        """Waits for its end, and for its last words. Returns its exit code.

        Raises TimeoutError, and OverflowError if it has written too much.
        """
        async with asyncio.timeout(timeout):
            await self._over.wait()
        if (code := self._process.returncode) is None:
            raise OverflowError
        with suppress(TimeoutError):
            async with asyncio.timeout(LAST_WORDS):
                await self._closed.wait()
        return code

    async def end(self) -> None:
        """Ends it, with all that it has started; nothing is read from it any more."""
        self._shut(*self._pipes)
        self._signal(signal.SIGTERM)
        with suppress(TimeoutError):
            async with asyncio.timeout(KILL_AFTER):
                await self._exited.wait()
        self._signal(signal.SIGKILL)

    def _signal(self, number: signal.Signals) -> None:
        """To its group: it was started as the leader of one."""
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, number)

    async def close(self) -> None:
        """Leaves nothing of it but what it has left in the background itself."""
        self._shut(*self._pipes)
        if not self._exited.is_set():
            self._signal(signal.SIGKILL)
            await self._exited.wait()


@asynccontextmanager
async def running(
    args: Sequence[str],
    *,
    given: bytes = b"",
    errors: int = subprocess.PIPE,
    more: Mapping[str, str] | None = None,
    kept: slice,
    most: float = math.inf,
) -> AsyncIterator[Program]:
    """Runs a program during a block, and at most as long. Raises OSError if it cannot be started.

    Args:
        args: the program and its arguments.
        given: what it can read.
        errors: where its standard error goes.
        more: variables beside those that it inherits.
        kept: what is kept of its output.
        most: how many bytes it may write.
    """
    environment = {name: text for name, text in os.environ.items() if name not in NOT_INHERITED}
    with _nameless_file() as file:  # who does not read it blocks nobody
        file.write(given)
        file.seek(0)
        process = subprocess.Popen(
            args,
            bufsize=0,
            stdin=file,
            stdout=subprocess.PIPE,
            stderr=errors,
            env=environment | dict(more or {}),
            start_new_session=True,
        )
    try:
        program = Program(process, kept, most)
    except RuntimeError as error:  # the system has no thread left
        with process:
            os.killpg(process.pid, signal.SIGKILL)
        raise OSError(errno.EAGAIN, str(error)) from None
    try:
        yield program
    finally:
        await program.close()


def _nameless_file() -> io.FileIO:
    """An empty one: in memory, but not on macOS, nor with a Python that was built for old Linux."""
    if hasattr(os, "memfd_create"):
        return open(os.memfd_create("given"), "r+b", buffering=0)
    return tempfile.TemporaryFile(buffering=0)
