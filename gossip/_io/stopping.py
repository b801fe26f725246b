"""Ends a node's block on SIGINT and SIGTERM, so that the node leaves its pool instead of failing.

It uses plain handlers of `signal`, which work with every event loop, and restores the previous
ones. It knows no node.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import threading
from abc import ABC, abstractmethod
from collections.abc import Awaitable, Callable
from types import FrameType
from typing import Any

from gossip.errors import StateError

SIGNALS = (signal.SIGINT, signal.SIGTERM)


class Stopping(ABC):
    """Handles the signals while a `with` block begins, runs and ends.

    The first signal ends the block. If the block has not begun yet, the signal calls `hurry`, and
    ends the block as soon as it begins. A signal while the node leaves for another reason changes
    nothing; a further one cuts the leave short.
    """

    def __init__(self, hurry: Callable[[], None]) -> None:
        """Raises StateError where Python cannot handle signals."""
        if threading.current_thread() is not threading.main_thread():
            raise StateError(
                "handle_signals=True works only in the main thread, where Python handles "
                "signals: leave it out, and end the node's block yourself"
            )
        self._hurry = hurry
        self._process = os.getpid()
        self._begun = self._leaving = False
        self._signals = 0
        self._handler = self._handle  # one object, so it can be recognised later
        self._previous: dict[int, Any] = {
            number: signal.signal(number, self._handler) for number in SIGNALS
        }

    def begin(self) -> None:
        """The block begins."""
        self._begun = True
        if self._signals:
            self._stop()

    def restore(self) -> None:
        """Restores the previous handlers, unless somebody has replaced ours."""
        for number, previous in self._previous.items():
            if signal.getsignal(number) == self._handler:
                signal.signal(number, signal.SIG_DFL if previous is None else previous)

    def _handle(self, number: int, frame: FrameType | None) -> None:
        if self._process != os.getpid():  # a forked child ends as it would without us
            self.restore()
            os.kill(os.getpid(), number)
            return
        self._signals += 1
        around = self._previous[number]
        if isinstance(getattr(around, "__self__", None), Stopping):
            around(number, frame)  # the enclosing block's handler: that block ends too
        if not self._begun:
            self._hurry()
        elif not (self._leaving and self._signals == 1):
            self._stop()

    @abstractmethod
    def _stop(self) -> None:
        """Ends the block, or cuts its leave short. It can interrupt the main thread anywhere."""


class TaskStopping(Stopping):
    """Cancels the task that makes it."""

    def __init__(self, hurry: Callable[[], None]) -> None:
        self._loop = asyncio.get_running_loop()
        super().__init__(lambda: self._soon(hurry))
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
        """Lets the node leave after its block. Returns whether to swallow what ended the block: the
        cancellation by the signal, if nobody else has cancelled the task.
        """
        self._leaving = True
        missed: asyncio.CancelledError | None = None
        try:
            if (
                error is None and self._cancelled
            ):  # perhaps amid the last step, without being noticed
                missed = await _missed()
            await leave
        except asyncio.CancelledError as cut:
            missed = cut
        finally:
            ours = self.over()
        if missed is not None and not ours:
            raise missed
        return ours and isinstance(error, asyncio.CancelledError)

    def over(self) -> bool:
        """Whether only signals have cancelled the task."""
        self.restore()
        self._over = True
        for _ in range(self._cancelled):
            self._task.uncancel()
        return self._cancelled > 0 and self._task.cancelling() <= self._before


async def _missed() -> asyncio.CancelledError | None:
    try:
        await asyncio.sleep(0)
    except asyncio.CancelledError as cancelled:
        return cancelled
    return None


class Stopped(SystemExit):
    """Ends a block of a program without asyncio. If nobody catches it, the program ends with exit
    code 0.
    """

    def __init__(self, by: ThreadStopping) -> None:
        super().__init__(0)
        self.by = by


class ThreadStopping(Stopping):
    """Raises `Stopped` in the main thread, as Ctrl-C raises KeyboardInterrupt."""

    def _stop(self) -> None:
        raise Stopped(self)

    def end(self, leave: Callable[[], None], error: BaseException | None) -> bool:
        """Lets the node leave after its block. Returns whether to swallow what ended the block."""
        self._leaving = True
        try:
            leave()
        except Stopped as cut:
            if cut.by is not self:
                raise
        finally:
            self.restore()
        return isinstance(error, Stopped) and error.by is self
