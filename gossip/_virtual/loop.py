"""The event loop of a `World`: the scheduler, with simulated nodes and TCP.

Transports and servers are asyncio's own, on simulated sockets, so they behave as they do in the
running version of Python. Real sockets are refused.
"""

from __future__ import annotations

import asyncio
import contextvars
import random
import socket
from asyncio.sslproto import SSLProtocol
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from gossip._io.seed_functions import as_list, call_for_seeds
from gossip._io.virtual_loop_marker import VirtualTimeLoop
from gossip._native.sim import PORT
from gossip._runtime.drivers.backend import NodeSetup, Platform
from gossip._virtual.driver import VirtualDriver
from gossip._virtual.host import CURRENT_PROCESS, unsupported
from gossip._virtual.local_node_finder import Machine
from gossip._virtual.network import Network
from gossip._virtual.process_scheduler import Scheduler
from gossip._virtual.tcp import Connection, Descriptor, Ports, Server, Transport
from gossip.config import Config, SeedFunction
from gossip.members import Address, split_seed

if TYPE_CHECKING:
    from gossip._runtime.drivers.driver import Driver
    from gossip._runtime.drivers.thread_driver import MakeDriver
    from gossip.memberlist import Memberlist

DAEMON_THREADS_MAX = 1024


class Loop(Scheduler, VirtualTimeLoop, Platform):
    """Runs all processes of a world.

    Attributes:
        ports: the listening TCP ports of all hosts.
        entropy: the streams behind `os.urandom`, by calling function.
    """

    def __init__(self, network: Network, fail: Callable[[BaseException], None]) -> None:
        self.ports = Ports(network)
        self.entropy: dict[str, random.Random] = {}
        self.daemon_executor = ThreadPoolExecutor(DAEMON_THREADS_MAX)
        self._connected: dict[socket.socket, Connection] = {}
        self._machines: dict[Driver, Machine] = {}
        super().__init__(network, fail)

    # Nodes.

    def set_up(self, config: Config, make_driver: MakeDriver) -> NodeSetup:
        """Changes the ports of `bind` and of the seeds to `PORT`, the only one that the engine
        simulates."""
        machine = Machine(config, self._machines)
        seeds = [_at_engine_port(seed) for seed in as_list(config.seeds)]
        if config.bind_address.port not in (0, PORT):
            config = replace(config, bind=str(Address(config.bind_address.host, PORT)))
        return NodeSetup(replace(config, seeds=seeds), VirtualDriver, machine)

    def started(self, node: Memberlist) -> None:
        process = CURRENT_PROCESS.get()
        if process.node is None:
            process.node = node
            process.started.set()

    # What asyncio's servers and transports call.

    def _start_serving(
        self,
        protocol_factory: Callable[[], Any],
        listener: Server,
        ssl: Any,
        server: asyncio.Server,
        backlog: int,
        handshake_timeout: float | None,
        shutdown_timeout: float | None,
        context: contextvars.Context | None = None,
    ) -> None:
        def accept(connection: Connection) -> None:
            protocol = protocol_factory()
            if ssl is not None:
                protocol = SSLProtocol(
                    self,
                    protocol,
                    ssl,
                    None,  # type: ignore[arg-type]
                    server_side=True,
                    ssl_handshake_timeout=handshake_timeout,  # type: ignore[arg-type]
                    ssl_shutdown_timeout=shutdown_timeout,
                )
            Transport(self, connection, protocol, server=server)

        listener.accept, listener.context = accept, context or contextvars.copy_context()

    def _stop_serving(self, listener: Server) -> None:
        listener.close()

    def _make_socket_transport(self, *arguments: Any, **options: Any) -> Transport:
        return Transport(self, *arguments, **options)

    def _make_ssl_transport(
        self, sock: Connection, protocol: Any, ssl: Any, waiter: Any, **options: Any
    ) -> Any:
        options.pop("context", None)
        tls = SSLProtocol(self, protocol, ssl, waiter, **options)
        Transport(self, sock, tls)
        return tls._app_transport

    def _add_reader(self, fd: int, *call: Any, **options: Any) -> None:
        if isinstance(fd, Descriptor):
            fd.connection.reader.set(*call, **options)
        else:
            super()._add_reader(fd, *call, **options)  # type: ignore[misc]

    def _remove_reader(self, fd: int) -> Any:
        if isinstance(fd, Descriptor):
            return fd.connection.reader.clear()
        return super()._remove_reader(fd)  # type: ignore[misc]

    def _add_writer(self, fd: int, *call: Any, **options: Any) -> None:
        if isinstance(fd, Descriptor):
            fd.connection.writer.set(*call, **options)
        else:
            super()._add_writer(fd, *call, **options)  # type: ignore[misc]

    def _remove_writer(self, fd: int) -> Any:
        if isinstance(fd, Descriptor):
            return fd.connection.writer.clear()
        return super()._remove_writer(fd)  # type: ignore[misc]

    # Connections.

    async def sock_connect(self, sock: Any, address: Any) -> None:
        """Opens a simulated connection. The real socket stays unconnected, and only serves as the
        key under which `create_connection` finds the connection."""
        if sock.type != socket.SOCK_STREAM or sock.family == socket.AF_UNIX:
            raise unsupported("a socket that is not TCP", "only nodes send datagrams")
        for closed in [each for each in self._connected if each.fileno() < 0]:
            self._connected.pop(closed).close()
        self._connected[sock] = await self._connect(*address[:2])

    async def _connect(self, host: str, port: int) -> Connection:
        return await self.ports.connect(Address(self.network.address_of(host), int(port)))

    async def create_connection(
        self,
        protocol_factory: Callable[[], Any],
        host: Any = None,
        port: Any = None,
        *,
        ssl: Any = None,
        sock: Any = None,
        server_hostname: str | None = None,
        ssl_handshake_timeout: float | None = None,
        ssl_shutdown_timeout: float | None = None,
        **_: Any,
    ) -> tuple[Any, Any]:
        if sock is None:
            connection = await self._connect(host, port)
        elif sock in self._connected:
            connection = self._connected.pop(sock)
            sock.close()
        else:
            raise unsupported("a real socket", "give host and port")
        return await super().create_connection(  # type: ignore[call-overload, no-any-return]
            protocol_factory,
            sock=connection,
            ssl=ssl,
            server_hostname=host if ssl and server_hostname is None else server_hostname,
            ssl_handshake_timeout=ssl_handshake_timeout,
            ssl_shutdown_timeout=ssl_shutdown_timeout,
        )

    async def create_server(
        self,
        protocol_factory: Callable[[], Any],
        host: Any = None,
        port: Any = None,
        *,
        ssl: Any = None,
        sock: Any = None,
        ssl_handshake_timeout: float | None = None,
        ssl_shutdown_timeout: float | None = None,
        start_serving: bool = True,
        **_: Any,
    ) -> asyncio.Server:
        if sock is not None:
            raise unsupported("a real socket", "give host and port")
        address = self.network.address_of(host) if host and isinstance(host, str) else "0.0.0.0"
        listener: Any = self.ports.listen(address, int(port or 0), None)
        server = asyncio.Server(
            self, [listener], protocol_factory, ssl, 0, ssl_handshake_timeout, ssl_shutdown_timeout
        )
        if start_serving:
            await server.start_serving()
        return server

    async def create_datagram_endpoint(self, *_: Any, **__: Any) -> Any:
        raise unsupported("UDP", "only nodes send datagrams")


def _at_engine_port(seed: str | SeedFunction) -> str | SeedFunction:
    """Replaces the port of a seed, because the engine simulates only `PORT`."""

    def convert(text: str) -> str:
        name, host, _ = split_seed(text)
        return f"{name}/{Address(host, PORT)}".removeprefix("/")

    if isinstance(seed, str):
        return convert(seed)

    async def seeds() -> list[str]:
        return [convert(text) for text in await call_for_seeds(seed)]

    return seeds
