"""Looks at servers that speak HTTP/2: by the health protocol of gRPC, or with a ping. Needs h2.

One question is all that is asked of a connection, so this is no client of gRPC: it sends a message
with the name of the service, and reads one with its status (grpc.health.v1.Health/Check).
"""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncGenerator
from contextlib import aclosing
from dataclasses import dataclass

import h2.connection
import h2.events

from gossip.catalog.probes import connect
from gossip.catalog.records import Health
from gossip.members import split_host_port

STATUSES = "UNKNOWN", "SERVING", "NOT_SERVING", "SERVICE_UNKNOWN"
ANSWER_BYTES_MAX = 65536

_PING = b"gossip??"


@dataclass(frozen=True, slots=True)
class Server:
    """What is called, and how.

    Attributes:
        place: its `host:port`.
        tls: whether by TLS.
        verify: whether its certificate must be valid then.
        name: the name that the certificate must have; empty: the host.
    """

    place: str
    tls: bool
    verify: bool
    name: str = ""

    async def answers(
        self, connection: h2.connection.H2Connection
    ) -> AsyncGenerator[h2.events.Event, None]:
        """Sends what the connection has to send, and gives what comes back until it is closed."""
        made = await connect(self.place)
        host = self.name or split_host_port(self.place)[0]
        reader, writer = await asyncio.open_connection(
            sock=made,
            ssl=self._context() if self.tls else None,
            server_hostname=host if self.tls else None,
        )
        left = ANSWER_BYTES_MAX
        try:
            writer.write(connection.data_to_send())
            while left > 0 and (data := await reader.read(left)):
                left -= len(data)
                for event in connection.receive_data(data):
                    yield event
                writer.write(connection.data_to_send())
        finally:
            writer.close()

    def _context(self) -> ssl.SSLContext:
        context = ssl.create_default_context()
        context.set_alpn_protocols(["h2"])
        if not self.verify:
            context.check_hostname = False
            context.verify_mode = ssl.CERT_NONE
        return context


async def ping_http2(server: Server) -> tuple[Health, str]:
    """Passing if the server answers a ping."""
    connection = h2.connection.H2Connection()
    connection.initiate_connection()
    connection.ping(_PING)
    async with aclosing(server.answers(connection)) as answers:
        async for event in answers:
            if isinstance(event, h2.events.PingAckReceived):
                return Health.PASSING, f"HTTP/2 ping {server.place}: answered"
    return Health.CRITICAL, f"HTTP/2 ping {server.place}: the server closed the connection"


async def call_grpc(server: Server, service: str) -> tuple[Health, str]:
    """Passing if the server says SERVING."""
    connection = h2.connection.H2Connection()
    connection.initiate_connection()
    headers = [
        (":method", "POST"),
        (":scheme", "https" if server.tls else "http"),
        (":authority", server.place),
        (":path", "/grpc.health.v1.Health/Check"),
        ("content-type", "application/grpc"),
        ("te", "trailers"),
    ]
    connection.send_headers(1, headers)
    connection.send_data(1, _framed(_request(service)), end_stream=True)
    answer = "the server closed the connection"
    told: dict[str, str] = {}
    body = b""
    async with aclosing(server.answers(connection)) as answers:
        async for event in answers:
            if isinstance(event, h2.events.ResponseReceived | h2.events.TrailersReceived):
                told |= {_text(name): _text(value) for name, value in event.headers}
            elif isinstance(event, h2.events.DataReceived):
                body += event.data
            elif isinstance(event, h2.events.StreamEnded):
                answer = _read(body, told)
                break
            elif isinstance(event, h2.events.StreamReset | h2.events.ConnectionTerminated):
                answer = f"the server ended the request (error {event.error_code})"
                break
    status = Health.PASSING if answer == "SERVING" else Health.CRITICAL
    return status, f"gRPC {server.place}: {answer}"


def _text(value: str | bytes) -> str:
    return value if isinstance(value, str) else value.decode("utf-8", "replace")


def _request(service: str) -> bytes:
    """A message of protobuf whose field 1 is a text."""
    text = service.encode()
    return b"" if not text else b"\x0a" + _number(len(text)) + text


def _number(value: int) -> bytes:
    """Seven bits a byte, the lowest first."""
    found = bytearray()
    while value > 127:
        found.append(value & 127 | 128)
        value >>= 7
    return bytes([*found, value])


def _framed(message: bytes) -> bytes:
    """Not compressed."""
    return b"\0" + len(message).to_bytes(4, "big") + message


def _read(body: bytes, told: dict[str, str]) -> str:
    """The status, or what went wrong."""
    if told.get(":status") != "200":
        return f"HTTP status {told.get(':status', 'missing')}: is it a gRPC server?"
    if told.get("grpc-status", "0") != "0":
        return f"error {told['grpc-status']} {told.get('grpc-message', '')}".rstrip()
    message = body[5:]
    if not message:  # a field that is 0 is left out
        return STATUSES[0]
    if len(message) == 2 and message[0] == 8 and message[1] < len(STATUSES):
        return STATUSES[message[1]]
    return "an answer that does not follow the health protocol"
