"""The connections of the HTTP server, and their limits."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import Awaitable, Callable
from typing import Self

from aiohttp import web

import gossip
from gossip._io.door import Door
from gossip._text import printable
from gossip.servers.http.ready import Boundary, ReadyAnswers

CONNECTIONS_MAX = 4096

HEAD_SECONDS = 10.0
"""How long the head of a request may take, from the opening of the connection or its first byte."""

QUICK_SECONDS = 600.0
"""For so long after a request that aiohttp has handled, ready answers are given without it. Then it
gets one, as it closes connections that are not used."""

CLOSING = 1.0
"""Seconds that answers have to be sent when the server closes."""

TOO_SLOW = b"HTTP/1.1 408 Request Timeout\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"

Answerer = Callable[[web.BaseRequest], Awaitable[web.StreamResponse]]


class Connection(web.RequestHandler):
    """Ends with status 408 when the head of a request takes too long, and gives ready answers."""

    __slots__ = (
        "_answering",
        "_asked",
        "_boundary",
        "_limit",
        "_quick_until",
        "answers",
        "door",
        "ready",
    )

    answers: dict[str, int]
    door: Door
    ready: ReadyAnswers

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._answering = False
        self._asked = b""
        self._boundary = Boundary()
        self._quick_until = asyncio.get_running_loop().time() + QUICK_SECONDS
        self._limit: asyncio.TimerHandle | None = None
        super().connection_made(transport)
        self._await_head()

    def data_received(self, data: bytes) -> None:
        if not data:  # aiohttp asks itself whether something is left
            super().data_received(data)
            return
        waiter = self._waiter  # while aiohttp waits for a request, and for nothing else
        begins = bool(self._boundary) and waiter is not None and not waiter.done()
        if begins and not self._paused and asyncio.get_running_loop().time() < self._quick_until:
            answer = self.ready.find(data)
            if answer is not None and self.transport is not None:
                self._stop_waiting()
                self.transport.write(answer)
                self.answers["2xx"] += 1
                return
        self._boundary.pass_on(data)
        self._asked = data if begins and self._boundary else b""
        if not self._answering and self._limit is None and not self._boundary:
            self._await_head()
        super().data_received(data)

    def connection_lost(self, exc: BaseException | None) -> None:
        self._stop_waiting()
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
        self._answering, asked = True, self._asked
        self._quick_until = asyncio.get_running_loop().time() + QUICK_SECONDS
        try:
            answer = await answerer(request)
            self.ready.keep(asked, answer)
            self.answers[f"{answer.status // 100}xx"] += 1
            return answer
        finally:
            # What is left of a body that nobody reads is no head.
            self._answering = not request.content.is_eof()


class Listener(web.Server):
    """A socket for clients.

    address: where it listens. answers: how many there were, by the first digit of their status.
    """

    address: gossip.Address
    _door: Door

    def __init__(self, answerer: Answerer) -> None:
        async def answer(request: web.BaseRequest) -> web.StreamResponse:
            assert isinstance(request.protocol, Connection)
            return await request.protocol.answer(request, answerer)

        super().__init__(answer, handler_cancellation=True)
        self._ready = ReadyAnswers()
        self.answers = dict.fromkeys(("1xx", "2xx", "3xx", "4xx", "5xx"), 0)
        self._runner = web.ServerRunner(self, shutdown_timeout=CLOSING)

    @classmethod
    async def open(
        cls, answerer: Answerer, what: str, place: gossip.Address, tls: ssl.SSLContext | None
    ) -> Self:
        """what: how errors call the server. Raises BindError."""
        made = cls(answerer)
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
            access_log=None,  # type: ignore[arg-type]  # which aiohttp does not declare
            auto_decompress=False,  # as Consul: else a small request can cost seconds
        )
        made.answers, made.door, made.ready = self.answers, self._door, self._ready
        return made
