"""Lets other threads and other event loops use a running app, on whichever loop it runs.

The app's loop never waits for a caller, so a call can be abandoned at any point, as by Ctrl-C.
"""

from __future__ import annotations

import asyncio
import os
import threading
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, suppress
from functools import partial
from typing import Any, Generic, TypeVar

from gossip._app import limits
from gossip._app.execution.thread_limit import turns
from gossip._runtime.drivers.loop_thread import in_handler, require_may_block
from gossip.errors import ClosedError, ForkedError, WrongLoopError

R = TypeVar("R")


class _Call(Generic[R]):
    """One call from outside the loop. `wake` tells the caller that it is `done`."""

    done = False
    _task: asyncio.Task[None] | None = None
    _error: BaseException | None = None
    _value: R

    def __init__(self, wake: Callable[[], object]) -> None:
        self._wake = wake

    def call(self, function: Callable[[], R]) -> None:
        try:
            self._value = function()
        except BaseException as error:
            self._error = error
        self._end()

    def begin(self, loop: asyncio.AbstractEventLoop, work: Callable[[], Awaitable[R]]) -> None:
        self._task = loop.create_task(self._run(work))

    async def _run(self, work: Callable[[], Awaitable[R]]) -> None:
        try:
            self._value = await work()
        except asyncio.CancelledError:
            self._error = _closed()
        except BaseException as error:
            self._error = error
        self._task = None
        self._end()

    def cancel(self) -> None:
        if self._task is not None:
            # After its first step, as on the caller's own loop: a cache's drop must begin.
            self._task.get_loop().call_soon(self._task.cancel)

    def _end(self) -> None:
        self.done = True
        self._wake()

    def outcome(self) -> R:
        if self._error is None:
            return self._value
        try:
            raise self._error
        finally:
            self._error = None  # breaks a reference cycle through the traceback


class Bridge:
    """The way to the loop of one running app. The work gets a copy of its caller's context, and
    must enforce its own timeout. If the loop ends first, each method raises ClosedError."""

    def __init__(
        self, app: str, loop: asyncio.AbstractEventLoop, has_stopped: Callable[[], bool]
    ) -> None:
        self._app, self._loop, self._process = app, loop, os.getpid()
        self._has_stopped = has_stopped

    def run(self, work: Callable[[], Awaitable[R]]) -> Awaitable[R]:
        """Awaits `work()` on the app's loop, for a caller on any event loop."""
        if asyncio._get_running_loop() is self._loop:
            return work()
        return self._run_from_other_loop(work)

    def wait(self, work: Callable[[], Awaitable[R]]) -> R:
        """Like `run`, for a thread without an event loop."""
        self._require_may_block()
        inside = turns.get()
        if inside:
            inside[-1].waits = True
        try:
            return self._block(_Call.begin, self._loop, work)  # type: ignore[no-any-return]
        finally:
            if inside:
                inside[-1].waits = False

    def call(self, function: Callable[..., R], *args: object) -> R:
        """Calls a function that does not block on the app's loop, for any caller."""
        if asyncio._get_running_loop() is self._loop and self._is_loop_thread():
            return function(*args)
        if in_handler():
            self._require_may_block()
        return self._block(_Call.call, partial(function, *args))  # type: ignore[no-any-return]

    @contextmanager
    def entered(self, manager: AbstractContextManager[R]) -> Iterator[R]:
        """Enters and exits a context manager on the app's loop."""
        stack = ExitStack()
        try:
            yield self.call(stack.enter_context, manager)
        finally:  # also if Ctrl-C interrupts the wait for the loop
            self._call_soon(stack.close)  # later calls run after it, so nobody needs to wait

    def _call_soon(self, function: Callable[[], object]) -> None:
        """Like `call`, but does not wait, and does nothing if the loop is gone."""
        if asyncio._get_running_loop() is self._loop and self._is_loop_thread():
            function()
        else:
            with suppress(ClosedError, ForkedError):
                self._submit(function)

    def _require_may_block(self) -> None:
        """Raises if the current thread runs an event loop or a signal handler."""
        try:
            require_may_block(self._app)
        except WrongLoopError:
            raise WrongLoopError(
                f"a blocking call of app {self._app} would stall this event loop: await its "
                "`aio` form, as in `await prices.aio.get(key)`"
            ) from None

    def _is_loop_thread(self) -> bool:
        """Under gevent, each greenlet also sees the loop that another thread's greenlet runs."""
        return getattr(self._loop, "_thread_id", None) in (None, threading.get_ident())

    def _block(self, begin: Callable[..., None], *args: object) -> Any:
        self._require_running()
        lock = threading.Lock()
        lock.acquire()
        call: _Call[Any] = _Call(lock.release)
        try:
            self._submit(begin, call, *args)
            while not lock.acquire(timeout=limits.RECHECK_SECONDS):
                self._require_loop(call)
            return call.outcome()
        finally:
            if not call.done:
                self._call_soon(call.cancel)

    async def _run_from_other_loop(self, work: Callable[[], Awaitable[R]]) -> R:
        self._require_running()
        loop, done = asyncio.get_running_loop(), asyncio.Event()

        def wake() -> None:
            with suppress(RuntimeError):  # the caller's loop is closed
                loop.call_soon_threadsafe(done.set)

        call: _Call[R] = _Call(wake)
        try:
            self._submit(call.begin, self._loop, work)
            while not call.done:
                self._require_loop(call)
                with suppress(TimeoutError):
                    async with asyncio.timeout(limits.RECHECK_SECONDS):
                        await done.wait()
            return call.outcome()
        finally:
            if not call.done:
                self._call_soon(call.cancel)

    def _submit(self, function: Callable[..., object], *args: object) -> None:
        if self._process != os.getpid():
            raise ForkedError(
                f"app {self._app} runs in process {self._process}; this is a child forked from "
                "it: start a node of its own after the fork"
            )
        try:
            self._loop.call_soon_threadsafe(function, *args)
        except RuntimeError:
            raise _closed() from None

    def _require_running(self) -> None:
        """A call would wait for ever for a loop that only its own thread can resume."""
        if self._loop.is_running() or self._process != os.getpid():
            return
        if self._loop.is_closed() or self._has_stopped():
            raise _closed()
        raise WrongLoopError(
            f"app {self._app} was started on another event loop, which does not run now: use it "
            "from that one"
        )

    def _require_loop(self, call: _Call[Any]) -> None:
        """A loop that closes drops its queued callbacks, and tells nobody."""
        if self._loop.is_closed() and not call.done:
            raise _closed()


def _closed() -> ClosedError:
    return ClosedError("the node was closed while this call waited")
