"""Adapts an async iterator on a portal's loop for blocking reads from other threads."""

from __future__ import annotations

import asyncio
import sys
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Generator, Sized
from typing import Any, Generic, TypeVar, cast

from gossip._io import clock, limits
from gossip._io.timeouts import stall_tolerant_timeout
from gossip._runtime.drivers.loop_thread import Portal
from gossip.errors import ClosedError, StateError, TimeoutExpired

T = TypeVar("T")


class SyncIterator(Generic[T]):
    """Fetches items from an async iterator in batches, and delivers each to exactly one thread.

    If a thread stops waiting, because of a timeout or Ctrl-C, its item goes to the next reader.

    Attributes:
        prepare: work of the source that does not count towards a timeout.
    """

    def __init__(self, portal: Portal, source: AsyncIterator[T], what: str) -> None:
        self.portal = portal
        self._source = source
        self._what = what
        self._ready: deque[T] = deque()
        self._source_ended = False
        self._lock = asyncio.Lock()
        self.prepare: Callable[[], Awaitable[None]] | None = None

    @property
    def exhausted(self) -> bool:
        """Whether the source has ended and all items were read."""
        return self._source_ended and not self._ready

    @property
    def prefetched(self) -> Sized:
        """A live view of the items that were fetched, and that no thread has read yet."""
        return self._ready

    def get(self, timeout: float | None, ended: str, timed_out: str) -> T:
        """Like `next`, but raises an error with one of the two messages."""
        try:
            return self.next(timeout)
        except StopIteration:
            if self.exhausted:
                raise StateError(ended) from None
            raise TimeoutExpired(f"{timed_out} within {timeout} s") from None

    def next(self, timeout: float | None) -> T:
        """Returns the next item. Raises StopIteration on timeout, or at the end."""
        ends = None if timeout is None else clock.monotonic() + timeout
        while True:
            self.portal.check_process()
            try:
                return self._ready.popleft()
            except IndexError:
                if self._source_ended:
                    raise StopIteration from None
            left = None if ends is None else ends - clock.monotonic()
            if not self._fetch(left):
                raise StopIteration

    def _fetch(self, seconds: float | None) -> bool:
        """Waits until something is ready or the source has ended; False on timeout."""
        try:
            return self.portal.wait(seconds, lambda: self._fill(seconds), self._what)
        except ClosedError:
            self._source_ended = True
            return True

    # On the loop.

    async def _fill(self, seconds: float | None) -> bool:
        if self.prepare is not None:
            await self.prepare()
        try:
            async with stall_tolerant_timeout(seconds), self._lock:
                if not self._ready and not self._source_ended:
                    self._ready.append(await anext(self._source))
                    self._prefetch(limits.EVENTS_AHEAD - 1)
        except TimeoutError:
            return False
        except StopAsyncIteration:
            self._source_ended = True
        return True

    def drain(self) -> None:
        """Buffers the remaining items of a closed source, so that they can be read after the loop
        has stopped."""
        self._prefetch(sys.maxsize)

    def _prefetch(self, limit: int) -> None:
        """Buffers up to `limit` items that are available without waiting."""
        for _ in range(limit):
            step = cast(Generator[Any, None, T], self._source.__anext__().__await__())
            try:
                next(step)
            except StopIteration as done:
                self._ready.append(done.value)
            except StopAsyncIteration:
                self._source_ended = True
                return
            else:
                step.close()
                return
