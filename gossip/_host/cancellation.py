"""Runs a shutdown to its end, even if its task is cancelled or its thread is interrupted.

`asyncio.shield` is not enough: the cancelled caller would continue and exit the process, and
`asyncio.run` cancels the shielded task too when it ends. So a cancelled step is called again.
"""

from __future__ import annotations

import asyncio
import logging
import sys
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager, nullcontext

from gossip._host.signals import SecondSignal, Terminated
from gossip._io.tasks import start_in_this_context

_log = logging.getLogger("gossip")

Step = Callable[[], Awaitable[object]]

_INTERRUPTIONS = (KeyboardInterrupt, SystemExit)


async def run_to_end(*steps: Step, in_task: bool = False) -> None:
    """Runs the steps in order. If the task is cancelled meanwhile, CancelledError is raised only
    after the last step, or at once if a second SIGINT or SIGTERM caused the cancellation.

    A cancelled step is called again, and must then continue its work with its original deadline.
    With `in_task`, each step runs in a separate task, so it is interrupted only if all tasks of the
    loop are cancelled.
    """
    stop = _Stop()
    with _shield_from_anyio():
        try:
            for step in steps:
                await (stop.run_in_task(step) if in_task else stop.run(step))
        except Exception as error:
            if stop.cancellation is None:
                raise
            _log.warning("a stop has failed, and its task is cancelled: %r", error)
    if stop.cancellation is not None:
        raise stop.cancellation


def wait_to_end(wait: Callable[[], None], cause: BaseException | None) -> None:
    """Calls `wait`, which blocks until a stop has ended. The exception of a first signal is raised
    only after that end. `cause` is the exception that has begun the stop, if any."""
    is_interrupted = isinstance(cause, _INTERRUPTIONS)
    second_signal = SecondSignal(is_interrupted=is_interrupted, is_blocking=True)
    try:
        wait()
    except _INTERRUPTIONS as interruption:
        if isinstance(interruption, Terminated) or not second_signal.ends_stop():
            wait()
        raise


class _Stop:
    """Runs steps, and keeps the latest cancellation of the current task."""

    def __init__(self) -> None:
        self.cancellation: asyncio.CancelledError | None = None
        task = asyncio.current_task()
        is_cancelled = task is not None and task.cancelling() > 0
        self._second_signal = SecondSignal(is_interrupted=is_cancelled)

    async def run(self, step: Step) -> None:
        try:
            await step()
            return
        except asyncio.CancelledError as cancellation:
            self._defer(cancellation)
        # Call the step again in a separate task, so that further cancellations of the current task
        # do not interrupt it.
        await self.run_in_task(step)

    async def run_in_task(self, step: Step) -> None:
        task = _start(step)
        try:
            while not task.done():
                try:
                    await asyncio.wait([task])
                except asyncio.CancelledError as cancellation:
                    self._defer(cancellation)
                if was_cancelled(task):
                    task = _start(step)
        except asyncio.CancelledError:
            task.cancel()
            await asyncio.wait([task])
            raise
        task.result()

    def _defer(self, cancellation: asyncio.CancelledError) -> None:
        if self._second_signal.ends_stop():
            raise cancellation
        self.cancellation = cancellation


def _start(step: Step) -> asyncio.Task[None]:
    async def call() -> None:
        await step()

    # In a copy of the context, a subclass's `close` could not reset what its `start` has set.
    return start_in_this_context(call())


def was_cancelled(task: asyncio.Task[None]) -> bool:
    """Whether the task ended because `cancel` was called on it. False if it ended only because a
    future that it awaited was cancelled."""
    return task.cancelled() and task.cancelling() > 0


def _shield_from_anyio() -> AbstractContextManager[object]:
    """Returns a shielded anyio cancel scope if anyio is in use. Otherwise a cancelled scope would
    cancel the task again in every iteration of the event loop, and keep the processor busy."""
    # Not `anyio.CancelScope`: a blocking node inherits its caller's context, which may name trio.
    backend = sys.modules.get("anyio._backends._asyncio")
    kind = getattr(backend, "CancelScope", None)
    if kind is None:  # then no scope exists
        return nullcontext()
    scope: AbstractContextManager[object] = kind(shield=True)
    return scope
