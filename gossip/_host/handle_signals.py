"""`handle_signals=True`: ends a node's `with` block on SIGINT and SIGTERM, so that the node leaves
its pool, and the program continues after the block.

It uses plain `signal.signal` handlers, which work with every event loop, and restores the previous
ones. It does not depend on a node.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import sys
import threading
import traceback
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from types import FrameType
from typing import Any

from gossip._host.hooks import ASGI_SERVERS
from gossip._host.signals import SIGNALS, OwnHandler, own_handler
from gossip._native import signals
from gossip.errors import StateError


def is_task_of_server() -> bool:
    """Whether an ASGI server has called the current code, as in a lifespan. That server needs the
    signals: it would go on serving after the node's block has ended.

    Only the frames of the task count, because a forked child inherits its parent's stack.
    """
    task = asyncio.current_task()
    outermost = getattr(task and task.get_coro(), "cr_frame", None)
    for frame, _ in traceback.walk_stack(sys._getframe()):
        module = frame.f_globals.get("__name__", "")
        if module.partition(".")[0] in ASGI_SERVERS or module == "starlette.testclient":
            return True
        if frame is outermost:
            break
    return False


class ShutdownSignals(OwnHandler, ABC):
    """Handles SIGINT and SIGTERM while a `with` block is entered, runs and exits.

    The first signal ends the block. During startup it calls `abort_start`, and ends the block as
    soon as it is entered. If the node is already leaving, the first signal is ignored. A second
    signal aborts the stop of an app, or the leave.
    """

    def __init__(self, abort_start: Callable[[], None]) -> None:
        """Raises StateError outside the main thread."""
        if threading.current_thread() is not threading.main_thread():
            raise StateError(
                "handle_signals=True works only in the main thread, where Python handles "
                "signals: leave it out, and end the node's block yourself"
            )
        self._abort_start = abort_start
        self._process = os.getpid()
        self._begun = self._leaving = False
        self._handler = self._handle  # a single bound method, so that `restore` can recognize it
        self._previous: dict[int, Any] = {
            number: signal.signal(number, self._handler) for number in SIGNALS
        }

    def begin(self) -> None:
        """Called when the block is entered."""
        self._begun = True
        if self.received:
            self._stop()

    def restore(self) -> None:
        """Restores the previous handlers, unless ours was replaced meanwhile."""
        for number, handler in self._previous.items():
            if signal.getsignal(number) == self._handler:
                signal.signal(number, signal.SIG_DFL if handler is None else handler)

    def _handle(self, number: int, frame: FrameType | None) -> None:
        if self._process != os.getpid():  # in a forked child, defer to the previous handler
            self.restore()
            os.kill(os.getpid(), number)
            return
        self.received += 1
        signals.note_stop_request()
        previous = self._previous[number]
        outer = own_handler(previous)
        # The handler of a parent process's block would send the signal again, without end.
        if isinstance(outer, ShutdownSignals) and outer._process == self._process:
            previous(number, frame)  # the enclosing block's handler: that block ends too
        if not self._begun:
            self._abort_start()
        elif not (self._leaving and self.received == 1):
            self._stop()

    @abstractmethod
    def _stop(self) -> None:
        """Ends the block, or aborts its leave. Runs in the signal handler, so at any point of the
        main thread."""


class TaskShutdownSignals(ShutdownSignals):
    """Ends an `async with` block by cancelling the task that created this object."""

    def __init__(self, abort_start: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        super().__init__(lambda: self._soon(abort_start))
        task = asyncio.current_task()
        assert task is not None
        self._task = task
        self._before = task.cancelling()
        self._cancelled = 0
        self._over = False

    def _stop(self) -> None:
        self._soon(self._cancel)

    def _soon(self, callback: Callable[[], None]) -> None:
        with contextlib.suppress(RuntimeError):  # the loop has ended
            self._loop.call_soon_threadsafe(callback)

    def _cancel(self) -> None:
        if not self._over:
            self._cancelled += 1
            self._task.cancel()

    async def end(self, leave: Awaitable[None], error: BaseException | None) -> bool:
        """Awaits `leave` after the block has ended with `error`. Returns whether to suppress that
        exception, which is so if it is a cancellation that came from a signal and from nothing
        else."""
        self._leaving = True
        missed: asyncio.CancelledError | None = None
        try:
            if error is None and self._cancelled:  # the cancellation may still be undelivered
                missed = await _pending_cancellation()
            await leave
        except asyncio.CancelledError as cut:
            missed = cut
        finally:
            ours = self.finish()
        if missed is not None and not ours:
            raise missed
        return ours and isinstance(error, asyncio.CancelledError)

    def finish(self) -> bool:
        """Restores the handlers, and undoes this object's cancellations. Returns whether signals,
        and nothing else, cancelled the task."""
        self.restore()
        self._over = True
        for _ in range(self._cancelled):
            self._task.uncancel()
        return self._cancelled > 0 and self._task.cancelling() <= self._before


async def _pending_cancellation() -> asyncio.CancelledError | None:
    try:
        await asyncio.sleep(0)
    except asyncio.CancelledError as cancelled:
        return cancelled
    return None


class Stopped(SystemExit):
    """Ends the `with` block of a blocking node. If it is not caught, the program exits with
    code 0."""

    def __init__(self, by: ThreadShutdownSignals) -> None:
        super().__init__(0)
        self.by = by


class ThreadShutdownSignals(ShutdownSignals):
    """Raises `Stopped` in the main thread, as Ctrl-C raises KeyboardInterrupt."""

    def _stop(self) -> None:
        raise Stopped(self)

    def end(self, leave: Callable[[], None], error: BaseException | None) -> bool:
        """Calls `leave` after the block. Returns whether to suppress the block's exception."""
        self._leaving = True
        try:
            leave()
        except Stopped as cut:
            if cut.by is not self:
                raise
        finally:
            self.restore()
        return isinstance(error, Stopped) and error.by is self
