"""Simulated TCP for the programs of a world: bytes arrive in order after a delay, or not at all.

A lost segment is retransmitted with exponential backoff, as on Linux, until the connection times
out. Keep-alive probes are sent only while the peer is cut off or has lost power. Congestion control
and segment sizes are not modeled. The classes here have the methods of `socket.socket` that
asyncio's transports and servers call.
"""

from __future__ import annotations

import asyncio
import contextvars
import errno
import os
import socket
import struct
from asyncio import constants, selector_events
from collections import deque
from collections.abc import Callable, Iterable
from typing import Any, cast

from gossip._io.tcp import TCP_KEEPIDLE
from gossip._io.tcp_state import TCP_INFO
from gossip._virtual.bandwidth import Segment
from gossip._virtual.host import CURRENT_PROCESS, SYSTEM_CONTEXT, Host, Process
from gossip._virtual.network import Network
from gossip.members import Address

RTO_MIN = 0.2
RTO_MAX = 120.0
TRIES = 15  # net.ipv4.tcp_retries2: a quarter of an hour
SYN_TRIES = 6  # net.ipv4.tcp_syn_retries: two minutes
KEEP_ALIVE = {TCP_KEEPIDLE: 7200, socket.TCP_KEEPINTVL: 75, socket.TCP_KEEPCNT: 9}
WINDOW = 256 << 10  # unread bytes at which a socket accepts no more

WILDCARDS = ("0.0.0.0", "::")

END, RESET = "end", "reset"
Accept = Callable[["Connection"], None]
NO_LINGER = struct.pack("ii", 1, 0)


def os_error(number: int) -> OSError:
    return OSError(number, os.strerror(number))


class Socket:
    """A simulated socket. It reports its addresses, and only stores socket options."""

    family, type, proto = socket.AF_INET, socket.SOCK_STREAM, socket.IPPROTO_TCP

    def __init__(self, local: Address, peer: Address | None = None) -> None:
        self._local, self._remote = local, peer
        self._options: dict[tuple[int, int], object] = {}

    def getsockname(self) -> tuple[str, int]:
        return self._local.host, self._local.port

    def getpeername(self) -> tuple[str, int]:
        if self._remote is None:
            raise os_error(errno.ENOTCONN)
        return self._remote.host, self._remote.port

    def fileno(self) -> int:
        return -1

    def setblocking(self, flag: bool) -> None:
        pass

    def setsockopt(self, level: int, option: int, value: object) -> None:
        self._options[level, option] = value

    def getsockopt(self, level: int, option: int, size: int = 0) -> object:
        return self._options.get((level, option), bytes(size) if size else 0)


class Descriptor(int):
    """The file descriptor of a connection: -1 to programs, so that they touch no real file."""

    connection: Connection


class Watch:
    """A callback of `add_reader` or `add_writer`. It is called repeatedly while its socket is
    ready."""

    def __init__(self, process: Process, is_ready: Callable[[], object]) -> None:
        self._loop, self._process, self._is_ready = asyncio.get_running_loop(), process, is_ready
        self._callback: Callable[[], None] | None = None
        self._scheduled = False

    def set(self, callback: Callable[[], None], context: contextvars.Context | None = None) -> None:
        context = context or contextvars.copy_context()
        is_own = context.get(CURRENT_PROCESS) is self._process  # the test may use a host's objects
        self._callback, self._context = callback, context if is_own else self._process.context
        self.check()

    def clear(self) -> None:
        self._callback = None

    def check(self) -> None:
        if self._callback is not None and not self._scheduled and self._is_ready():
            self._scheduled = True
            self._loop.call_soon(self._run, context=self._context)

    def _run(self) -> None:
        self._scheduled = False
        if self._callback is not None:
            self._callback()
            self.check()


class Transport(selector_events._SelectorSocketTransport):  # type: ignore[name-defined, misc]
    """asyncio's transport, on a `Connection`."""

    _sendfile_compatible = constants._SendfileMode.FALLBACK

    def __init__(self, loop: Any, sock: Connection, *arguments: Any, **options: Any) -> None:
        super().__init__(loop, sock, *arguments, **options)
        sock.transport = self

    def __del__(self) -> None:
        """No ResourceWarning: the simulated OS closes what a process leaves open."""


class Connection(Socket):
    """One end of a connection. The simulated OS sends and receives even while the process is
    stalled."""

    peer: Connection

    def __init__(self, ports: Ports, host: Host, local: Address, peer: Address) -> None:
        super().__init__(local, peer)
        self._loop, self._network, self._ports = asyncio.get_running_loop(), ports.network, ports
        self._host, self._process = host, host.process
        self._outages = host.outages
        self._unsent: deque[Segment] = deque()
        self._arrived = bytearray()
        self._unread = 0  # bytes written here that the peer has not read
        self._last_arrival = 0.0
        self._last_ack = self._loop.time()
        self._probing = False
        self._error = 0  # the errno that has ended the connection
        self._sent_end = self._sent_reset = self._got_end = self._closed = False
        self.reader = Watch(self._process, lambda: self._arrived or self._got_end or self._error)
        self.writer = Watch(self._process, lambda: self._room() > 0 or self._error)
        self.transport: Transport | None = None
        self._process.cleanups[self._process_ended] = ports.connections[self] = None

    def attach(self, protocol: asyncio.BaseProtocol) -> None:
        Transport(self._loop, self, protocol)

    # The process side.

    def fileno(self) -> int:
        descriptor = Descriptor(-1)
        descriptor.connection = self
        return descriptor

    def setsockopt(self, level: int, option: int, value: object) -> None:
        super().setsockopt(level, option, value)
        if (level, option) == (socket.IPPROTO_TCP, socket.TCP_KEEPCNT):
            self.probe_if_cut_off()

    def getsockopt(self, level: int, option: int, size: int = 0) -> object:
        if (level, option) != (socket.IPPROTO_TCP, getattr(socket, "TCP_INFO", None)):
            return super().getsockopt(level, option, size)
        silence_ms = 1 + round((self._loop.time() - self._last_ack) * 1000)
        return TCP_INFO.pack(0, len(self._unsent), 0, silence_ms).ljust(size, b"\0")

    def send(self, data: bytes | bytearray | memoryview) -> int:
        if self._error or self._sent_end:
            raise os_error(self._error or errno.EPIPE)
        if (room := self._room()) <= 0:
            raise os_error(errno.EAGAIN)
        segment = bytes(memoryview(data).cast("B")[:room])
        self._unread += len(segment)
        self._send(segment)
        return len(segment)

    def queued_bytes(self) -> int:
        """How much waits for the link's bandwidth."""
        return self._network.bandwidth.queued_bytes(self._enqueue)

    def _room(self) -> int:
        """As on Linux, the window grows until it fills a long, fast link."""
        return max(WINDOW, self._network.bandwidth_delay_product) - self._unread

    def sendmsg(self, buffers: Iterable[memoryview]) -> int:
        return self.send(b"".join(buffer[:WINDOW] for buffer in _up_to(WINDOW, buffers)))

    def recv(self, size: int) -> bytes:
        if not self._arrived and not self._got_end:
            raise os_error(self._error or errno.EAGAIN)
        data = bytes(self._arrived[:size])
        del self._arrived[:size]
        self.peer._unread -= len(data)
        self.peer.writer.check()
        return data

    def recv_into(self, buffer: Any) -> int:
        view = memoryview(buffer).cast("B")
        data = self.recv(len(view))
        view[: len(data)] = data
        return len(data)

    def shutdown(self, how: int) -> None:
        if how != socket.SHUT_RD and not self._sent_end and not self._error:
            self._sent_end = True
            self._send(END)

    def close(self) -> None:
        if self._closed:
            return
        self._closed, self.transport = True, None
        self._process.cleanups.pop(self._process_ended, None)
        del self._ports.connections[self]
        if self._arrived or self.getsockopt(socket.SOL_SOCKET, socket.SO_LINGER) == NO_LINGER:
            self._arrived.clear()
            self._send_reset()
        else:
            self.shutdown(socket.SHUT_WR)

    def _process_ended(self, powered: bool) -> None:
        # The transport's protocol hears of this only when the world ends.
        if self.transport is not None:
            self._process.context.copy().run(self.transport.abort)
        self.close()
        self.peer.probe_if_cut_off()

    # The OS side: transmission and arrival.

    def _send(self, segment: Segment) -> None:
        self._network.bandwidth.send(self._host, self.peer._host, segment, self._enqueue)

    def _enqueue(self, segment: Segment) -> None:
        self._unsent.append(segment)
        if len(self._unsent) == 1:
            if not self._probing:  # keep-alive probes would have been acknowledged until now
                self._last_ack = self._loop.time()
            self._transmit(0)

    def _discard_unsent(self) -> None:
        self._unsent.clear()
        self._network.bandwidth.discard(self._enqueue)

    def _send_reset(self) -> None:
        self._discard_unsent()
        self._sent_reset = True
        self._send(RESET)

    def _transmit(self, tries: int) -> None:
        network, source, target = self._network, self._host, self.peer._host
        if self._outages != source.outages:  # a power loss has erased the connection
            self._unsent = deque(each for each in self._unsent if each == RESET and source.powered)
        while self._unsent and network.connects(source, target):
            if network.loses(source, target):
                break
            at = self._loop.time() + network.delay(source, target)
            self._last_arrival, tries = max(at, self._last_arrival), 0
            self._last_ack = self._loop.time()
            self._in_system(self._last_arrival, self.peer._arrive, self._unsent.popleft())
        if self._unsent and tries == TRIES:
            self._break(errno.ETIMEDOUT)
        elif self._unsent:
            pause = min(RTO_MIN * 2**tries, RTO_MAX)
            self._in_system(self._loop.time() + pause, self._transmit, tries + 1)

    def _in_system(self, at: float, call: Callable[[Any], None], argument: object) -> None:
        self._loop.call_at(at, call, argument, context=SYSTEM_CONTEXT)

    def _arrive(self, segment: Segment) -> None:
        if self._closed or self._error:
            if isinstance(segment, bytes):
                self._send_reset()
        elif isinstance(segment, bytes):
            self._arrived += segment
        elif segment == END:
            self._got_end = True
        else:
            self._break(errno.EPIPE if self._got_end else errno.ECONNRESET)
        self.reader.check()

    def probe_if_cut_off(self) -> None:
        """Starts keep-alive probes, if they are enabled and would go unanswered."""
        if (
            not self._probing
            and self.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
            and not self._network.connects(self._host, self.peer._host)
        ):
            self._probing, now = True, self._loop.time()
            idle = self._keep_alive(TCP_KEEPIDLE)
            if not self._unsent:
                self._last_ack = now - (now - self._last_ack) % idle
            self._in_system(max(now, self._last_ack + idle), self._probe, 0)

    def _keep_alive(self, option: int) -> int:
        return cast(int, self.getsockopt(socket.IPPROTO_TCP, option)) or KEEP_ALIVE[option]

    def _probe(self, unanswered: int) -> None:
        peer = self.peer
        if self._closed or self._error:
            return
        if self._network.connects(self._host, peer._host):
            self._probing = False
            if peer._error or peer._sent_reset or peer._outages != peer._host.outages:
                self._break(errno.ECONNRESET)
        elif unanswered == self._keep_alive(socket.TCP_KEEPCNT):
            self._break(errno.ETIMEDOUT)
        else:  # Linux sends no probes while data is in flight
            at = self._loop.time() + self._keep_alive(socket.TCP_KEEPINTVL)
            self._in_system(at, self._probe, 0 if self._unsent else unanswered + 1)

    def _break(self, error: int) -> None:
        self._error = error
        self._discard_unsent()
        self.reader.check()
        self.writer.check()


def _up_to(size: int, buffers: Iterable[memoryview]) -> Iterable[memoryview]:
    """Yields buffers until they add up to at least `size` bytes, or there are no more."""
    for buffer in buffers:
        yield buffer
        size -= len(buffer)
        if size <= 0:
            return


class Server(Socket):
    """A bound port of a process. It refuses connections while it has no `accept`."""

    def __init__(self, ports: Ports, address: Address, accept: Accept | None) -> None:
        super().__init__(address)
        self.process, self.accept = CURRENT_PROCESS.get(), accept
        self.context = self.process.context
        self._ports, self._key = ports, (self.process.host, address)
        self.process.cleanups[self._process_ended] = None

    def _process_ended(self, powered: bool) -> None:
        self.close()

    def listen(self, backlog: int) -> None:
        pass

    def close(self) -> None:
        self.accept = None
        if self._ports.servers.get(self._key) is self:
            del self._ports.servers[self._key]

    def take(self, connection: Connection) -> None:
        """Passes a new connection to `accept`, in the server's process. Resets the connection if
        the process has closed the port in the meantime."""
        try:
            if self.accept is not None:
                self.accept(connection)
        finally:
            if connection.transport is None:
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, NO_LINGER)
                connection.close()


class Ports:
    """The listening ports of a world, and connection setup."""

    def __init__(self, network: Network) -> None:
        self.network = network
        self.servers: dict[tuple[Host, Address], Server] = {}
        self.connections: dict[Connection, None] = {}  # the open ones
        self._last = 0
        network.on_change = self._probe_cut_connections

    def _probe_cut_connections(self) -> None:
        for connection in self.connections:
            connection.probe_if_cut_off()

    def _server_at(self, host: Host, address: Address) -> Server | None:
        """The server that gets the connections to this address."""
        keys = ((host, Address(ip, address.port)) for ip in (address.host, *WILDCARDS))
        return next(filter(None, map(self.servers.get, keys)), None)

    def _is_used(self, host: Host, port: int) -> bool:
        """Whether a server has this port at any address of the host."""
        return any(owner is host and address.port == port for owner, address in self.servers)

    def _free_port(self, host: Host) -> int:
        while True:
            self._last += 1
            port = 32768 + self._last % 28000
            if not self._is_used(host, port):
                return port

    def listen(self, address: str, port: int, accept: Accept | None) -> Server:
        host = CURRENT_PROCESS.get().host
        if self.network.host_at(address) is not host:
            raise os_error(errno.EADDRNOTAVAIL)
        place = Address(address, port or self._free_port(host))
        if self._server_at(host, place) or (address in WILDCARDS and self._is_used(host, port)):
            raise os_error(errno.EADDRINUSE)
        server = self.servers[host, place] = Server(self, place, accept)
        return server

    async def connect(self, to: Address) -> Connection:
        network, source = self.network, CURRENT_PROCESS.get().host
        target = await self._handshake(source, network.host_at(to.host))
        server, on_loopback = self._server_at(target, to), to.host.startswith("127.")
        if server is None or server.accept is None:
            raise os_error(errno.ECONNREFUSED)
        local = Address(to.host if on_loopback else source.address, self._free_port(source))
        near, far = Connection(self, source, local, to), Connection(self, target, to, local)
        near.peer, far.peer = far, near
        asyncio.get_running_loop().call_soon(server.take, far, context=server.context.copy())
        return near

    async def _handshake(self, source: Host, target: Host | None) -> Host:
        """Simulates SYN and SYN-ACK, with retransmissions."""
        network = self.network
        for tries in range(SYN_TRIES + 1):
            if target is not None and network.rejects(source, target):
                raise os_error(errno.ECONNREFUSED)
            if target and network.connects(source, target) and not network.loses(source, target):
                await asyncio.sleep(network.delay(source, target) + network.delay(target, source))
                if target.powered:
                    return target
            await asyncio.sleep(2**tries)
        raise os_error(errno.ETIMEDOUT)
