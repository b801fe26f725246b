"""Keeps the app from adding or removing entries while a thread may iterate over their dict.

A *reader* is a call that has no key, and runs a plain function that uses the dict, in a thread. The
program can protect the dict from its other threads with a lock, but the event loop cannot take that
lock. So the app delays its changes until the readers have ended, and new readers wait for those
changes. Both waits have a timeout, because a reader may hang, or may itself wait for an entry.

A batch of entries moves only while its sender and its receiver may both change their dicts. So
after a long wait, changes get priority over readers for longer than the other member can wait.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from math import inf

from gossip._app import limits
from gossip._app.context import AppContext

_RETRY_SECONDS = 3 * limits.REFUSED_SECONDS
_SLOW_RETRY_SECONDS = 0.5  # a refused batch comes again after a pause and two round trips


class Readers:
    """The readers of one dict. Use it only on the node's loop.

    Call a `may_` method only when you have a change to make, because it can hold new readers back.
    If it returns False, call it again soon, as `until` does. If it returns True, make the change
    before the next `await`.

    Args:
        is_urgent: whether a call or a stop may be waiting for entries to move.
        timeout: the shortest timeout of the dict's functions. A change that a call waits for is
            delayed by only a fraction of it, so that the call does not time out.
    """

    def __init__(self, app: AppContext, is_urgent: Callable[[], bool], timeout: float) -> None:
        self._now, self._is_urgent = app.loop.time, is_urgent
        drain_seconds = app.node.config.drain_timeout or inf
        self._brief = min(limits.READER_SECONDS, drain_seconds / 5, timeout / 5)
        self._began: dict[object, float] = {}
        self._closed_until = -inf  # new readers wait until this time
        self._blocked_since: float | None = None  # when `may_change` began to return False
        self._priority_until = -inf
        self._move_attempted_at = -inf
        self._move_retry_within = _RETRY_SECONDS
        # For each `patience` of `_may_change_within`: when the pending change was first attempted,
        # and when it was last attempted.
        self._waits: dict[float, tuple[float, float]] = {}

    @asynccontextmanager
    async def reading(self, seconds: float) -> AsyncIterator[None]:
        """Counts the block as a reader. First waits at most `seconds` for pending changes."""
        reader, longest = object(), 1.5 * self._brief
        give_up_at = self._now() + min(seconds, longest)
        while (pause := min(self._closed_until, give_up_at) - self._now()) > 1e-3:
            await asyncio.sleep(min(pause, limits.REFUSED_SECONDS))
        # If `seconds` was too short to wait for the pending change, record the reader's start as
        # -inf, so that `may_change` does not wait for this reader. Otherwise a steady stream of
        # calls with short timeouts would block changes for ever.
        is_early = seconds < longest and self._now() + 1e-3 < self._closed_until
        self._began[reader] = -inf if is_early else self._now()
        try:
            yield
        finally:
            del self._began[reader]

    def may_change(self, retry_within: float = _RETRY_SECONDS) -> bool:
        """Whether a change that a call waits for may be made now. The change waits for the readers
        that began within the last `_brief` seconds, and for at most that long. Meanwhile new
        readers are held back, until `retry_within` seconds after the last attempt."""
        now = self._now()
        is_closed = now < self._closed_until
        if not is_closed:  # the earlier changes are done
            self._blocked_since = None
            self._priority_until = -inf
        is_free = now < self._priority_until or self._has_waited_enough(now)
        # If this change must wait, hold new readers back, so that its retry can succeed. If they
        # are held back already, extend that, because more changes may follow.
        if not is_free or is_closed:
            self._closed_until = max(self._closed_until, now + retry_within)
        return is_free

    def _has_waited_enough(self, now: float) -> bool:
        if self._blocked_since is None:
            self._blocked_since = now
        waited = now - self._blocked_since
        newest_reader = max(self._began.values(), default=-inf)
        if now < newest_reader + self._brief and waited < self._brief:
            return False
        self._blocked_since = None
        # After a shorter wait, new readers are still held back for more than `_brief` seconds.
        if waited > 0.4 * self._brief:
            self._priority_until = now + 1.5 * self._brief
        return True

    def may_move(self) -> bool:
        return self._may_move(hold_back_after=self._brief)

    def may_receive(self) -> bool:
        """Holds new readers back at once, because the sender may be holding back its own."""
        return self._may_move(hold_back_after=0)

    def _may_move(self, hold_back_after: float) -> bool:
        self._record_move_attempt()
        # A gap between readers that are held back does not end the wait of a move: the other member
        # may still refuse the entries.
        if not self._began and self._now() >= self._closed_until:
            self._waits.pop(limits.READER_MOVE_SECONDS, None)
            return True
        if self._is_urgent():
            return self.may_change(self._move_retry_within)
        return self._may_change_within(
            limits.READER_MOVE_SECONDS, hold_back_after, self._move_retry_within
        )

    def _record_move_attempt(self) -> None:
        """Readers wait longer for a move only once a retry has come late, as on a slow link."""
        now = self._now()
        pause = now - self._move_attempted_at
        self._move_attempted_at = now
        if _RETRY_SECONDS <= pause < _SLOW_RETRY_SECONDS:
            self._move_retry_within = _SLOW_RETRY_SECONDS
        elif pause > self._brief + 1:  # this is a new move
            self._move_retry_within = _RETRY_SECONDS

    def may_expire(self) -> bool:
        if not self._began:
            self._waits.pop(limits.READER_EXPIRY_SECONDS, None)
            return self.may_change()
        return self._may_change_within(limits.READER_EXPIRY_SECONDS, self._brief, _RETRY_SECONDS)

    def _may_change_within(
        self, patience: float, hold_back_after: float, retry_within: float
    ) -> bool:
        """Whether a change that is not urgent may be made now.

        Returns True if no reader runs. Otherwise the change waits for up to `patience` seconds, and
        after that `may_change` decides. During that wait, new readers are held back only if the
        change has already waited `hold_back_after` seconds, and every running reader began less
        than `_brief` seconds ago, and so is likely to end soon.
        """
        now = self._now()
        since, asked_at = self._waits.get(patience, (now, now))
        # A sender pauses for up to `_brief` seconds. After a longer pause, this is a new change.
        if now > asked_at + self._brief + 1:
            since = now
        self._waits[patience], waited = (since, now), now - since
        if waited >= patience or not self._began:
            return self.may_change(retry_within)
        if waited >= hold_back_after and now < min(self._began.values()) + self._brief:
            self.may_change(retry_within)
        return False

    @staticmethod
    async def until(may_go_on: Callable[[], bool]) -> None:
        while not may_go_on():
            await asyncio.sleep(limits.REFUSED_SECONDS)
