"""The connections of the HTTP server, and their limits."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Self

from aiohttp import web

import gossip
from gossip._io.door import Door
from gossip._text import printable
from gossip.servers.http.heads import Boundary, Head
from gossip.servers.http.ready import Answer, ReadyAnswers

CONNECTIONS_MAX = 4096

HEAD_SECONDS = 10.0
"""How long the head of a request may take, from the opening of the connection or its first byte."""

IDLE_SECONDS = 3630.0
"""After so long without a request a connection is closed."""

QUICK_SECONDS = 600.0
"""For so long after a request that aiohttp has handled, simple ones are answered without it. Then
it gets one, as it closes connections that are not used."""

CLOSING = 1.0
"""Seconds that answers have to be sent when the server closes."""

TOO_SLOW = b"HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"

Answerer = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]

AtOnce = Callable[[Head], Answer | None]
"""Answers a simple GET as the `Answerer` would, or returns None and leaves it to that one."""


class Connection(web.RequestHandler):
    """Answers simple GETs at once, and passes all else to aiohttp. Ends with status 408 when the
    head of a request takes too long."""

    __slots__ = (
        "_answering",
        "_asked",
        "_boundary",
        "_clock",
        "_is_congested",
        "_limit",
        "_quick_until",
        "_unanswered",
        "_unused",
        "answers",
        "at_once",
        "door",
        "ready",
    )

    answers: dict[str, int]
    at_once: AtOnce
    door: Door
    ready: ReadyAnswers

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        loop = asyncio.get_running_loop()
        self._answering = self._is_congested = False
        self._asked = b""
        self._boundary = Boundary()
        self._unanswered = 0  # requests that aiohttp has: their answers must come first
        self._clock = loop.time
        self._quick_until = loop.time() + QUICK_SECONDS
        self._limit: asyncio.TimerHandle | None = None
        # Older versions of aiohttp count idle time only from their first answer.
        self._unused = loop.call_later(IDLE_SECONDS, self.force_close)
        super().connection_made(transport)
        self._await_head()

    def data_received(self, data: bytes) -> None:
        if not data:  # aiohttp asks itself whether something is left
            super().data_received(data)
            return
        begins = bool(self._boundary)
        is_next = begins and not self._unanswered
        is_quick = is_next and not self._is_congested and self._clock() < self._quick_until
        if is_quick and (ready := self.ready.find(data)) is not None:
            self._send(ready, "2xx")
            return
        head = self._boundary.pass_on(data)
        self._asked = b""
        if is_next:
            self._answering = False  # also if the last body ended after its answer
        if is_next and head is not None and head.is_plain_get:
            head.transport = self.transport
            if is_quick and (answer := self.at_once(head)) is not None:
                self._send(self.ready.keep(data, answer), _kind(answer))
                return
            self._asked = data
        self._unanswered += begins
        if not self._answering and self._limit is None and not self._boundary:
            self._await_head()
        super().data_received(data)

    def _send(self, answer: bytes, kind: str) -> None:
        self._stop_waiting()
        if self.transport is not None:
            self.transport.write(answer)
            self.answers[kind] += 1

    def pause_writing(self) -> None:
        """The client does not read its answers. aiohttp waits for it, so it gets the requests."""
        self._is_congested = True
        super().pause_writing()

    def resume_writing(self) -> None:
        self._is_congested = False
        super().resume_writing()

    def connection_lost(self, exc: BaseException | None) -> None:
        self._stop_waiting()
        self._unused.cancel()
        super().connection_lost(exc)

    def _await_head(self) -> None:
        loop = asyncio.get_running_loop()
        self._limit = loop.call_later(HEAD_SECONDS, self._give_up)

    def _stop_waiting(self) -> None:
        if self._limit is not None:
            self._limit.cancel()
            self._limit = None

    def _give_up(self) -> None:
        if self.transport is not None:
            self.transport.write(TOO_SLOW)
        self.force_close()

    def handle_error(
        self,
        request: web.BaseRequest,
        status: int = 500,
        exc: BaseException | None = None,
        message: str | None = None,
    ) -> web.StreamResponse:
        """aiohttp logs a traceback for each request that it cannot read."""
        if status >= 500:
            return super().handle_error(request, status, exc, message)
        lines = (message or "").split("\n")
        self.door.tell("a request of %s cannot be read: %s", request.remote, printable(lines[0]))
        answer = web.Response(status=status, text=message)
        answer.force_close()
        return answer

    async def answer(self, request: web.BaseRequest, answerer: Answerer) -> web.StreamResponse:
        self._stop_waiting()
        self._unused.cancel()
        self._answering, asked = True, self._asked
        self._quick_until = self._clock() + QUICK_SECONDS
        try:
            answer = await answerer(request)
            if asked and isinstance(answer, Answer) and answer.stands is not None:
                self.ready.keep(asked, answer)
            self.answers[_kind(answer)] += 1
        finally:
            # What is left of a body that nobody reads is no head.
            self._answering = not request.content.is_eof()
        # aiohttp would write it, too, but does not say when it is done.
        with suppress(ConnectionError):
            await answer.prepare(request)
            await answer.write_eof()
            if answer.keep_alive:
                self._unanswered -= 1
        return answer


def _kind(answer: web.StreamResponse) -> str:
    return f"{answer.status // 100}xx"


class Listener(web.Server):
    """A socket for clients.

    address: where it listens. answers: how many there were, by the first digit of their status.
    """

    address: gossip.Address
    _door: Door

    def __init__(self, answerer: Answerer, at_once: AtOnce) -> None:
        async def answer(request: web.BaseRequest) -> web.StreamResponse:
            assert isinstance(request.protocol, Connection)
            return await request.protocol.answer(request, answerer)

        super().__init__(answer, handler_cancellation=True)
        self._ready, self._at_once = ReadyAnswers(), at_once
        self.answers = dict.fromkeys(("1xx", "2xx", "3xx", "4xx", "5xx"), 0)
        self._runner = web.ServerRunner(self, shutdown_timeout=CLOSING)

    @classmethod
    async def open(
        cls,
        answerer: Answerer,
        what: str,
        place: gossip.Address,
        tls: ssl.SSLContext | None,
        at_once: AtOnce = lambda head: None,
    ) -> Self:
        """what: how errors call the server. Raises BindError."""
        made = cls(answerer, at_once)
        await made._runner.setup()
        made._door = Door(what, CONNECTIONS_MAX)
        try:
            made.address = made._door.open(place, made, tls)
        except gossip.BindError:
            await made.close()
            raise
        return made

    async def close(self) -> None:
        """Closes the socket and all connections."""
        await self._door.close()
        await self._runner.cleanup()

    def is_full(self) -> bool:
        return self._door.is_full()

    def __call__(self) -> web.RequestHandler:
        made = Connection(
            self,
            loop=asyncio.get_running_loop(),
            keepalive_timeout=IDLE_SECONDS,
            access_log=None,  # type: ignore[arg-type]  # which aiohttp does not declare
            auto_decompress=False,  # as Consul: else a small request can cost seconds
        )
        made.answers, made.door, made.ready = self.answers, self._door, self._ready
        made.at_once = self._at_once
        return made
