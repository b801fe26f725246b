"""Runs the user's `accept_member` callback for new members, without blocking the protocol."""

from __future__ import annotations

import asyncio
import inspect
import logging
from _queue import SimpleQueue  # gevent patches `queue.SimpleQueue` to be single-threaded
from collections.abc import Callable
from functools import partial

from gossip._io import gevent_compat, limits
from gossip._io.tasks import cancel_and_wait, hold, spawn
from gossip._io.thread_pool import run_and_resolve
from gossip._io.timeouts import stall_tolerant_timeout
from gossip._util.text import printable
from gossip.config import AcceptMember
from gossip.members import Member

_log = logging.getLogger("gossip")


class Admission:
    """Calls `accept_member` once per new name. Until it returns, the core holds the name as pending
    and adds no member.

    If the callback raises or times out, the member is refused: the core holds only a limited number
    of pending names, and a stuck one would block the others.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        accept_member: AcceptMember,
        answer: Callable[[Member, bool], None],
    ) -> None:
        self._loop = loop
        self._accept_member = accept_member
        self._answer = answer
        self._tasks: set[asyncio.Task[None]] = set()

    def submit(self, member: Member) -> None:
        """Starts the check and returns. The `answer` callback gets the verdict later, on the
        loop."""
        hold(self._tasks, spawn(self._check(member), self._loop))

    async def close(self) -> None:
        """Cancels the pending checks."""
        await cancel_and_wait(*self._tasks)

    async def _check(self, member: Member) -> None:
        allowed = False
        try:
            allowed = await self._decide(member)
        except TimeoutError:
            name, text = printable(member.name), "accept_member did not answer for %s; refused"
            _log.error(text, name)
        except Exception:
            name = printable(member.name)
            _log.exception("accept_member raised an exception for %s; it is refused", name)
        self._answer(member, allowed)

    async def _decide(self, member: Member) -> bool:
        verdict = self._accept_member(member)
        if inspect.isawaitable(verdict):
            async with stall_tolerant_timeout(limits.ADMISSION_SECONDS):
                verdict = await verdict
        return bool(verdict)


class ThreadedAdmission(Admission):
    """An `Admission` that runs the callback on a dedicated thread, so it may block and call the
    node.

    Checks run one at a time. If the callback hangs, its thread is abandoned.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        accept_member: AcceptMember,
        answer: Callable[[Member, bool], None],
    ) -> None:
        super().__init__(loop, accept_member, answer)
        self._lock = asyncio.Lock()
        self._checks: SimpleQueue[Callable[[], None] | None] | None = None

    async def close(self) -> None:
        await super().close()
        self._release_thread()

    async def _decide(self, member: Member) -> bool:
        if inspect.iscoroutinefunction(self._accept_member):
            return await super()._decide(member)
        async with self._lock:
            verdict: asyncio.Future[bool] = self._loop.create_future()
            check = partial(_accepts, self._accept_member, member)
            try:
                async with stall_tolerant_timeout(limits.ADMISSION_SECONDS):
                    self._enqueue(partial(run_and_resolve, self._loop, check, verdict))
                    return await verdict
            except TimeoutError:
                self._release_thread()
                raise

    def _enqueue(self, check: Callable[[], None]) -> None:
        if self._checks is None:
            self._checks = SimpleQueue()
            gevent_compat.real_thread("gossip accept_member", _run_checks, self._checks).start()
        self._checks.put(check)

    def _release_thread(self) -> None:
        """Tells the thread to exit after its current check."""
        if self._checks is not None:
            self._checks.put(None)
            self._checks = None


def _run_checks(checks: SimpleQueue[Callable[[], None] | None]) -> None:
    """Thread body: runs each queued check, until it gets None."""
    while (check := checks.get()) is not None:
        check()


def _accepts(accept_member: AcceptMember, member: Member) -> bool:
    try:
        return bool(accept_member(member))
    except Exception:
        raise
    except BaseException as error:  # in the waiting task, SystemExit would end the node's loop
        raise RuntimeError(repr(error)) from error
