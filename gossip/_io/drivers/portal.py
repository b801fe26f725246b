"""A private event loop on a thread of its own, which other threads can call. It does not depend on
a node.

No thread can hang because of another one. The loop never waits for a caller. Each caller waits for
an event of its own, which is set once. There is no lock, and at its end the loop sets all events.
So a call can be abandoned at any point, for example by Ctrl-C.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
import sys
import threading
from collections.abc import Callable, Coroutine
from typing import Any, Generic, ParamSpec, TypeVar, cast
from weakref import WeakSet

from gossip._checks import check_timeout
from gossip._exit import at_the_end, is_crashing, watch_celery
from gossip._io import bounds, forks, signals
from gossip.errors import (
    ClosedError,
    ForkedError,
    StateError,
    TimeoutExpired,
    WrongLoopError,
)

_log = logging.getLogger("gossip")

P = ParamSpec("P")
T = TypeVar("T")

Work = Callable[[bool], Coroutine[Any, Any, None]]

_WAIT_SECONDS = 0.25 if "t" in sys.abiflags else threading.TIMEOUT_MAX
"""The longest single wait. A lock of free-threaded Python spins before it sleeps, and a signal that
comes meanwhile is handled only after the wait."""


class _Call(Generic[T]):
    """One call from another thread. The part that runs on the loop never waits."""

    def __init__(self) -> None:
        self._gate = threading.Lock()
        self._gate.acquire()
        self._value: T | None = None
        self._error: BaseException | None = None
        self._task: asyncio.Task[None] | None = None
        self.done = False
        self.given_up = False

    # On the loop.

    def begin(self, work: Callable[[], Coroutine[Any, Any, T]]) -> None:
        if not self.given_up:
            self._task = asyncio.get_running_loop().create_task(self._carry_out(work))

    async def _carry_out(self, work: Callable[[], Coroutine[Any, Any, T]]) -> None:
        try:
            self.finish(await work())
        except asyncio.CancelledError:
            self.fail(ClosedError("the node was closed while this call waited"))
            raise
        except BaseException as error:
            self.fail(error)

    def cancel(self) -> None:
        if self._task is not None:
            self._task.cancel()

    def finish(self, value: T | None) -> None:
        if not self.done:
            self._value = value
            self._open()

    def fail(self, error: BaseException) -> None:
        if not self.done:
            self._error = error
            self._open()

    def _open(self) -> None:
        self.done = True
        with contextlib.suppress(RuntimeError):  # two threads noticed the end at once
            self._gate.release()

    # On the thread that calls.

    def wait(self, seconds: float | None) -> bool:
        """Whether it finished in time. Ctrl-C, or an error of a signal handler, ends the wait."""
        left = math.inf if seconds is None else max(seconds, 0.0)
        while not self._gate.acquire(timeout=min(left, _WAIT_SECONDS)):
            left -= _WAIT_SECONDS
            if left <= 0:
                return False
        return True

    def outcome(self) -> T:
        try:
            if self._error is not None:
                raise self._error
            return cast(T, self._value)
        finally:
            self._error = None  # its traceback holds this frame


class _Loop(asyncio.SelectorEventLoop):
    """An event loop that a forked child can abandon."""

    def abandon(self) -> None:
        # Not `close`: that takes the pipe out of the epoll set, which is the parent's as well.
        if self.is_closed():
            return
        self._closed = True
        for name in ("_ssock", "_csock", "_selector"):
            getattr(self, name).close()


class Portal:
    """Runs an event loop on a daemon thread, from `start` to `end`, each of them once.

    It is made before its node, because the node needs it; `serve` then names the node.
    """

    def __init__(self) -> None:
        self._name = ""
        self._last: Work | None = None
        self._once = threading.Lock()  # taken by `start`, and never released
        self._process = 0
        self._calls: set[_Call[Any]] = set()
        self._ends: set[_Call[None]] = set()
        self._ending: asyncio.Task[None] | None = None
        self._loop: _Loop | None = None
        self._thread = threading.Thread()  # `start` makes the one that runs

    def serve(self, name: str, last: Work) -> None:
        """`name`: the name of the node, for error texts. `last`: what the loop runs at the end, to
        close the node. Its argument says whether the node leaves its pool first.
        """
        self._name = name
        self._last = last

    def rename(self, name: str) -> None:
        """Sets the name, which can change when the node gets its port."""
        self._name = name

    def start(self) -> None:
        """Starts the thread, in the process that the node belongs to from now on."""
        check_place(self._name)
        if not self._once.acquire(blocking=False):
            raise StateError("a node can be started only once: make a new one")
        self._process = os.getpid()
        forks.watch(self)
        _portals.add(self)
        at_the_end(_end_all)  # now, so that it comes before the packet threads are stopped
        watch_celery()
        self._loop = _Loop()
        # Made here, as Python 3.13 starts no thread that was made before a fork.
        name = f"gossip calls of {self._name}"
        self._thread = threading.Thread(target=self._main, name=name, daemon=True)
        try:
            self._thread.start()
        except RuntimeError as error:
            self._loop.close()
            raise StateError(f"node {self._name} cannot be started: {error}") from None

    # From any other thread.

    def wait(
        self, timeout: float | None, work: Callable[[], Coroutine[Any, Any, T]], what: str
    ) -> T:
        """Runs a coroutine on the loop, and returns its result. The coroutine itself respects
        `timeout`; here it only matters if the loop does not answer.
        """
        self._check_caller()

        def begin(call: _Call[T]) -> None:
            call.begin(work)

        return self._call(begin, _patience(timeout), what)

    def here(self, function: Callable[P, T], *args: P.args, **kwargs: P.kwargs) -> T:
        """Calls a non-blocking function on the loop. On the loop's own thread, or before the loop
        runs, the function is called directly."""
        self.check_process()
        if self._is_mine() or self._loop is None:
            return function(*args, **kwargs)
        _check_handler(self._name)

        def carry_out(call: _Call[T]) -> None:
            try:
                call.finish(function(*args, **kwargs))
            except BaseException as error:
                call.fail(error)

        return self._call(carry_out, None, "a call")

    def soon(self, function: Callable[[], object]) -> None:
        """Like `here`, but without waiting for the function. Does nothing after the end of the
        loop.
        """
        self.check_process()
        if self._loop is None:
            function()
            return
        with contextlib.suppress(RuntimeError):
            self._loop.call_soon_threadsafe(function)

    def end(self, timeout: float | None) -> bool:
        """Closes the node and ends the loop. Returns whether that was finished in time. Any thread
        may call it, more than once.

        The loop's own thread, which can run a finalizer, does not wait.
        """
        self.check_process()
        if self._loop is None:
            return True
        if self._is_mine():
            self._begin_to_end()
            return True
        _check_handler(self._name)
        call: _Call[None] = _Call()
        self._ends.add(call)
        try:
            self.end_soon()
            if not call.wait(timeout):
                return False
        finally:
            self._ends.discard(call)
        if self._thread.ident is not None:
            self._thread.join(timeout)
        return True

    def end_soon(self, *, leave: bool = False) -> None:
        """Like `end`, but without waiting. leave: the node leaves its pool first."""
        if self._loop is None or self.forked_away:
            return
        try:
            self._loop.call_soon_threadsafe(self._begin_to_end, leave)
        except RuntimeError:
            self._open_gates()

    @property
    def forked_away(self) -> bool:
        """Whether this is a child of the process in which the loop runs."""
        return self._loop is not None and self._process != os.getpid()

    def check_process(self) -> None:
        if self.forked_away:
            raise ForkedError(
                f"node {self._name} runs in process {self._process}; this is a child forked from "
                "it: start a node of its own after the fork"
            )

    def forked(self) -> None:
        """In a child process: its thread exists only in the parent."""
        _portals.discard(self)
        if self._loop is not None:
            self._loop.abandon()

    # What callers may not do.

    def _is_mine(self) -> bool:
        return self._thread.ident == threading.get_ident()

    def _check_caller(self) -> None:
        self.check_process()
        if self._loop is None:
            raise StateError(
                f"node {self._name} is not started: use it in a `with` block, or call start()"
            )
        if self._is_mine():
            raise WrongLoopError(
                f"node {self._name} was called on its own thread, which would wait for itself: an "
                "async accept_member and a finalizer may only read from the node"
            )
        check_place(self._name)

    # How a call gets there and back.

    def _call(self, begin: Callable[[_Call[T]], None], patience: float | None, what: str) -> T:
        assert self._loop is not None
        call: _Call[T] = _Call()
        self._calls.add(call)
        try:
            try:
                self._loop.call_soon_threadsafe(begin, call)
            except RuntimeError:
                raise ClosedError(f"node {self._name} is closed") from None
            if not call.wait(patience):
                raise TimeoutExpired(f"{what} was not done in time: the node's thread is too busy")
            return call.outcome()
        finally:
            self._calls.discard(call)
            if not call.done:
                call.given_up = True
                with contextlib.suppress(RuntimeError):
                    self._loop.call_soon_threadsafe(call.cancel)

    # On the loop's thread.

    def _main(self) -> None:
        assert self._loop is not None
        try:
            self._loop.run_forever()
        finally:
            self._finish(self._loop)

    def _begin_to_end(self, leave: bool = False) -> None:
        if self._ending is None:
            self._ending = asyncio.ensure_future(self._end(leave))

    async def _end(self, leave: bool) -> None:
        try:
            if self._last is not None:
                await self._last(leave)
        except Exception:
            _log.exception("%s: an error while closing", self._name)
        finally:
            asyncio.get_running_loop().stop()

    def _finish(self, loop: asyncio.AbstractEventLoop) -> None:
        try:
            left = asyncio.all_tasks(loop)
            for task in left:
                task.cancel()
            if left:
                loop.run_until_complete(asyncio.wait(left, timeout=bounds.LOOP_END_SECONDS))
            loop.run_until_complete(loop.shutdown_asyncgens())
        finally:
            loop.close()
            self._open_gates()

    def _open_gates(self) -> None:
        """Ends all waits: the closed loop takes no more calls."""
        for call in list(self._calls):
            call.fail(ClosedError("the node was closed while this call waited"))
        for call in list(self._ends):
            call.finish(None)


def _patience(timeout: float | None) -> float | None:
    """How long a caller waits for the loop, which enforces the timeout itself."""
    check_timeout(timeout)
    return None if timeout is None else timeout + bounds.CALL_GRACE_SECONDS


def check_place(name: str) -> None:
    """Raises unless this thread may block: it may not on an event loop, or in a signal handler."""
    if asyncio._get_running_loop() is not None:
        raise WrongLoopError(
            f"node {name} was called on an event loop, which it would block: use gossip.Node "
            "there, or await asyncio.to_thread(...)"
        )
    _check_handler(name)


def in_handler() -> bool:
    """Whether a signal handler is among the callers."""
    return threading.current_thread() is threading.main_thread() and signals.handling()


def _check_handler(name: str) -> None:
    if in_handler():
        raise StateError(
            f"node {name} was called by a signal handler, which could wait for ever for the code "
            "it interrupted: raise SystemExit there, or set a flag"
        )


_portals: WeakSet[Portal] = WeakSet()


def _end_all() -> None:
    """At the exit of the interpreter: ends all threads, so that none still runs Python code.
    The nodes leave their pools, unless the program has crashed."""
    portals = [each for each in _portals if not each.forked_away]
    for portal in portals:
        portal.end_soon(leave=not is_crashing())
    for portal in portals:
        if not portal.end(bounds.LOOP_END_SECONDS):
            _log.error("%s did not end within %g s", portal._thread.name, bounds.LOOP_END_SECONDS)
