"""The threads of executors in virtual time.

They are real threads, but they take turns with the event loop, so only one thread runs at any
moment and the seed determines the order. A thread keeps its turn until it would block, in
`time.sleep` or on a lock (queues, events and futures are built on locks). The thread then registers
the condition that it waits for, and the loop gives it another turn once that condition is true.
"""

from __future__ import annotations

import asyncio
import ctypes
import threading
from _thread import LockType, allocate_lock
from collections import deque
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future, ProcessPoolExecutor, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from functools import partial
from typing import Any

from gossip._virtual.host import CURRENT_PROCESS, SYSTEM_CONTEXT, Process

DEFAULT_WORKERS = 32  # asyncio's default on a large machine

# The real methods, saved here because they are patched while a world runs.
_acquire, _start = LockType.acquire, threading.Thread.start


class Local(threading.local):
    """Thread-local state. `loop` is set in every thread of a running world. `thread` is set in the
    executor threads, and is None in the thread of the event loop."""

    loop: Any = None
    thread: Thread | None = None


LOCAL = Local()


@contextmanager
def without_patches() -> Iterator[None]:
    """Gives this thread the real standard library."""
    loop = LOCAL.loop
    LOCAL.loop = None
    try:
        yield
    finally:
        LOCAL.loop = loop


class Aborted(BaseException):
    """Unwinds code that still runs or waits when its world ends."""


class Thread:
    """A real thread that runs only during `take_turn`."""

    def __init__(self, threads: Threads, process: Process, main: Callable[[], None]) -> None:
        self.process = process
        self.sleeps = False
        self._threads = threads
        self._resumed, self._paused = allocate_lock(), allocate_lock()
        _acquire(self._resumed)
        _acquire(self._paused)
        self.real = threading.Thread(
            target=self._run, args=(main,), name=f"executor of {process.host.name}", daemon=True
        )
        with without_patches():  # `start` waits on a real event
            _start(self.real)

    def _run(self, main: Callable[[], None]) -> None:
        _acquire(self._resumed)
        LOCAL.loop, LOCAL.thread = self._threads.loop, self
        try:
            with suppress(Aborted):
                self.process.context.copy().run(main)
        finally:
            LOCAL.loop = LOCAL.thread = None
            self._paused.release()

    def take_turn(self) -> None:
        """Lets this thread run, and returns when it blocks or ends."""
        threads = self._threads
        threads.blocked.pop(self, None)
        caller, threads.running = threads.running, self
        self._resumed.release()
        try:
            _acquire(self._paused)
        except BaseException:  # Ctrl-C or the watchdog: the thread must not run on beside the loop
            ident = ctypes.c_ulong(self.real.ident or 0)
            ctypes.pythonapi.PyThreadState_SetAsyncExc(ident, ctypes.py_object(Aborted))
            raise
        finally:
            threads.running = caller

    def pause(self) -> None:
        """Called on this thread: ends its turn, and returns at the next one."""
        self._paused.release()
        _acquire(self._resumed)
        if self._threads.closed:
            raise Aborted

    def wait(self, condition: Callable[[], object], timeout: float | None) -> None:
        """Called on this thread: blocks until the condition is true, or the timeout expires."""
        expired: list[bool] = []
        timer = None
        if timeout is not None:
            loop = self._threads.loop
            timer = loop.call_later(timeout, expired.append, True, context=SYSTEM_CONTEXT)
        self._threads.blocked[self] = lambda: expired or condition()
        self.pause()
        if timer is not None:
            timer.cancel()

    def sleep(self, seconds: float) -> None:
        self.sleeps = True
        self.wait(lambda: False, seconds)
        self.sleeps = False


class Pool:
    """The threads that one executor has in one process."""

    def __init__(self, threads: Threads, process: Process, executor: Any) -> None:
        self.idle: list[Thread] = []
        self.size = 0
        self._threads, self._process, self._executor = threads, process, executor
        self._calls: deque[tuple[Future[Any], Callable[[], Any]]] = deque()

    @property
    def busy(self) -> bool:
        return len(self.idle) < self.size

    def submit(self, call: Callable[[], Any]) -> Future[Any]:
        future: Future[Any] = Future()
        self._calls.append((future, call))
        if self.idle:
            self.idle.pop().take_turn()
        elif self.size < getattr(self._executor, "_max_workers", DEFAULT_WORKERS):
            self.size += 1
            Thread(self._threads, self._process, self._work).take_turn()
        return future

    def _work(self) -> None:
        thread, initialize = LOCAL.thread, _initializer(self._executor)
        assert thread is not None
        while self._calls:
            future, call = self._calls.popleft()
            if future.set_running_or_notify_cancel():
                try:
                    while initialize:
                        initialize.pop()()
                    future.set_result(call())
                except Aborted:
                    raise
                except BaseException as error:
                    future.set_exception(error)
            del future, call
            if not self._calls:
                self.idle.append(thread)
                thread.pause()

    def cancel_queued(self) -> None:
        for future, _ in self._calls:
            future.cancel()

    def end_idle_threads(self) -> None:
        while self.idle:
            self.size -= 1
            thread = self.idle.pop()
            thread.take_turn()  # The thread finds no queued call, and exits.


def _initializer(executor: Any) -> list[Callable[[], object]]:
    """Returns a list with the initializer that the executor runs in each new thread, or an empty
    list if it has none."""
    if hasattr(executor, "_create_worker_context"):  # Python 3.14 and later
        return [executor._create_worker_context().initialize]
    function = getattr(executor, "_initializer", None)
    return [partial(function, *executor._initargs)] if function else []


class Threads:
    """All threads of a world.

    Attributes:
        blocked: the threads that wait, each with its condition.
        running: the thread whose turn it is; None if it is the loop's.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.loop = loop
        self.blocked: dict[Thread, Callable[[], object]] = {}
        self.running: Thread | None = None
        self.closed = False
        self._pools: dict[tuple[Process, object], Pool] = {}

    def submit(self, executor: Any, function: Any, /, *args: Any, **options: Any) -> Future[Any]:
        """Starts a call on a thread of the current simulated process. If `executor` is None, uses
        the default executor of that process."""
        process = CURRENT_PROCESS.get()
        executor = executor or process.executor
        if executor and not isinstance(executor, ThreadPoolExecutor | ProcessPoolExecutor):
            return executor.submit(function, *args, **options)  # type: ignore[no-any-return]
        if getattr(executor, "_shutdown", False):
            raise RuntimeError("cannot schedule new futures after shutdown")
        if (process, executor) not in self._pools:
            self._pools[process, executor] = Pool(self, process, executor)
        return self._pools[process, executor].submit(partial(function, *args, **options))

    def shut_down(self, executor: Executor, wait: bool, cancel_futures: bool) -> None:
        """Does for the current process what `Executor.shutdown` does."""
        key = CURRENT_PROCESS.get(), executor
        if pool := self._pools.get(key):
            if cancel_futures:
                pool.cancel_queued()
            if wait:
                self.block(lambda: not pool.busy, None)
            pool.end_idle_threads()
            if not pool.size:
                del self._pools[key]

    def busy(self, process: Process, ignored: Executor) -> bool:
        """Whether a call is running in an executor of the process, other than `ignored`."""
        return any(
            pool.busy
            for (owner, executor), pool in self._pools.items()
            if owner is process and executor is not ignored
        )

    def block(self, condition: Callable[[], object], timeout: float | None) -> bool:
        """Blocks the calling thread until the condition is true. Returns whether it became true.

        If the caller is the event loop, the virtual clock cannot advance during the wait. Instead,
        the other threads run as far as they can, and sleeping threads of the caller's process are
        woken early.
        """
        if LOCAL.thread is not None:
            if not condition():
                LOCAL.thread.wait(condition, timeout)
            return bool(condition())
        while not condition():
            if not self.run_ready():
                sleeper = next((each for each in self._of_caller() if each.sleeps), None)
                if sleeper is None:
                    return False
                sleeper.take_turn()
        return True

    def _of_caller(self) -> list[Thread]:
        process = CURRENT_PROCESS.get(None)
        return [thread for thread in self.blocked if thread.process is process]

    def run_ready(self) -> bool:
        """Gives a turn to each thread that can go on. Returns whether there was one."""
        ran = False
        for thread in list(self.blocked):
            condition, process = self.blocked.get(thread), thread.process
            if condition and not (process.exited or process.stalled_until) and condition():
                thread.take_turn()
                ran = True
        return ran

    def end_idle_threads(self, process: Process) -> None:
        for (owner, _), pool in self._pools.items():
            if owner is process:
                pool.end_idle_threads()

    def close(self) -> None:
        """Ends all threads by raising `Aborted` in them. A thread that keeps catching `Aborted`
        stays paused forever."""
        self.closed = True
        ending = [*self.blocked, *(each for pool in self._pools.values() for each in pool.idle)]
        for thread in ending:
            thread.take_turn()
        for _ in range(10):  # a `finally` block may wait again
            for thread in list(self.blocked):
                thread.take_turn()
        for thread in ending:
            if thread not in self.blocked:
                thread.real.join(1)
