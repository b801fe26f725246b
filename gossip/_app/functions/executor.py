"""Runs the calls of remote functions that arrive at this member.

A call with a key starts only if `Ownership.owns` is true for that key, and holds the key until the
call ends.

A function may make a nested call for its own key, directly or through other members. If the key is
moving at that time, this could deadlock: the new owner waits for the outer call to end, and the
outer call waits for the new owner. So each call carries the keys that its callers hold. A call for
one of those keys runs at once, in the member that holds the key, if the call that holds it has not
ended.
"""

from __future__ import annotations

import asyncio
import inspect
import itertools
from collections.abc import Mapping, Sequence
from contextvars import ContextVar
from functools import partial
from time import perf_counter
from typing import Any, TypeAlias

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.entries.group import Group
from gossip._app.entries.handover import Handover
from gossip._app.execution import tracing, wrappers
from gossip._app.execution.exception_log import ExceptionLog
from gossip._app.execution.threads import Threads
from gossip._app.functions.admission import Admission, Served
from gossip._app.functions.deadlines import Deadlines
from gossip._app.functions.responses import (
    DECLARED,
    EXPIRED,
    MOVED,
    NOT_NOW,
    RAISED,
    REFUSED,
    RETURNED,
    UNCONFIRMED,
    not_now,
    reason_of,
)
from gossip._app.functions.spec import FunctionSpec
from gossip._app.messages import Peer
from gossip._app.ownership.view import key_bytes
from gossip._app.values.codec import Codec, pack, unpack
from gossip._io.clock import monotonic
from gossip.errors import ArgumentError, RequestError, UnavailableError, WrongTypeError

_Arguments: TypeAlias = tuple[list[Any], dict[str, Any]]

_Link: TypeAlias = tuple[str, str, bytes, str]
Chain: TypeAlias = list[_Link]
CHAIN = Codec(tuple[_Link, ...], "the keys of a call's callers")
held_by_callers: ContextVar[Chain | None] = wrappers.inherited(ContextVar("keys", default=None))
"""The keys that the current call and its callers hold, each as (app, function, key, member), and
followed by (app, "", ID of the call, member). The list is emptied when the call ends."""


class Executor:
    """The handler of calls.

    Attributes:
        served: all functions, by name.
        calls: how many calls run or wait.
    """

    def __init__(self, app: AppContext, declared: Mapping[str, FunctionSpec]) -> None:
        self._app = app
        self.handover = Handover(app, declared.values())
        self.served = {name: Served(spec, self.handover) for name, spec in declared.items()}
        self._ownership = self.handover.ownership
        self._admission = Admission(app, self.handover)
        self.calls = 0
        self._ids = itertools.count()
        self._holds: dict[bytes, tuple[Group, bytes]] = {}  # by the ID of the running call
        self._threads, self._deadlines = Threads(app), Deadlines(app.loop)
        self._exceptions = ExceptionLog(app)

    def add(self, spec: FunctionSpec) -> None:
        self.handover.add(spec)
        self.served[spec.name] = Served(spec, self.handover)

    def close(self) -> None:
        self._threads.close()
        self._deadlines.close()
        self.handover.close()

    async def on_call_without_clock(
        self,
        peer: Peer,
        name: str,
        data: bytes,
        by_key: bool,
        timeout: float,
        chain: bytes,
        traceparent: str,
    ) -> bytes:
        """A call of a member of 0.4.0."""
        start_by = monotonic() + timeout * limits.WAIT_FRACTION
        response = await self.on_call(
            peer, name, data, by_key, timeout, chain, traceparent, start_by, False
        )
        if response.startswith(DECLARED):
            return RAISED + pack(unpack(response[1:])[:2])
        return REFUSED + reason_of(response) if response.startswith(NOT_NOW) else response

    async def on_call(
        self,
        peer: Peer,
        name: str,
        data: bytes,
        by_key: bool,
        timeout: float,
        chain: bytes,
        trace: str,
        start_by: float,
        overloaded: bool,
    ) -> bytes:
        """`start_by` is a time of this member's monotonic clock. `overloaded` says that the
        caller has more calls of this function than can begin in time."""
        served, now = self.served.get(name), monotonic()
        if served is None or not self._app.serve:
            return MOVED + b"does not serve it"
        if not 0 < timeout < 1e6:
            return REFUSED + b"got an invalid timeout"
        if not now < start_by < now + timeout * (1 + limits.WAIT_FRACTION) / 2:
            served.refused += 1
            return not_now(b"got the call too late")  # or the caller is wrong about this clock
        signature, group = served.spec.signature, served.group
        try:
            call: _Arguments | None
            args, kwargs = call = signature.decode(data)
            argument = signature.first_argument(args, kwargs) if by_key or args or kwargs else None
            key = key_bytes(argument) if by_key else None
            callers = CHAIN.decode(chain) if chain else ()
        except ArgumentError as error:
            return _unreadable(error)
        deadline = self._app.loop.time() + timeout
        nested = key in group.running and self._is_held(callers, group, key)
        if nested and served.running >= limits.CALLS_MAX:  # ends an endless recursion
            return REFUSED + b"already runs %d calls of it" % served.running
        if overloaded:
            served.queue.set_overloaded()
            self._admission.note_overload(served, refused=False)
        self.calls += 1
        try:
            if not nested and not self._admission.admit_now(served, peer, key, now):
                if len(data) > limits.DECODED_BYTES_MAX:
                    del args, kwargs
                    call = None
                refusal = await self._admission.admit(
                    served, peer, key, len(data), start_by, deadline
                )
                if refusal:
                    return refusal
            held: Chain = [*callers]
            if key is not None:
                group.begin_call(key)
                id, app, member = b"%d" % next(self._ids), self._app.name, self._app.local.name
                self._holds[id] = group, key
                held += (app, name, key, member), (app, "", id, member)
            del held[: -2 * limits.CALL_CHAIN_MAX]
            held_by_callers.set(held)
            if trace:
                tracing.restore(trace)
            try:
                call = call or signature.decode(data)
                for other in served.undeclared_dicts:
                    await other.load_all(start_by, at_once=key is None)
                run = partial(self._run, served, *call, deadline)
                return await group.run(key, argument, nested, start_by, run)
            except UnavailableError as error:
                reason = str(error).encode(errors="replace")
                return REFUSED + reason if monotonic() < start_by else not_now(reason)
            except RequestError as error:
                return UNCONFIRMED + str(error).encode(errors="replace")
            except WrongTypeError as error:
                return _unreadable(error)
            finally:
                held.clear()
                if not nested:
                    served.queue.leave()
                if key is not None:
                    del self._holds[id]
                    group.end_call(key, argument)
        finally:
            self.calls -= 1
            if not self.calls and self._ownership.phase == "draining":
                self._app.notify()

    def holder(self, callers: Chain, name: str, key: bytes | None) -> str | None:
        """Returns the member in which one of `callers` holds this key of the function `name`, or
        None if no caller holds it."""
        names = self.served[name].group.names
        for app, function, held, member in reversed(callers):
            if held == key and function in names and app == self._app.name:
                return member
        return None

    def _is_held(self, callers: Sequence[_Link], group: Group, key: bytes | None) -> bool:
        """Whether one of `callers` still runs here for this key."""
        here = self._app.name, "", self._app.local.name
        return any(
            (app, function, member) == here and self._holds.get(id) == (group, key)
            for app, function, id, member in callers
        )

    async def _run(
        self, served: Served, args: list[Any], kwargs: dict[str, Any], deadline: float
    ) -> bytes:
        spec, began, expired = served.spec, perf_counter(), False
        task, call = asyncio.current_task(), partial(spec.code, *args, **kwargs)
        assert task is not None
        served.running += 1
        try:
            if spec.is_async:
                result = wrappers.on_loop(self._app.wrappers, call)
            else:  # a thread cannot be cancelled, so the call holds its slot and key until it ends
                try:
                    thread = self._threads.run(call)
                except OSError:
                    return MOVED + b"cannot start a thread"
                result = await thread
            if spec.is_async or inspect.iscoroutine(result):  # a plain function may wrap one
                self._deadlines.add(task, deadline)
                try:
                    result = await result
                finally:
                    expired = self._deadlines.remove(task)
            return spec.signature.result.encode(result, RETURNED)
        except (Exception, SystemExit, asyncio.CancelledError) as error:
            # A TaskGroup of Python 3.11 or 3.12 that has failed leaves `cancelling` above 0.
            if isinstance(error, asyncio.CancelledError) and task.cancelling():
                raise
            served.exceptions += 1
            return EXPIRED if expired else self._raised(spec, error)
        finally:
            served.running -= 1
            served.run_seconds.add(perf_counter() - began)

    def _raised(self, spec: FunctionSpec, error: BaseException) -> bytes:
        description = type(error).__name__, str(error)[: limits.ERROR_TEXT_MAX]
        if (state := spec.raises.encode(error)) is not None:
            return DECLARED + pack([*description, state])
        self._exceptions.add(spec.name, error, is_declared=spec.raises.covers(error))
        return RAISED + pack([*description])


def _unreadable(error: ArgumentError) -> bytes:
    return REFUSED + f"cannot read the call: {error}".encode(errors="replace")
