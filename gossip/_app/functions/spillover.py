"""Sends and receives the `at_owner` calls of functions with `exclusive=False`.

The caller offers the call to one member after another, beginning with the key's owner. It does not
send the key, so the call neither waits for the key to move nor delays the move. A member without a
free place says so at once, and the next one gets the offer. If all are full, the call waits in the
member with the shortest queue. If that queue does not move, the member answers that it is full, and
the caller offers the call to all members again.

A member that does not declare `exclusive=False` may rely on being the only one that runs calls for
its keys. So calls stay exclusive until all members that serve the function declare it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from functools import lru_cache, partial
from math import inf
from typing import NamedTuple
from weakref import WeakKeyDictionary

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.functions import responses
from gossip._app.functions.call_message import Fields, WrappedCallMessage
from gossip._app.functions.callee import Callee
from gossip._app.functions.detours import Send
from gossip._app.functions.executor import Executor
from gossip._app.functions.responses import FULL, MOVED, NOT_NOW
from gossip._app.functions.spec import FunctionSpec, spillover_name
from gossip._app.messages import Peer
from gossip._app.ownership.failover import Failover
from gossip._app.ownership.view import Groups
from gossip._io.clock import monotonic
from gossip._native.calls import Run
from gossip.errors import UnavailableError


class _Refusal(NamedTuple):
    """A member has said at `time` that it is full, and that `waiting` calls wait there."""

    time: float = -inf
    waiting: int = 0


class Spillover:
    def __init__(
        self,
        app: AppContext,
        executor: Executor,
        send: Send,
        failover: Failover,
        callees: Mapping[str, Callee],
    ) -> None:
        self._app, self._executor, self._send_call = app, executor, send
        self._ownership, self._failover = executor.handover.ownership, failover
        self._offer = app.register(WrappedCallMessage("function.offer", self._on_offer))
        self._callees = callees
        self._refusals: WeakKeyDictionary[Peer, dict[str, _Refusal]] = WeakKeyDictionary()
        self._runs: dict[Run, asyncio.TimerHandle | None] = {}

    def applies_to(self, spec: FunctionSpec) -> bool:
        return not spec.exclusive and _all_have_option(spec.name, self._ownership.view.versions)

    async def route(
        self, spec: FunctionSpec, key: bytes, refused: set[str], deadline: float
    ) -> tuple[str | None, Send]:
        """Returns the member for the next attempt, and the function that sends the call to it.

        `refused` has the members that have refused this call because they are full or stopping.
        Pass an empty set for a new call; the returned function adds to it.
        """
        ranking = self._ownership.view.servers(spec.name).ranking(key)
        owner = next(iter(ranking), None)
        loads: dict[str, int] = {}
        send = partial(self._send, owner, refused)
        for member in ranking:
            if spec.failover and not await self._is_ready(spec, member, deadline):
                continue
            if (peer := self._failover.peer(member)) is None or member not in self._callees:
                continue
            window = self._callees[member].window(spec)
            unanswered = window.running + window.waiting
            refusal = self._refusals.get(peer, {}).get(spec.name, _Refusal())
            # Skip a member that is known to be full. Under overload, this avoids most offers.
            is_filled_by_this_caller = unanswered >= spec.concurrency
            was_just_full = monotonic() < refusal.time + limits.RETRY_FIRST_SECONDS
            if not (
                member in refused or peer.congested or is_filled_by_this_caller or was_just_full
            ):
                return member, partial(send, False)
            loads[member] = refusal.waiting + unanswered
        return min(loads, key=loads.__getitem__, default=owner), partial(send, True)

    async def _is_ready(self, spec: FunctionSpec, member: str, deadline: float) -> bool:
        try:
            async with asyncio.timeout(deadline - monotonic()):
                return await self._failover.is_ready(member)
        except TimeoutError:
            raise UnavailableError(f"{spec.name} did not run: {member} does not answer") from None

    async def _send(
        self,
        owner: str | None,
        refused: set[str],
        may_wait: bool,
        spec: FunctionSpec,
        to: Peer,
        data: bytes | memoryview,
        key: bytes,
        *rest: object,
    ) -> bytes:
        response = await self._send_call(
            spec, to, data, None, *rest, lambda fields: self._offer.encode_call(fields, may_wait)
        )
        if may_wait:  # the refusals may be outdated after the wait, so try all members again
            refused.clear()
        refusals = self._refusals.setdefault(to, {})
        if response.startswith(FULL):
            refusals[spec.name] = _Refusal(monotonic(), responses.waiting_of(response))
        elif not may_wait:
            refusals.pop(spec.name, None)
        if response.startswith((FULL, MOVED)):
            refused.add(to.name)
        elif to.name != owner and not response.startswith(NOT_NOW):
            self._executor.served[spec.name].failovers += 1
        return response

    async def _on_offer(self, peer: Peer, may_wait: bool, fields: Fields) -> bytes:
        run = Run(self._executor, peer, [None, *fields])
        if (served := run.served) is not None and not may_wait:
            queue = served.queue
            if queue.running + queue.waiting >= served.spec.concurrency:
                return responses.full(queue.waiting)
        self._runs[run] = self._schedule_check(run) if may_wait and served is not None else None
        try:
            return await self._executor.serve_routed(run)
        except asyncio.CancelledError:
            if run in self._runs or self._app.closed:
                raise
            if self._ownership.phase != "draining":
                return responses.full(run.served.queue.waiting)
            self._ownership.send_list(peer.name)
            return MOVED + b"is stopping"
        finally:
            self._forget(run)

    def _schedule_check(self, run: Run) -> asyncio.TimerHandle | None:
        """Schedules `_check_queue`, which may send a waiting call back to its caller. Returns the
        timer, or None if the call has little time left. Such a call stays in the queue, so that if
        it expires, its error names the cause of the wait."""
        seconds = (run.start_by - monotonic()) * limits.OFFER_WAIT_FRACTION
        if not limits.RECHECK_SECONDS < seconds < run.served.spec.timeout:
            return None
        return self._app.loop.call_later(seconds, self._check_queue, run, run.served.started)

    def _check_queue(self, run: Run, started: int) -> None:
        """Returns a waiting call to its caller if the queue has not moved, or else schedules the
        next check. `started` is how many calls had begun when this check was scheduled."""
        if run.is_running:
            return
        if run.served.started == started:
            self._return_to_caller(run)
        else:
            self._runs[run] = self._schedule_check(run)

    def return_waiting_calls(self) -> None:
        """Refuses the offered calls that have not begun, so that their callers try another member.

        Called when this member stops. If it closed with such calls in its queue, their callers
        could not know whether the calls have run.
        """
        for run in [run for run in self._runs if not run.is_running]:
            self._return_to_caller(run)

    def _return_to_caller(self, run: Run) -> None:
        self._forget(run)
        run.task.cancel()

    def _forget(self, run: Run) -> None:
        if (timer := self._runs.pop(run, None)) is not None:
            timer.cancel()


@lru_cache(maxsize=1024)
def _all_have_option(name: str, versions: frozenset[Groups]) -> bool:
    serving = [groups for groups in versions if any(name in group for group in groups)]
    return all((spillover_name(name),) in groups for groups in serving)
