"""Runs event handlers: shell commands that the operator configures for pool events.

Each handler processes one event at a time, in order; different handlers run concurrently. So peers
can never cause more processes than there are handlers. Queued member events of the same kind are
batched into one invocation if they are consecutive.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import AsyncIterator, Mapping
from contextlib import asynccontextmanager

import gossip
from gossip._io.tasks import cancel_and_wait, spawn
from gossip._util.text import one_line
from gossip.agent.component import Component, Context
from gossip.agent.components.event_handler_input import (
    ALL,
    HandledEvent,
    Handler,
    HandlerInvocation,
    parse_handler,
)
from gossip.catalog.subprocesses import run_subprocess

QUEUE_MAX = 1024
"""Maximum number of queued invocations per handler; further events are dropped."""

OUTPUT_MAX = 1 << 20
"""A handler that writes more bytes than this is terminated."""

OUTPUT_TAIL = 8192
"""Number of trailing output bytes that are retained, as in Serf."""

SHUTDOWN_TIMEOUT = 5.0
"""Seconds that running handlers get to finish when the agent stops."""

_log = logging.getLogger("gossip")


class Worker:
    """Runs the queued invocations of one handler."""

    def __init__(self, handler: Handler, context: Context) -> None:
        self.handler = handler
        self._context = context
        self._queue: deque[HandlerInvocation] = deque()
        self._dropped = 0
        self._task: asyncio.Task[None] | None = None

    @property
    def busy(self) -> bool:
        return self._task is not None

    def put(self, event: HandledEvent) -> None:
        invocation, last = (
            HandlerInvocation.from_event(event),
            self._queue[-1] if self._queue else None,
        )
        if last is not None and invocation.members and last.kind == invocation.kind:
            last.members.update(invocation.members)
        elif len(self._queue) < QUEUE_MAX:
            self._queue.append(invocation)
        else:
            self._dropped += 1
            if self._dropped == 1:
                text = "event handler %r is too slow: %d events wait for it, further ones are lost"
                _log.warning(text, self.handler.command, QUEUE_MAX)
        if self._task is None:
            self._task = spawn(self._work())

    async def finish(self, timeout: float) -> None:
        """Waits for the queue to drain, and cancels the handler after `timeout`."""
        if self._task is not None:
            await asyncio.wait([self._task], timeout=timeout)
        if self._task is not None:
            _log.warning("event handler %r is stopped as the agent exits", self.handler.command)
            await cancel_and_wait(self._task)

    async def _work(self) -> None:
        try:
            while self._queue:
                invocation = self._queue.popleft()
                try:
                    await self._run(invocation)
                except OSError as error:  # out of processes or file descriptors
                    self._warn(invocation, f"could not be started: {error.strerror}")
                except ValueError as error:  # an invalid argument or environment value
                    self._warn(invocation, f"could not be started: {error}")
                if self._dropped and not self._queue:
                    text = "event handler %r missed %d events"
                    _log.warning(text, self.handler.command, self._dropped)
                    self._dropped = 0
        finally:
            self._task = None

    async def _run(self, invocation: HandlerInvocation) -> None:
        """Runs the handler once. Raises OSError if it cannot be started."""
        async with run_subprocess(
            ("/bin/sh", "-c", self.handler.command),
            stdin=invocation.input(),
            extra_env=invocation.environment(self._context.node.name, self._context.node.tags),
            capture=slice(-OUTPUT_TAIL, None),
            max_output=OUTPUT_MAX,
        ) as program:
            timeout = self._context.config.handler_timeout
            try:
                code = await program.wait(timeout)
            except TimeoutError:
                reason = f"ran longer than {timeout:g} s"
            except OverflowError:
                reason = f"wrote more than {OUTPUT_MAX >> 20} MiB"
            else:
                self._handle_exit(invocation, code, program.output)
                return
            self._warn(invocation, f"{reason} and is stopped")
            await program.terminate()

    def _handle_exit(
        self, invocation: HandlerInvocation, code: int, output: Mapping[int, bytes]
    ) -> None:
        stdout, errors = (
            one_line(text.decode("utf-8", "backslashreplace")) for text in output.values()
        )
        if code:
            how = f"ended with exit code {code}" if code > 0 else f"was ended by signal {-code}"
            self._warn(invocation, how + (f": {errors}" if errors else ""))
            return
        if stdout or errors:
            said = "; ".join(filter(None, (stdout, errors)))
            _log.debug("event handler %r for %s wrote: %s", self.handler.command, invocation, said)
        if isinstance(invocation.event, gossip.QueryReceived) and output[1]:
            try:
                invocation.event.respond(output[1])
            except gossip.GossipError as error:
                self._warn(invocation, f"could not send its answer: {error}")

    def _warn(self, invocation: HandlerInvocation, reason: str) -> None:
        text = "event handler %r for %s %s"
        _log.warning(text, self.handler.command, invocation, reason)


class EventHandlersComponent(Component):
    """Runs event handlers. Starts before the node and stops after it, so no event is missed."""

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._workers: list[Worker] = []
        self._removed: list[Worker] = []
        self._update_workers()

    def _update_workers(self) -> None:
        """Updates the workers from the settings. A removed handler still drains its queue."""
        before = {worker.handler: worker for worker in self._workers}
        wanted = map(parse_handler, self.context.config.event_handlers)
        self._workers = [
            before.pop(each) if each in before else Worker(each, self.context) for each in wanted
        ]
        self._removed = [worker for worker in (*self._removed, *before.values()) if worker.busy]

    async def apply(self) -> None:
        self._update_workers()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        events = self.context.node.events(*ALL.types)
        consumer = spawn(self._dispatch_events(events))
        try:
            yield
        finally:
            events.close()  # a node that has never started does not close it
            await asyncio.wait([consumer], timeout=SHUTDOWN_TIMEOUT)
            consumer.cancel()
            await self.finish(SHUTDOWN_TIMEOUT)

    async def _dispatch_events(self, events: gossip.Subscription[gossip.Event]) -> None:
        """Dispatches events until the node closes."""
        async for event in events:
            if isinstance(event, gossip.EventsLost):
                _log.warning("event handlers missed %d events: too many came at once", event.count)
            elif not isinstance(event, gossip.MembersSnapshot):
                self.handle(event)  # type: ignore[arg-type]

    def handle(self, event: HandledEvent) -> None:
        for worker in self._workers:
            if worker.handler.events.matches(event):
                worker.put(event)

    async def finish(self, timeout: float) -> None:
        """Waits for all handlers, and cancels those that exceed `timeout`."""
        workers = *self._workers, *self._removed
        await asyncio.gather(*(worker.finish(timeout) for worker in workers))
