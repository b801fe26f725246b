"""The core's TCP streams: executes its open, write and close commands, and reports data and errors
back to it.

Errors are isolated: an error on a stream is reported to the core as the end of that stream only.
"""

from __future__ import annotations

import asyncio
import contextlib
import ipaddress
import socket
from collections import deque
from collections.abc import Callable, Iterator
from ipaddress import IPv4Address, IPv6Address
from typing import Any, Protocol, assert_never, cast

from gossip._core_events import StreamCommand
from gossip._io import clock, fork_safety, limits
from gossip._io.accept_loop import EXHAUSTED_ERRNOS, Listener
from gossip._io.tasks import spawn
from gossip._io.tcp import connect_ip, keep_alive
from gossip._runtime.drivers.stream_errors import describe


class StreamCore(Protocol):
    """The part of `Swim` that streams need."""

    def accept_stream(self, ip: bytes, port: int, now: int) -> int: ...
    def stream_opened(self, stream: int, now: int) -> None: ...
    def stream_received(self, stream: int, data: bytes, now: int) -> None: ...
    def stream_ended(self, stream: int, now: int) -> None: ...
    def stream_given_away(self, stream: int, now: int) -> None: ...
    def stream_failed(self, stream: int, text: str, now: int, refused: bool = False) -> None: ...
    def short(self, now: int) -> None: ...


class PortProtocol(Protocol):
    """Another protocol on the gossip port. It gets the connections whose first byte is its
    `mark`."""

    mark: bytes

    def accept(self, transport: asyncio.Transport, received: bytes) -> None:
        """Takes over a connection. `received` is the data already read after the mark."""

    def keys_changed(self) -> None:
        """Called when the keyring has changed."""

    def abandon(self) -> None:
        """Called when a simulated process ends without closing its node."""

    def forked(self) -> None: ...
    async def close(self) -> None: ...


class Connection(asyncio.Protocol):
    """One TCP stream. It writes in chunks with backpressure, and closes once all is sent.

    Attributes:
        stream: the core's stream ID; None until the core has accepted an inbound connection.
    """

    def __init__(self, streams: Streams, stream: int | None) -> None:
        self.stream = stream
        self._streams = streams
        self._inbound = self._unread = stream is None
        self._transport: asyncio.Transport | None = None
        self._unsent: deque[memoryview] = deque()
        self._unsent_bytes = 0
        self._paused = False
        self._peer_ended = False
        self._ending = False
        self._deadline: asyncio.TimerHandle | None = None

    @property
    def reply_bytes(self) -> int:
        """Buffered bytes of a response; 0 on outbound connections."""
        return self._unsent_bytes if self._inbound else 0

    @property
    def writing(self) -> bool:
        """Whether there is still something to write."""
        return bool(self._unsent) or self._paused

    @property
    def replying(self) -> bool:
        return self._inbound and self.writing

    # asyncio.Protocol callbacks.

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # uvloop's transports have the methods of asyncio.Transport, but do not inherit from it.
        self._transport = cast(asyncio.Transport, transport)
        # So that "not paused" means that the buffer is empty.
        self._transport.set_write_buffer_limits(0)
        name = transport.get_extra_info
        self._streams.made(self, name("peername"), name("sockname"))

    def data_received(self, data: bytes) -> None:
        first, self._unread = self._unread, False
        if self._ending:
            return
        protocol = self._streams.protocol_for(data) if first else None
        if protocol is not None and self._transport is not None:
            transport, self._transport = self._transport, None
            self._streams.hand_over(self)
            protocol.accept(transport, bytes(data[1:]))
        else:
            self._streams.received(self, bytes(data))

    def eof_received(self) -> bool:
        """Keeps the sending side open if a reply follows; otherwise closes."""
        self._peer_ended = True
        if self._ending and not self.writing:
            return False
        self._streams.ended(self)
        return True

    def pause_writing(self) -> None:
        self._paused = True

    def resume_writing(self) -> None:
        self._paused = False
        self._feed()

    def connection_lost(self, error: Exception | None) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._unsent.clear()
        self._unsent_bytes = 0
        self._streams.lost(self, error)

    # Commands from the core.

    def write(self, data: bytes) -> None:
        self._unsent.append(memoryview(data))
        self._unsent_bytes += len(data)
        self._feed()
        if not self._streams.may_hold(self):
            self._cut_off()

    def end(self) -> None:
        """Ends the stream after everything was sent, or when the peer takes too long."""
        if self._ending:
            return
        self._ending = True
        self._feed()
        if not self.writing:
            return
        if self._inbound and not self._streams.may_linger(self):
            self._cut_off()
        else:
            self._after(self._streams.tcp_timeout, self._cut_off)

    def descriptor(self) -> int:
        """The file descriptor of its socket; -1 if it has no socket yet, or no longer has one."""
        sock = None if self._transport is None else self._transport.get_extra_info("socket")
        return -1 if sock is None else int(sock.fileno())

    def abort(self) -> None:
        if self._transport is not None:
            self._transport.abort()

    def _cut_off(self) -> None:
        """Aborts the connection; unsent data is lost."""
        if self._transport is not None and not self._transport.is_closing():
            self._streams.cut_off += 1
            self.abort()

    def _after(self, seconds: float, call: Callable[[], None]) -> None:
        if self._deadline is not None:
            self._deadline.cancel()
        self._deadline = self._streams.loop.call_later(seconds, call)

    def _feed(self) -> None:
        transport = self._transport
        if transport is None or transport.is_closing():
            return
        while self._unsent and not self._paused:
            piece = self._unsent[0][: limits.WRITE_PIECE_BYTES]
            rest = self._unsent[0][len(piece) :]
            if rest:
                self._unsent[0] = rest
            else:
                self._unsent.popleft()
            self._unsent_bytes -= len(piece)
            transport.write(piece)
        if self._ending and not self.writing:
            self._finish(transport)

    def _finish(self, transport: asyncio.Transport) -> None:
        """Closes after the kernel has accepted the last byte, without losing the end of a response.

        Closing while the peer is still sending would reset the connection and discard the response.
        So an inbound stream is half-closed first, and fully closed when the peer closes or after
        LINGER_SECONDS.
        """
        waits = self._inbound and not self._peer_ended and transport.can_write_eof()
        if waits and self._streams.may_linger(self):
            self._after(limits.LINGER_SECONDS, self.abort)
            with contextlib.suppress(OSError):  # reset by the peer; the loop reports it later
                transport.write_eof()
        else:
            transport.close()


class Streams:
    """All inbound and outbound streams of a node, by the core's stream IDs.

    Args:
        loop: the node's loop. It need not be running when a user's call executes commands.
        tcp_timeout: seconds that a peer may take to read the last of what we write (protocol §10).
        on_exhausted: called with the OS error text when accept() runs out of resources.
        on_connected: called with the local IP address of each new connection.

    Attributes:
        cut_off: how many streams were aborted before their peers had read everything.
        port_protocol: the protocol that shares the gossip port, if any.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        core: StreamCore,
        pump: Callable[[], None],
        tcp_timeout: float,
        on_exhausted: Callable[[str], object] = bool,
        on_connected: Callable[[str], object] = bool,
    ) -> None:
        self.tcp_timeout = tcp_timeout
        self.cut_off = 0
        self.port_protocol: PortProtocol | None = None
        self.loop = loop
        self._core = core
        self._pump = pump
        self._on_exhausted = on_exhausted
        self._on_connected = on_connected
        self._listener: Listener | None = None
        self._accepting: set[asyncio.Task[None]] = set()
        self._connections: set[Connection] = set()
        self._by_stream: dict[int, Connection] = {}
        self._dialing: dict[int, asyncio.Task[None]] = {}
        self._pending_sockets: set[socket.socket] = set()  # sockets that have no transport yet
        self._lingering: set[Connection] = set()
        self._empty: asyncio.Future[None] | None = None
        self._closed = False

    @property
    def replying(self) -> bool:
        """Whether a part of a response has not been passed to the operating system yet."""
        return any(each.replying for each in self._connections)

    def listen(self, sock: socket.socket) -> None:
        """Starts accepting connections, and takes ownership of the socket."""
        self._listener = self.make_listener(sock)

    def make_listener(self, sock: socket.socket) -> Listener:
        """Accepts connections on this socket until the caller closes the listener."""
        keep_alive(sock)  # accepted sockets inherit this
        return Listener(self.loop, sock, self._accepted, self._handle_exhaustion)

    def command(self, command: StreamCommand) -> None:
        """Executes a stream command from the core."""
        match command:
            case ("open", stream, ip, port):
                task = spawn(self._dial(stream, ip, port), self.loop)
                self._dialing[stream] = task
                # Clean up in a callback, not in the task: a task that is cancelled before its first
                # step never runs.
                task.add_done_callback(lambda _: self._dialing.pop(stream, None))
            case ("write", stream, data):
                if stream in self._by_stream:
                    self._by_stream[stream].write(data)
            case ("close", stream):
                self._end(stream)
            case _:
                assert_never(command)

    def forked(self) -> None:
        """Called in a forked child: replaces the inherited connections with dummy sockets."""
        if self._closed:  # all are closed, and their descriptors may have been reused
            return
        self.detach()
        streams = [connection.descriptor() for connection in self._connections]
        streams += [sock.fileno() for sock in self._pending_sockets]
        fork_safety.replace_with_dummies(each for each in streams if each >= 0)

    def detach(self) -> None:
        """Stops reporting to the core."""
        self._closed = True

    async def close(self) -> None:
        """Closes everything at once; returns when all is released."""
        self.detach()
        if self._listener is not None:
            self._listener.close()
        tasks = [*self._dialing.values(), *self._accepting]
        for task in tasks:
            task.cancel()
        for connection in list(self._connections):
            connection.abort()
        if tasks:
            await asyncio.wait(tasks)
        if self._connections:
            self._empty = self.loop.create_future()
            await self._empty

    # Callbacks from connections.

    def made(self, connection: Connection, peer: Any, sockname: Any) -> None:
        self._connections.add(connection)
        if sockname and not self._closed:
            self._on_connected(str(ip_of(sockname)))
        now = clock.monotonic_ns()
        if self._closed:
            connection.abort()
        elif connection.stream is not None:
            self._by_stream[connection.stream] = connection
            self._core.stream_opened(connection.stream, now)
            self._pump()
        else:
            stream = self._accept(peer, now)
            if stream < 0:
                connection.abort()
                return
            connection.stream = stream
            self._by_stream[stream] = connection
            self._pump()

    def may_linger(self, connection: Connection) -> bool:
        """Whether a finished stream may wait for its peer. The number is limited, because each
        holds a file descriptor that the core no longer counts."""
        if len(self._lingering) < limits.LINGERING_MAX:
            self._lingering.add(connection)
        return connection in self._lingering

    def may_hold(self, connection: Connection) -> bool:
        """Whether a response may stay buffered: a small one always, a larger one only within the
        total limit."""
        if connection.reply_bytes <= limits.REPLY_GRANT_BYTES:
            return True
        return sum(each.reply_bytes for each in self._connections) <= limits.REPLIES_BYTES

    def received(self, connection: Connection, data: bytes) -> None:
        if connection.stream is not None and not self._closed:
            self._core.stream_received(connection.stream, data, clock.monotonic_ns())
            self._pump()

    def protocol_for(self, first: bytes) -> PortProtocol | None:
        """Returns the port protocol if a connection that starts with these bytes belongs to it."""
        protocol = self.port_protocol
        return (
            protocol if protocol and not self._closed and first.startswith(protocol.mark) else None
        )

    def hand_over(self, connection: Connection) -> None:
        """Removes a connection from the core's streams, because the port protocol took it over."""
        self._connections.discard(connection)
        if connection.stream in self._by_stream:
            del self._by_stream[connection.stream]
            self._core.stream_given_away(connection.stream, clock.monotonic_ns())
            self._pump()

    def ended(self, connection: Connection) -> None:
        if connection.stream is None or self._closed:
            return
        self._pump()  # the core may have queued more writes
        now = clock.monotonic_ns()
        if connection.writing:
            self._core.stream_failed(connection.stream, "the peer did not read all of it", now)
        else:
            self._core.stream_ended(connection.stream, now)
        self._pump()

    def lost(self, connection: Connection, error: Exception | None) -> None:
        self._connections.discard(connection)
        self._lingering.discard(connection)
        if self._empty is not None and not self._connections and not self._empty.done():
            self._empty.set_result(None)
        if connection.stream is None or self._by_stream.pop(connection.stream, None) is None:
            return
        if self._closed:
            return
        now = clock.monotonic_ns()
        if error is None:
            self._core.stream_ended(connection.stream, now)
        else:
            self._core.stream_failed(connection.stream, describe(error), now)
        self._pump()

    @contextlib.contextmanager
    def _report_loss_on_error(self, connection: Connection) -> Iterator[None]:
        """Works around uvloop, which does not call `connection_lost` if the connecting task is
        cancelled just after `connection_made`.
        """
        try:
            yield
        except BaseException as error:
            self.lost(connection, error if isinstance(error, Exception) else None)
            raise

    def _handle_exhaustion(self, reason: str) -> None:
        self._on_exhausted(reason)
        self._shed_streams()

    def _shed_streams(self) -> None:
        """Asks the core to close nonessential streams, because file descriptors have run out."""
        if not self._closed:
            self._core.short(clock.monotonic_ns())
            self._pump()

    def _accepted(self, sock: socket.socket) -> None:
        self._pending_sockets.add(sock)
        task = self.loop.create_task(self._set_up_inbound(sock))
        self._accepting.add(task)
        task.add_done_callback(lambda _: self._on_inbound_done(sock, task))

    async def _set_up_inbound(self, sock: socket.socket) -> None:
        connection = Connection(self, None)
        with self._report_loss_on_error(connection):
            await self.loop.connect_accepted_socket(lambda: connection, sock)

    def _on_inbound_done(self, sock: socket.socket, task: asyncio.Task[None]) -> None:
        """Cleans up outside the task: a task that is cancelled before its first step never runs."""
        self._accepting.discard(task)
        self._pending_sockets.discard(sock)
        if task.cancelled() or task.exception() is not None:
            sock.close()

    def _accept(self, peer: Any, now: int) -> int:
        """Returns the core's ID for an inbound stream; -1 if the core is at its limit or the peer
        has disconnected."""
        if not peer:
            return -1
        return self._core.accept_stream(ip_of(peer).packed, peer[1], now)

    # Dialing.

    async def _dial(self, stream: int, ip: bytes, port: int) -> None:
        if self._closed:
            return
        try:
            await self._connect(stream, ip, port)
        except Exception as error:
            if not self._closed:
                refused = isinstance(error, ConnectionRefusedError)
                now = clock.monotonic_ns()
                self._core.stream_failed(stream, describe(error), now, refused)
                self._pump()
            if isinstance(error, OSError) and error.errno in EXHAUSTED_ERRNOS:
                self._shed_streams()

    async def _connect(self, stream: int, ip: bytes, port: int) -> None:
        """Like `create_connection`, but tracks the socket so that a forked child can replace it."""
        family = socket.AF_INET6 if len(ip) == 16 else socket.AF_INET
        sock = socket.socket(family, socket.SOCK_STREAM)
        self._pending_sockets.add(sock)
        try:
            sock.setblocking(False)
            keep_alive(sock)
            await connect_ip(self.loop, sock, (str(ipaddress.ip_address(ip)), port))
            connection = Connection(self, stream)
            with self._report_loss_on_error(connection):
                await self.loop.create_connection(lambda: connection, sock=sock)
        except BaseException:
            sock.close()
            raise
        finally:
            self._pending_sockets.discard(sock)

    def _end(self, stream: int) -> None:
        connection = self._by_stream.get(stream)
        if connection is not None:
            connection.end()
        elif stream in self._dialing:
            self._dialing[stream].cancel()


def ip_of(name: Any) -> IPv4Address | IPv6Address:
    """The IP address of a socket address. IPv4-mapped IPv6 addresses are converted to IPv4."""
    ip = ipaddress.ip_address(str(name[0]).partition("%")[0])
    return (ip.ipv4_mapped or ip) if isinstance(ip, IPv6Address) else ip
