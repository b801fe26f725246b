"""`Mesh` for programs without asyncio. Calls are plain sockets, which the node's thread encrypts.

with Mesh(services, "web") as mesh, mesh.connect("db") as sock:
    sock.sendall(b"hello")
"""

from __future__ import annotations

import socket
import ssl
import threading
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from os import PathLike
from typing import Self

import gossip
from gossip._tls.transport import Tls
from gossip.blocking.beside import Beside
from gossip.blocking.twins import documented_by
from gossip.catalog.blocking import Services
from gossip.mesh import member
from gossip.mesh.party import PEER
from gossip.mesh.pipes import join


class _Call(socket.socket):
    """The program's end of a call. Unlike a plain socket, it can hold the name of the peer."""


@documented_by(member.Mesh)
class Mesh:
    """One service, which calls others and is called by mutual TLS, for programs without asyncio.

        with Mesh(services, "web") as mesh, mesh.connect("db") as sock:
            sock.sendall(b"hello")

    It takes the arguments of `gossip.mesh.Mesh`. Any thread may call it. A call that breaks, or
    that a rule ends, reads like one that its peer has closed.
    """

    def __init__(
        self,
        services: Services,
        name: str,
        *,
        datacenter: str = "",
        http: str | None = None,
        token_file: str | PathLike[str] | None = None,
        ca_file: str | PathLike[str] | None = None,
    ) -> None:
        self.services = services
        self._beside = Beside(
            services.node,
            lambda _: member.Mesh(
                services._twin,
                name,
                datacenter=datacenter,
                http=http,
                token_file=token_file,
                ca_file=ca_file,
            ),
        )
        self._twin = self._beside.twin

    @property
    def name(self) -> str:
        return self._twin.name

    def __enter__(self) -> Self:
        self._beside.wait(None, self._twin.__aenter__)
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self, *, timeout: float | None = None) -> None:
        self._beside.wait(timeout, partial(self._twin._close, grace=member.CLOSING_SECONDS))

    def connect(self, name: str, *, timeout: float | None = None) -> socket.socket:
        async def call() -> socket.socket:
            tls = await self._twin._call(name)
            own, other = _pair(tls)
            self._twin._ports.run(join(tls, other))
            return own

        return self._beside.wait(timeout, call)

    def serve(
        self,
        handler: Callable[[socket.socket], object],
        host: str = "",
        port: int = 0,
        *,
        weight: int = 1,
        timeout: float | None = None,
    ) -> gossip.Address:
        """Takes the calls that the rules allow, and registers the service. Returns its address.

        `handler` gets the socket of each call, in a thread of its own. The call ends when it
        returns. The other arguments are those of `gossip.mesh.Mesh.serve`.
        """

        def handle(sock: socket.socket) -> None:
            with sock, suppress(ConnectionError):
                handler(sock)

        async def talk(tls: Tls) -> None:
            own, other = _pair(tls)
            threading.Thread(target=handle, args=(own,), daemon=True).start()
            await join(tls, other)

        return self._beside.wait(timeout, partial(self._twin._serve, talk, host, port, weight))

    def server_context(self) -> ssl.SSLContext:
        return self._twin.server_context()

    def client_context(self, name: str) -> ssl.SSLContext:
        return self._twin.client_context(name)


def _pair(tls: Tls) -> tuple[socket.socket, socket.socket]:
    """A socket for the program, and the one at its other end."""
    try:
        one, other = socket.socketpair()
    except OSError:
        tls.abort()
        raise
    own = _Call(fileno=one.detach())
    setattr(own, PEER, getattr(tls.wire, PEER))
    other.setblocking(False)
    return own, other
