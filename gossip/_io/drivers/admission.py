"""Asks the user's `accept_member` about unknown names, without delaying the protocol."""

from __future__ import annotations

import asyncio
import contextlib
import inspect
import logging
from _queue import SimpleQueue  # gevent replaces that of `queue` with one for a single thread
from collections.abc import Callable

from gossip._io import bounds, green
from gossip._patience import at_most
from gossip._tasks import spawn
from gossip._text import printable
from gossip.config import AcceptMember
from gossip.members import Member

_log = logging.getLogger("gossip")


class Admission:
    """Asks once for each name. Until there is an answer, the core keeps the name pending and makes
    no member.

    If the function raises, or does not answer in time, the answer is no: the core keeps only a
    limited number of pending names, and others wait behind them.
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

    def ask(self, member: Member) -> None:
        """Returns at once; `answer` is called from the loop later."""
        task = spawn(self._ask(member), self._loop)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def close(self) -> None:
        """Drops the questions that are still open."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks)

    async def _ask(self, member: Member) -> None:
        allowed = False
        try:
            allowed = await self._verdict(member)
        except TimeoutError:
            name, text = printable(member.name), "accept_member did not answer for %s; refused"
            _log.error(text, name)
        except Exception:
            name = printable(member.name)
            _log.exception("accept_member raised an exception for %s; it is refused", name)
        self._answer(member, allowed)

    async def _verdict(self, member: Member) -> bool:
        verdict = self._accept_member(member)
        if inspect.isawaitable(verdict):
            async with at_most(bounds.ADMISSION_SECONDS):
                verdict = await verdict
        return bool(verdict)


class AdmissionAside(Admission):
    """Like `Admission`, but on a thread of its own, so that the function may block and may call the
    node.

    It answers one question after the other. If the function hangs, that thread is abandoned.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        accept_member: AcceptMember,
        answer: Callable[[Member, bool], None],
    ) -> None:
        super().__init__(loop, accept_member, answer)
        self._turn = asyncio.Lock()
        self._questions: SimpleQueue[_Question | None] | None = None

    async def close(self) -> None:
        await super().close()
        self._leave_thread()

    async def _verdict(self, member: Member) -> bool:
        if inspect.iscoroutinefunction(self._accept_member):
            return await super()._verdict(member)
        async with self._turn:
            question = _Question(member, self._loop)
            try:
                async with at_most(bounds.ADMISSION_SECONDS):
                    self._thread_asks(question)
                    return await question.verdict
            except TimeoutError:
                self._leave_thread()
                raise

    def _thread_asks(self, question: _Question) -> None:
        if self._questions is None:
            self._questions = SimpleQueue()
            name = "gossip accept_member"
            green.real_thread(name, _ask_each, self._questions, self._accept_member).start()
        self._questions.put(question)

    def _leave_thread(self) -> None:
        """The thread ends after it has answered its last question."""
        if self._questions is not None:
            self._questions.put(None)
            self._questions = None


class _Question:
    """A name, and the callback for the verdict. A verdict that comes too late is ignored."""

    def __init__(self, member: Member, loop: asyncio.AbstractEventLoop) -> None:
        self.member = member
        self.verdict: asyncio.Future[bool] = loop.create_future()
        self._loop = loop

    def settle(self, allowed: bool, error: Exception | None) -> None:
        with contextlib.suppress(RuntimeError):  # the loop has ended
            self._loop.call_soon_threadsafe(self._settle, allowed, error)

    def _settle(self, allowed: bool, error: Exception | None) -> None:
        if self.verdict.done():
            return
        if error is None:
            self.verdict.set_result(allowed)
        else:
            self.verdict.set_exception(error)


def _ask_each(questions: SimpleQueue[_Question | None], accept_member: AcceptMember) -> None:
    """The thread."""
    while (question := questions.get()) is not None:
        try:
            question.settle(bool(accept_member(question.member)), None)
        except Exception as error:
            question.settle(False, error)
