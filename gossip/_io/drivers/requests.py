"""Requests to the core, and the futures that wait for their answers."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Coroutine
from typing import Any, TypeVar

from gossip._checks import check_timeout
from gossip._patience import at_most
from gossip._text import printable
from gossip._translate import fault_of
from gossip.errors import (
    ArgumentError,
    GossipError,
    RequestError,
    TimeoutExpired,
    UnknownMemberError,
)

T = TypeVar("T")


class Requests:
    """The unfinished requests, by the numbers that the core gave them."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._waiting: dict[int, asyncio.Future[Any]] = {}

    def begin(self, request: int) -> asyncio.Future[Any]:
        """Returns the answer to a request. Call it before the core's events are read, since the
        answer is one of them. The result is a number, or the bytes that a member answered.
        """
        future: asyncio.Future[Any] = self._loop.create_future()
        self._waiting[request] = future
        future.add_done_callback(lambda _: self._waiting.pop(request, None))
        return future

    def answered(self, request: int, payload: bytes) -> None:
        """A member's answer. The core reports the end of the request after it."""
        future = self._waiting.pop(request, None)
        if future is not None and not future.done():
            future.set_result(payload)

    def settle(self, request: int, error: str | None, value: int) -> None:
        """The end of a request; its caller may have stopped waiting."""
        future = self._waiting.pop(request, None)
        if future is None or future.done():
            return
        if error is None:
            future.set_result(value)
        else:
            future.set_exception(_error_of(printable(error)))
            future.exception()  # retrieved, so that asyncio does not log it if the caller is gone

    def fail_all(self, error: GossipError) -> None:
        for future in list(self._waiting.values()):
            if not future.done():
                future.set_exception(error)
                future.exception()
        self._waiting.clear()


def _error_of(text: str) -> GossipError:
    match fault_of(text):
        case "no_member":
            return UnknownMemberError("no member of that name is known")
        case "no_ack" | "not_connected" | "not_spread" | "timed_out":
            return TimeoutExpired(text)
        case "packet_full" | "gossip_full":
            return ArgumentError(text)
        case _:
            return RequestError(text)


async def within(timeout: float | None, future: Awaitable[T], what: str) -> T:
    """Awaits an answer. Raises TimeoutExpired after `timeout` seconds; None waits until the
    protocol gives up.
    """
    try:
        if timeout is None:
            return await future
        check_timeout(timeout)
        async with at_most(timeout):
            return await future
    except TimeoutError as error:
        if isinstance(error, GossipError):
            raise
        raise TimeoutExpired(f"{what} was not done within {timeout} s") from None
    finally:
        if isinstance(future, Coroutine):
            future.close()  # never started if the timeout was invalid
