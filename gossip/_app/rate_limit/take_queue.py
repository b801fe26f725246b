"""Lets the concurrent takes of one key share their requests to the key's owner.

A take that finds no request in flight is sent at once. The takes that come meanwhile form a batch,
which is one request for the sum of their costs. So the round trip does not bound a key's rate.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import TypeAlias

from gossip._native.limiter import Take

Outcome: TypeAlias = tuple[bool, int, float]
"""Whether a take is allowed, the tokens in use, and the seconds until tokens come back."""


@dataclass(eq=False, slots=True)
class _Waiter:
    cost: int
    sent: Take | None  # the request that another thread has already sent for this take
    deadline: float
    future: asyncio.Future[Outcome]

    def finish(self, outcome: Outcome) -> None:
        if not self.future.done():
            self.future.set_result(outcome)


class TakeQueue:
    """The takes of one key that wait while a request for that key is in flight.

    Args:
        timeout: the seconds that a take may wait in all.
        take_locally: decides a cost from the cache, or returns None.
        request: asks the owner for a cost, or repeats a request that was sent, until it responds.
    """

    def __init__(
        self,
        limit: int,
        timeout: float,
        take_locally: Callable[[int], Outcome | None],
        request: Callable[[int, Take | None], Awaitable[Outcome]],
    ) -> None:
        self._limit = limit
        self._timeout = timeout
        self._take_locally = take_locally
        self._request = request
        self._loop = asyncio.get_running_loop()
        self._waiters: dict[_Waiter, None] = {}  # oldest first
        self._batch: set[_Waiter] = set()  # the takes that wait for the request in flight
        self._used = 0  # the key's count in the last response
        self._batch_timeout: asyncio.Timeout | None = None

    async def wait(self, cost: int, sent: Take | None, deadline: float) -> Outcome:
        waiter = _Waiter(cost, sent, deadline, self._loop.create_future())
        self._waiters[waiter] = None
        try:
            return await waiter.future
        finally:
            del self._waiters[waiter]
            self._batch.discard(waiter)
            timeout = self._batch_timeout
            if waiter.future.cancelled() and not self._batch and timeout and not timeout.expired():
                timeout.reschedule(0)  # no take would get the tokens

    async def serve(self, outcome: Outcome | None, seconds: float) -> None:
        """Decides the waiting takes until there are none. The arguments describe the request that
        was in flight; its outcome is None if it got no response."""
        round_trip = seconds if outcome else None
        self._used = outcome[1] if outcome else 0
        while waiting := self._after_cache():
            began = self._loop.time()
            if round_trip is None:
                batch = self._probe(waiting)
            else:  # a take that times out before the response would still be counted
                batch = [each for each in waiting if each.deadline >= began + round_trip]
                batch = batch or waiting[-1:]
            self._batch = set(batch)
            try:
                async with asyncio.timeout(None) as self._batch_timeout:
                    await self._decide(batch)
            except Exception as error:
                round_trip = None
                _fail(batch, error)
            else:
                # A read proves nothing, because an owner that is cut off answers its own reads.
                if any(each.cost for each in batch):
                    seconds = self._loop.time() - began
                    round_trip = min(seconds, round_trip or seconds)
            finally:
                self._batch_timeout = None

    def close(self, error: Exception) -> None:
        _fail([*self._waiters], error)

    def _after_cache(self) -> list[_Waiter]:
        """Decides the takes that need no request, and returns the others."""
        waiting = _pending([*self._waiters])
        for each in waiting:
            if each.sent is None and (outcome := self._take_locally(each.cost)):
                each.finish(outcome)
        return _pending(waiting)

    def _probe(self, waiting: list[_Waiter]) -> list[_Waiter]:
        """Chooses one take, or all reads, for an owner that has not responded. When that owner
        returns, it would count a whole batch whose takes have timed out.

        Under steady load, the oldest take always has less than a round trip left."""
        enough = self._loop.time() + self._timeout / 2
        chosen = next((each for each in waiting if each.deadline >= enough), waiting[-1])
        return [chosen] if chosen.cost else [each for each in waiting if not each.cost]

    async def _decide(self, batch: list[_Waiter]) -> None:
        """A take that was sent must keep its own request, or the owner could count it twice."""
        sent = [each for each in batch if each.sent is not None]
        if not sent:
            await self._share_requests(batch)
            return
        unsent = [each for each in batch if each.sent is None]
        await asyncio.gather(self._share_requests(unsent), *map(self._repeat_request, sent))

    async def _repeat_request(self, waiter: _Waiter) -> None:
        waiter.finish(await self._request(waiter.cost, waiter.sent))

    async def _share_requests(self, batch: list[_Waiter]) -> None:
        """Asks for the sum of the oldest takes that fit by the last response, until none is left.

        `room` never grows. Tokens keep coming back, so the takes above the limit would otherwise
        wait for those tokens instead of being refused."""
        room = self._limit
        while batch := _pending(batch):
            # If no take fits, the cheapest asks anyway, because only the owner knows when to retry.
            fitting = _oldest_that_fit(batch, max(0, min(room, self._limit - self._used)))
            chosen = fitting or [min(batch, key=lambda each: each.cost)]
            total = sum(each.cost for each in chosen)
            allowed, used, wait = await self._request(total, None)
            self._used = used
            if total and not allowed:
                for each in batch:
                    if each.cost >= total:
                        each.finish((False, used, wait))
                room = min(room, total - 1)
            else:
                counted = used - total
                for each in chosen:
                    counted += each.cost
                    each.finish((each.cost > 0, counted, wait))
                if total > room:
                    self._refuse_rest(batch, room, used, wait)
                room -= total
            room = max(0, min(room, self._limit - used))

    def _refuse_rest(self, batch: list[_Waiter], room: int, used: int, wait: float) -> None:
        """For takes that did not fit in `room`, when tokens have come back since. A take that would
        fit by now gets the count at which it did not fit, and may retry at once."""
        for each in batch:
            fits_now = used + each.cost <= self._limit
            each.finish((False, self._limit - room, 0.0) if fits_now else (False, used, wait))


def _pending(waiters: list[_Waiter]) -> list[_Waiter]:
    return [each for each in waiters if not each.future.done()]


def _fail(waiters: list[_Waiter], error: Exception) -> None:
    for each in _pending(waiters):
        each.future.set_exception(error)


def _oldest_that_fit(waiters: list[_Waiter], room: int) -> list[_Waiter]:
    chosen = []
    for each in waiters:
        if each.cost <= room:
            chosen.append(each)
            room -= each.cost
    return chosen
