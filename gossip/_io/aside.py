"""Runs calls that may block for long, such as name lookups or disk I/O, off the event loop.

The threads are daemons. An executor's threads are joined when the loop and the interpreter end, so
a silent name server would keep the process alive. And the program's own work may keep all threads
of asyncio's executor busy.
"""

from __future__ import annotations

import asyncio
import errno
import os
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

from gossip._io import green
from gossip._io.simulated import Simulated

T = TypeVar("T")


class _Crew:
    """The threads of one process, and the calls that wait for one."""

    def __init__(self) -> None:
        self.lock = green.original("_thread", "allocate_lock")()
        self.waiting: deque[Callable[[], None]] = deque()
        self.size = 0

    def work(self) -> None:
        """One thread: it ends when no call waits."""
        while True:
            with self.lock:
                if not self.waiting:
                    self.size -= 1
                    return
                call = self.waiting.popleft()
            call()


class Threads:
    """At most `most` threads at a time; further calls wait for one.

    only_results: a call that is cancelled before it begins is not made.
    """

    def __init__(self, name: str, most: int, *, only_results: bool = False) -> None:
        self._name = name
        self._most = most
        self._only_results = only_results
        self._crews: dict[int, _Crew] = {}  # by process: threads do not survive a fork

    def run(self, loop: asyncio.AbstractEventLoop, call: Callable[[], T]) -> asyncio.Future[T]:
        """Calls a function, and returns its result.

        Raises OSError if no thread can be started, for example at interpreter exit.
        """
        if isinstance(loop, Simulated):
            return loop.run_in_executor(None, call)  # in place
        outcome: asyncio.Future[T] = loop.create_future()

        def work() -> None:
            if not (self._only_results and outcome.cancelled()):
                carry_out(loop, call, outcome)

        crew = self._crews.setdefault(os.getpid(), _Crew())
        with crew.lock:
            if crew.size < self._most:
                thread = green.real_thread(self._name, crew.work)
                try:
                    thread.start()
                except RuntimeError as error:
                    raise OSError(errno.EAGAIN, str(error)) from None
                crew.size += 1
            crew.waiting.append(work)
        return outcome


def carry_out(
    loop: asyncio.AbstractEventLoop, call: Callable[[], T], outcome: asyncio.Future[T]
) -> None:
    """Calls a function on this thread, and passes the outcome to the loop."""

    def settle(result: T | None, error: BaseException | None) -> None:
        if outcome.done():
            return
        if error is None:
            outcome.set_result(result)  # type: ignore[arg-type]
        else:
            outcome.set_exception(error)

    result, raised = None, None
    try:
        result = call()
    except Exception as error:
        raised = error
    with suppress(RuntimeError):  # the loop has ended meanwhile
        loop.call_soon_threadsafe(settle, result, raised)
