"""A pool of daemon threads for calls that may block for long, such as DNS lookups and disk I/O.

asyncio's executor is not used. Its threads are joined when the loop and the interpreter end, so an
unresponsive name server would keep the process alive. The application may also keep all of its
threads busy.
"""

from __future__ import annotations

import asyncio
import errno
import os
from _thread import LockType
from collections import deque
from collections.abc import Callable
from contextlib import suppress
from typing import TypeVar

from gossip._io import gevent_compat
from gossip._io.virtual_loop_marker import VirtualTimeLoop

T = TypeVar("T")


class _Workers:
    """The worker threads of one process, and their queue of calls."""

    def __init__(self) -> None:
        self.lock = _new_lock()
        self.waiting: deque[Callable[[], None]] = deque()
        self.idle: list[LockType] = []  # release one to wake its thread
        self.size = 0

    def work(self, idle_seconds: float) -> None:
        """Worker thread: runs queued calls, and exits when none has come for `idle_seconds`."""
        wake = _new_lock()
        wake.acquire()
        while True:
            self._run_all(wake)
            if not wake.acquire(timeout=idle_seconds):
                with self.lock:
                    if not wake.acquire(blocking=False):  # or a call has come just now
                        self.idle.remove(wake)
                        self.size -= 1
                        return

    def _run_all(self, wake: LockType) -> None:
        while True:
            with self.lock:
                if not self.waiting:
                    self.idle.append(wake)
                    return
                call = self.waiting.popleft()
            call()


def _new_lock() -> LockType:
    lock: LockType = gevent_compat.original("_thread", "allocate_lock")()
    return lock


class DaemonThreadPool:
    """Runs calls on at most `max_threads` threads; further calls are queued.

    skip_cancelled: do not run a call whose future was cancelled while it was queued.
    idle_seconds: how long a thread waits for another call.
    """

    def __init__(
        self, name: str, max_threads: int, *, skip_cancelled: bool = False, idle_seconds: float = 0
    ) -> None:
        self._idle_seconds = idle_seconds
        self._name = name
        self._max_threads = max_threads
        self._skip_cancelled = skip_cancelled
        self._workers: dict[int, _Workers] = {}  # by PID: threads do not survive a fork

    def run(self, loop: asyncio.AbstractEventLoop, call: Callable[[], T]) -> asyncio.Future[T]:
        """Runs `call` on a worker thread, and returns a future of its result.

        Raises OSError if no thread can be started, for example at interpreter exit.
        """
        if isinstance(loop, VirtualTimeLoop):
            return loop.run_in_executor(loop.daemon_executor, call)
        future: asyncio.Future[T] = loop.create_future()

        def work() -> None:
            if not (self._skip_cancelled and future.cancelled()):
                run_and_resolve(loop, call, future)

        workers = self._workers.setdefault(os.getpid(), _Workers())
        with workers.lock:
            if workers.idle:
                workers.idle.pop().release()
            elif workers.size < self._max_threads:
                thread = gevent_compat.real_thread(self._name, workers.work, self._idle_seconds)
                try:
                    thread.start()
                except RuntimeError as error:
                    raise OSError(errno.EAGAIN, str(error)) from None
                workers.size += 1
            workers.waiting.append(work)
        return future


def run_and_resolve(
    loop: asyncio.AbstractEventLoop, call: Callable[[], T], future: asyncio.Future[T]
) -> None:
    """Runs `call` on the current thread, and resolves `future` on the loop."""

    def settle(result: T | None, error: BaseException | None) -> None:
        if future.done():
            return
        if error is None:
            future.set_result(result)  # type: ignore[arg-type]
        else:
            future.set_exception(error)

    result: T | None = None
    raised: BaseException | None = None
    try:
        result = call()
    except StopIteration as error:  # a future refuses it, and would stay pending
        raised = RuntimeError("the call raised StopIteration")
        raised.__cause__ = error
    except BaseException as error:
        raised = error
    with suppress(RuntimeError):  # the loop is closed by now
        loop.call_soon_threadsafe(settle, result, raised)
