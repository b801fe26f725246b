"""`ssl.SSLContext`s for libraries that make their own connections, such as aiohttp and uvicorn.

Each new connection uses the current certificate and roots, so nothing needs reloading. The peer's
name and the intentions are checked during the handshake, so the program never sees an unauthorized
connection.
"""

from __future__ import annotations

import socket
import ssl
from collections.abc import Iterable
from typing import Any, Self

from gossip._tls.service_contexts import peer_service
from gossip._tls.spiffe import ServiceName
from gossip.errors import StateError
from gossip.mesh.authorization import Rules, relative_name
from gossip.mesh.errors import RefusedError
from gossip.mesh.handshake import PEER, ServiceEndpoint, verification_error, verify_server


class MeshSSLContext(ssl.SSLContext):
    """An SSL context for one service. Ignores all settings except the ALPN protocols."""

    endpoint: ServiceEndpoint
    _name: str | None
    _alpn: tuple[str, ...]

    def __new__(cls, endpoint: ServiceEndpoint, name: str | None) -> Self:
        """name: the service that the server must be; None for a server context."""
        protocol = ssl.PROTOCOL_TLS_CLIENT if name else ssl.PROTOCOL_TLS_SERVER
        context = super().__new__(cls, protocol)
        context.verify_mode = ssl.CERT_REQUIRED  # fails closed if a library bypasses the overrides
        context.endpoint, context._name, context._alpn = endpoint, name, ()
        return context

    @property
    def target(self) -> ServiceName | None:
        """Resolved at each use, because the datacenter changes when the first agent joins."""
        return None if self._name is None else self.endpoint.target(self._name)

    def set_alpn_protocols(self, alpn_protocols: Iterable[str]) -> None:
        self._alpn = tuple(alpn_protocols)

    def _current_context(self) -> tuple[ssl.SSLContext, dict[str, Any]]:
        try:
            identity = self.endpoint.require_identity()
            target = self.target
        except StateError as error:
            raise ssl.SSLError(ssl.SSL_ERROR_SSL, str(error)) from None
        is_server = target is None
        side = {"server_side": is_server, "server_hostname": target and target.host}
        return identity.context(server=is_server, alpn=self._alpn, kind=_VerifyingSSLContext), side

    def wrap_bio(
        self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *_: Any, **__: Any
    ) -> ssl.SSLObject:
        context, side = self._current_context()
        ssl_object: Any = context.wrap_bio(incoming, outgoing, **side)
        ssl_object.mesh_context = self
        return ssl_object  # type: ignore[no-any-return]

    def wrap_socket(
        self,
        sock: socket.socket,
        server_side: bool = False,
        do_handshake_on_connect: bool = True,
        suppress_ragged_eofs: bool = True,
        *_: Any,
        **__: Any,
    ) -> ssl.SSLSocket:
        context, side = self._current_context()
        ssl_sock: Any = context.wrap_socket(
            sock, do_handshake_on_connect=False, suppress_ragged_eofs=suppress_ragged_eofs, **side
        )
        ssl_sock.mesh_context, ssl_sock.do_handshake_on_connect = self, do_handshake_on_connect
        if do_handshake_on_connect and _is_connected(ssl_sock):
            try:
                ssl_sock.do_handshake()
            except BaseException:
                ssl_sock.close()
                raise
        return ssl_sock  # type: ignore[no-any-return]


def _is_connected(sock: socket.socket) -> bool:
    try:
        sock.getpeername()
    except OSError:
        return False
    return True


class _VerifyingMixin:
    """Mixin that blocks I/O before the peer is verified, and after an intention has denied it."""

    mesh_context: MeshSSLContext
    _is_checked = False
    _allowed: tuple[Rules, ServiceName, ServiceName] | None = (
        None  # intentions, peer, local service
    )

    def do_handshake(self, *args: Any, **options: Any) -> None:
        super().do_handshake(*args, **options)  # type: ignore[misc]
        certificate = self.getpeercert()  # type: ignore[attr-defined]
        endpoint = self.mesh_context.endpoint
        peer = peer_service(certificate)
        if peer is None:
            raise verification_error("the other side is not a service")
        try:
            local, rules = endpoint.require_identity().name, endpoint.authorizer.rules
            if (target := self.mesh_context.target) is None:
                endpoint.authorizer.authorize(peer, local)
                self._allowed = rules, peer, local
            else:
                verify_server(certificate, target)
        except (RefusedError, StateError) as error:
            raise verification_error(str(error)) from None
        setattr(self, PEER, relative_name(local, peer))
        self._is_checked = True

    def _check(self) -> None:
        if not self._is_checked:  # else OpenSSL would handshake implicitly, without our checks
            self.do_handshake()
        rules = self.mesh_context.endpoint.authorizer.rules
        if self._allowed is not None and self._allowed[0] is not rules:
            _, peer, local = self._allowed
            if refusal := rules.denial_reason(peer, local):
                raise ConnectionAbortedError(refusal)
            self._allowed = rules, peer, local

    def read(self, *args: Any, **options: Any) -> Any:
        self._check()
        data = super().read(*args, **options)  # type: ignore[misc]
        self._check()  # a blocking read may have waited for hours
        return data

    def write(self, data: Any) -> Any:
        self._check()
        return super().write(data)  # type: ignore[misc]


class _VerifyingSSLObject(_VerifyingMixin, ssl.SSLObject):
    pass


class _VerifyingSSLSocket(_VerifyingMixin, ssl.SSLSocket):
    do_handshake_on_connect: bool
    suppress_ragged_eofs: bool

    def send(self, data: Any, flags: int = 0) -> int:
        self._check()
        return super().send(data, flags)

    def accept(self) -> tuple[ssl.SSLSocket, Any]:
        """Uses the current certificate for each connection, not that of the listening socket."""
        sock, address = socket.socket.accept(self)
        options = self.do_handshake_on_connect, self.suppress_ragged_eofs
        with sock:  # closes `sock` on an error; wrapping detaches it otherwise
            return self.mesh_context.wrap_socket(sock, True, *options), address


class _VerifyingSSLContext(ssl.SSLContext):
    sslobject_class = _VerifyingSSLObject
    sslsocket_class = _VerifyingSSLSocket
