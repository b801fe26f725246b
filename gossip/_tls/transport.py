"""TLS for an event loop, written over `ssl.MemoryBIO`.

asyncio's own TLS cannot close half of a connection, so an answer that follows the end of its
question is lost. It also keeps 256 KB for each idle connection. `Tls` has neither problem.
"""

from __future__ import annotations

import asyncio
import socket
import ssl
import struct
from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, Self, TypeVar

T = TypeVar("T")

RECORD_BYTES: Final = 1 << 14
"""The most that one record of TLS holds."""

LINGER_SECONDS: Final = 2.0
"""How long a closed connection waits for its peer to close as well."""


def reset_at_close(sock: Any) -> None:
    """Makes the peer of a socket see an error when it is closed, instead of an orderly end."""
    with suppress(OSError, ValueError):  # it is closed already
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


class Tls(asyncio.Transport, asyncio.Protocol):
    """One connection: the protocol of a socket's transport, and the transport of another protocol.

    `await Tls.over(...)` does the handshake. What the peer sends then waits until `attach` names
    the protocol that gets it. If the connection ends before the peer has said so in TLS, that
    protocol gets an error: somebody may have cut the data short.

    Attributes:
        wire: the state of TLS, with the peer's certificate.
        lost: is done when the socket is closed.
    """

    _socket: asyncio.Transport

    def __init__(self, context: ssl.SSLContext, server_name: str | None) -> None:
        super().__init__()
        self._loop = asyncio.get_running_loop()
        self._in, self._out = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.wire = context.wrap_bio(self._in, self._out, server_name is None, server_name)
        self.lost: asyncio.Future[None] = self._loop.create_future()
        self._protocol: Any = None
        self._waiter: asyncio.Future[None] | None = None
        self._error: Exception | None = None
        self._linger: asyncio.TimerHandle | None = None
        self._reading = self._closing = False
        self._sent_end = self._got_end = self._socket_ended = False

    @classmethod
    async def over(
        cls, sock: socket.socket, context: ssl.SSLContext, server_name: str | None = None
    ) -> Self:
        """Does the handshake on a connected socket, which it owns from now on.

        The side that calls gives `server_name`. The caller sets the time limit. Raises OSError.
        """
        made = cls(context, server_name)
        await made._loop.connect_accepted_socket(lambda: made, sock)
        await made.handshake()
        return made

    async def handshake(self) -> None:
        """Does the handshake, once this is the protocol of a connection. Raises OSError."""
        try:
            await self._until_done(self.wire.do_handshake)
        except ssl.SSLError:
            self._socket.close()  # after the alert, which tells the peer why
            raise
        except BaseException:
            self.abort()
            raise

    async def receive(self, size: int) -> bytes:
        """Reads up to `size` bytes of one record, before `attach`. Raises OSError."""
        return await self._until_done(lambda: self.wire.read(size))

    async def _until_done(self, step: Callable[[], T]) -> T:
        while True:
            try:
                return step()
            except ssl.SSLWantReadError:
                pass
            finally:
                self._flush()
            if self._socket_ended or self.lost.done():
                raise self._error or ConnectionResetError("the other side closed the connection")
            self._waiter = self._loop.create_future()
            self._socket.resume_reading()
            try:
                await self._waiter
            finally:
                self._waiter = None

    def attach(self, protocol: asyncio.BaseProtocol) -> None:
        """Gives this protocol all that the peer has sent, and sends from now on."""
        self._protocol = protocol
        protocol.connection_made(self)
        if self.lost.done():
            protocol.connection_lost(self._error or ConnectionResetError("the connection is lost"))
        else:
            self.resume_reading()

    # As the protocol of the socket.

    def connection_made(self, transport: Any) -> None:
        self._socket = transport

    def data_received(self, data: bytes) -> None:
        if self._closing:
            return
        self._in.write(data)
        if self._reading:
            self._deliver()
        elif self._waiter is not None:
            self._wake()
        else:
            self._socket.pause_reading()

    def eof_received(self) -> bool:
        self._socket_ended = True
        self._wake()
        if self._reading:
            self._deliver()
        return not self._closing

    def connection_lost(self, error: Exception | None) -> None:
        if not (self._closing and self._sent_end and self._got_end):
            self._error = self._error or error
        self._closing, self._reading = True, False
        if self._linger is not None:
            self._linger.cancel()
        if not self.lost.done():
            self.lost.set_result(None)
        self._wake()
        if self._protocol is not None:
            protocol, self._protocol = self._protocol, None
            protocol.connection_lost(self._error)

    def pause_writing(self) -> None:
        if self._protocol is not None:
            self._protocol.pause_writing()

    def resume_writing(self) -> None:
        if self._protocol is not None:
            self._protocol.resume_writing()

    def _wake(self) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(None)

    def _deliver(self) -> None:
        if self._got_end:
            self._in.read()  # nothing counts after the end, and it must not pile up
            return
        pieces, read, error = [], self.wire.read, None
        try:
            while self._in.pending and not self._got_end:
                pieces.append(piece := read(RECORD_BYTES))
                self._got_end = not piece
        except ssl.SSLWantReadError:
            pass
        except ssl.SSLZeroReturnError:
            self._got_end = True
        except ssl.SSLError as found:
            error = found
        if data := b"".join(pieces):
            self._protocol.data_received(data)
        if self._closing:
            return
        if self._got_end:
            if not self._protocol.eof_received():
                self.close()
        elif error or self._socket_ended:
            self.abort(error or ConnectionResetError("the connection was cut"))

    def _flush(self) -> None:
        if self._out.pending and not self._socket.is_closing():
            self._socket.write(self._out.read())

    # As the transport of the attached protocol.

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if self._closing or not data:
            return
        if self._sent_end:
            raise RuntimeError("cannot write after write_eof()")
        try:
            self.wire.write(data)
        except ssl.SSLError as error:
            self.abort(error)
        else:
            self._flush()

    def can_write_eof(self) -> bool:
        return True

    def write_eof(self) -> None:
        if self._sent_end or self._closing:
            return
        self._sent_end = True
        unread = self._in.read()  # `unwrap` reads on, and takes data for an error
        with suppress(ssl.SSLError):
            self.wire.unwrap()
        self._in.write(unread)
        self._flush()

    def close(self) -> None:
        if self._closing:
            return
        self.write_eof()
        self._closing, self._reading = True, False
        if self._got_end or self._socket_ended or self._socket.is_closing():
            self._socket.close()
            return
        # The peer's end of TLS is data for TCP. If it met a closed socket, the kernel would reset
        # the connection and drop what is not sent yet.
        with suppress(OSError):
            self._socket.write_eof()
        self._socket.resume_reading()
        self._linger = self._loop.call_later(LINGER_SECONDS, self._stop_lingering)

    def _stop_lingering(self) -> None:
        if self._socket.get_write_buffer_size():
            self._linger = self._loop.call_later(LINGER_SECONDS, self._stop_lingering)
        else:
            self._socket.close()

    def cut(self) -> None:
        """Sends what was written and closes, but so that the peer sees an error at the end."""
        self._closing, self._reading = True, False
        self._socket.close()

    def abort(self, error: Exception | None = None) -> None:
        """Closes at once, and drops what is not sent. The attached protocol gets `error`."""
        if not self.lost.done():
            self._closing, self._reading = True, False
            self._error = self._error or error
            reset_at_close(self._socket.get_extra_info("socket"))
            self._socket.abort()

    def is_closing(self) -> bool:
        return self._closing or self._socket.is_closing()

    def is_reading(self) -> bool:
        return self._reading

    def pause_reading(self) -> None:
        self._reading = False  # the socket pauses when more comes

    def resume_reading(self) -> None:
        if not self._reading and not self._closing:
            self._reading = True
            if not self._socket_ended and not self._socket.is_closing():
                self._socket.resume_reading()
            if self._in.pending or self._socket_ended:
                # Not at once: a StreamReader resumes before it begins to wait for data.
                self._loop.call_soon(self._deliver_waiting)

    def _deliver_waiting(self) -> None:
        if self._reading:
            self._deliver()

    def get_protocol(self) -> Any:
        return self._protocol

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        if name == "ssl_object":
            return self.wire
        if name == "peercert":
            return self.wire.getpeercert()
        return self._socket.get_extra_info(name, default)

    def get_write_buffer_size(self) -> int:
        return self._socket.get_write_buffer_size()

    def get_write_buffer_limits(self) -> tuple[int, int]:
        return self._socket.get_write_buffer_limits()

    def set_write_buffer_limits(self, high: int | None = None, low: int | None = None) -> None:
        self._socket.set_write_buffer_limits(high, low)
