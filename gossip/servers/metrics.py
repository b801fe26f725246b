"""A minimal HTTP server that runs the WSGI app of `prometheus-client` on the event loop.

It does not need aiohttp, so agents without the HTTP API can serve metrics too.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable
from ipaddress import ip_address
from typing import Any, Self

from gossip._io.cleanup_steps import close_all
from gossip._io.server_socket import ServerSocket, streams
from gossip._io.tasks import cancel_and_wait, hold, spawn
from gossip._util.closing_mixin import Starting
from gossip._util.server_access_rules import cross_site_error, parse_listen_address

DEFAULT_PORT = 9746

CLIENTS_MAX = 64
CLIENT_SECONDS = 10.0
"""Timeout for a client to send its request and read the response."""

App = Callable[[dict[str, Any], Callable[..., Any]], Iterable[bytes]]


class Server(Starting):
    """Serves a WSGI app. On loopback it rejects cross-site requests, like the HTTP API."""

    def __init__(self, app: App, bind: str) -> None:
        """Raises ArgumentError if the address is invalid."""
        self._bind = parse_listen_address("metrics", bind, DEFAULT_PORT, keyed=True)
        self._app = app
        self._server_socket = ServerSocket("metrics", CLIENTS_MAX)
        self._tasks: set[asyncio.Task[None]] = set()
        self.address = self._bind

    async def start(self) -> Self:
        """Opens the socket. Raises BindError."""
        self.address = self._server_socket.open(self._bind, streams(self._accepted))
        return self

    async def close(self) -> None:
        await close_all(self._server_socket.close, lambda: cancel_and_wait(*self._tasks))

    def _accepted(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        hold(self._tasks, spawn(self._serve(reader, writer)))

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serves one request. A malformed one gets no response."""
        try:
            async with asyncio.timeout(CLIENT_SECONDS):
                writer.write(self._respond(await reader.readuntil(b"\r\n\r\n")))
                await writer.drain()
        except (OSError, EOFError, ValueError, asyncio.LimitOverrunError):
            pass
        finally:
            writer.close()

    def _respond(self, head: bytes) -> bytes:
        """Returns the response to a request head. Raises ValueError if it is malformed."""
        first, *lines = head.decode("latin-1").rstrip().split("\r\n")
        method, target, _ = first.split(" ")
        path, _, query = target.partition("?")
        headers = {
            name.title(): text.strip() for name, _, text in (x.partition(":") for x in lines)
        }
        if (
            ip_address(self._bind.host).is_loopback
            and (reason := cross_site_error(headers)) is not None
        ):
            kind = "Content-Type", "text/plain; charset=utf-8"
            return _serialize("403 Forbidden", [kind], f"{reason}\n".encode())
        environ = {"REQUEST_METHOD": method, "PATH_INFO": path, "QUERY_STRING": query}
        environ |= {f"HTTP_{x.upper().replace('-', '_')}": text for x, text in headers.items()}
        started: list[Any] = []
        body = b"".join(self._app(environ, lambda *given: started.extend(given)))
        return _serialize(started[0], started[1], body)


def _serialize(status: str, headers: list[tuple[str, str]], body: bytes) -> bytes:
    headers = [*headers, ("Content-Length", str(len(body))), ("Connection", "close")]
    lines = "".join(f"{name}: {text}\r\n" for name, text in headers)
    return f"HTTP/1.1 {status}\r\n{lines}\r\n".encode("latin-1") + body
