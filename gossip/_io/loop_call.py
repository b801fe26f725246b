"""Carries one call to the event loop of another thread, and its outcome back.

The loop never waits for a caller, so a call can be abandoned at any point, as by Ctrl-C.

A loop that closes drops its callbacks, and tells nobody, so its callers must check it. They share
that work: one timer checks for all callers on an event loop, and one thread for blocked threads.
"""

from __future__ import annotations

import asyncio
import math
import os
import sys
import threading
from collections.abc import Awaitable, Callable
from contextlib import suppress
from contextvars import Context
from typing import Any, Generic, TypeVar
from weakref import WeakKeyDictionary, WeakValueDictionary

from gossip._io.gevent_compat import held_lock
from gossip.errors import ClosedError

T = TypeVar("T")

_RECHECK_SECONDS = 0.25
"""How often a loop is checked while calls wait for it."""

_WAIT_SECONDS = 0.25 if "t" in sys.abiflags else threading.TIMEOUT_MAX
"""Maximum length of one lock wait of the main thread. On free-threaded Python a lock spins before
it sleeps, and a signal that arrives while it spins is only handled after the wait."""


class LoopCall(Generic[T]):
    """One call. Its work gets a copy of the caller's context, and must enforce its own timeout."""

    done = abandoned = False
    on_cancel: Callable[[], object] | None = None  # for work that has no task
    _task: asyncio.Task[None] | None = None
    _value: T | None = None
    _error: BaseException | None = None

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop, self._lock = loop, held_lock()
        self._wake: Callable[[], object] = self._lock.release

    # On the loop.

    def call(self, function: Callable[[], T]) -> None:
        try:
            self._finish_after_flush(function())
        except BaseException as error:
            self.fail(error)

    def begin(self, work: Callable[[], Awaitable[T]]) -> None:
        if not self.abandoned:
            self._task = self._loop.create_task(self._run(work))

    async def _run(self, work: Callable[[], Awaitable[T]]) -> None:
        try:
            self._finish_after_flush(await work())
        except asyncio.CancelledError:
            self.fail(closed())
        except BaseException as error:
            self.fail(error)
        self._task = None

    def _finish_after_flush(self, value: T) -> None:
        """Returns the result to the caller one loop iteration later. Connections write their queued
        data in that iteration, and the caller may call `os._exit` as soon as it has the result."""
        self._loop.call_soon(self.finish, value)

    def _cancel(self) -> None:
        if self.on_cancel is not None:
            self.on_cancel()
        if self._task is not None:
            # After its first step, as on the caller's own loop: a cache's drop must begin.
            self._loop.call_soon(self._task.cancel)

    def finish(self, value: T | None) -> None:
        if not self.done:
            self._value = value
            self._set_done()

    def fail(self, error: BaseException) -> None:
        if not self.done:
            self._error = error
            self._set_done()

    def _set_done(self) -> None:
        self.done = True
        try:
            self._wake()
        except RuntimeError:  # two threads noticed the end at once, or the caller is gone
            return

    # On the calling thread.

    def block(self, step: Callable[..., None], argument: object) -> T:
        """Has the loop run `step`, which is `call` or `begin`, and returns the outcome."""
        try:
            self.submit(step, argument)
            if not self.wait(_RECHECK_SECONDS):
                self._wait_with_other_threads()
            return self.outcome()
        finally:
            self.cancel()

    def _wait_with_other_threads(self) -> None:
        """The first of the blocked threads checks the loop, and wakes the next when it leaves.
        The main thread checks only for itself, because a signal handler can hold it up."""
        main = threading.main_thread()
        is_main = threading.get_ident() == main.ident
        calls = _blocked.setdefault(main if is_main else self._loop, [])
        try:
            calls.append(self)
            while True:
                self._lock = held_lock()  # before the checks, so that no wake-up is lost
                self._wake = self._lock.release
                if self._loop.is_closed():
                    self.fail(closed())
                if self.done:
                    return
                self.wait(_RECHECK_SECONDS if is_main or calls[0] is self else None)
        finally:
            with suppress(ValueError):  # Ctrl-C came before `append`
                calls.remove(self)
            for first in calls[:1]:
                with suppress(RuntimeError):  # it is awake already
                    first._wake()

    async def run(self, work: Callable[[], Awaitable[T]]) -> T:
        """Like `block` with `begin`, for a caller on another event loop."""
        loop, done = asyncio.get_running_loop(), asyncio.Event()
        self._wake = lambda: loop.call_soon_threadsafe(done.set)
        if (monitor := _monitors.get((loop, self._loop))) is None:
            monitor = _monitors[loop, self._loop] = _LoopMonitor(loop, self._loop)
        try:
            monitor.add(self)
            self.submit(self.begin, work)
            if not self.done:
                await done.wait()
            return self.outcome()
        finally:
            monitor.discard(self)
            self.cancel()

    def submit(self, step: Callable[..., None], argument: object) -> None:
        try:
            self._loop.call_soon_threadsafe(step, argument)
        except RuntimeError:
            raise closed() from None

    def wait(self, seconds: float | None) -> bool:
        """Returns whether the call finished in time. An exception from a signal handler, such as
        Ctrl-C, interrupts the wait."""
        left = math.inf if seconds is None else max(seconds, 0.0)
        longest = _WAIT_SECONDS
        while not self._lock.acquire(timeout=min(left, longest)):
            left -= longest
            if left <= 0:
                return False
            if threading.get_ident() != threading.main_thread().ident:
                longest = threading.TIMEOUT_MAX
        return True

    def cancel(self) -> None:
        """Does nothing if the call is done."""
        if not self.done:
            with suppress(RuntimeError):
                self._loop.call_soon_threadsafe(self._cancel)

    def outcome(self) -> T:
        try:
            if self._error is not None:
                raise self._error
            return self._value  # type: ignore[return-value]  # `cast` is a call
        finally:
            self._error = None  # breaks a reference cycle through the traceback


class _LoopMonitor:
    """Fails the calls from one event loop to another when the `target` loop is closed, or is left
    behind by a fork. It runs on the `caller` loop."""

    def __init__(
        self, caller: asyncio.AbstractEventLoop, target: asyncio.AbstractEventLoop
    ) -> None:
        self._caller, self._target, self._process = caller, target, os.getpid()
        self._calls: set[LoopCall[Any]] = set()
        self._timer: asyncio.TimerHandle | None = None

    def add(self, call: LoopCall[Any]) -> None:
        self._calls.add(call)
        if self._timer is None:
            self._set_timer()

    def discard(self, call: LoopCall[Any]) -> None:
        self._calls.discard(call)
        if not self._calls and self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _set_timer(self) -> None:
        # The timer outlives the first call, and must not keep that call's context alive.
        self._timer = self._caller.call_later(_RECHECK_SECONDS, self._check, context=Context())

    def _check(self) -> None:
        self._set_timer()
        if self._target.is_closed() or self._process != os.getpid():
            for call in list(self._calls):
                call.fail(closed())


_monitors: WeakValueDictionary[tuple[object, object], _LoopMonitor] = WeakValueDictionary()
_blocked: WeakKeyDictionary[object, list[LoopCall[Any]]] = WeakKeyDictionary()


def _fail_blocked_calls() -> None:
    """A waiting greenlet survives a fork, but the thread that checks its loop may not."""
    for calls in list(_blocked.values()):
        for call in list(calls):
            call.fail(closed())


os.register_at_fork(after_in_child=_fail_blocked_calls)


def closed() -> ClosedError:
    return ClosedError("the node was closed while this call waited")
