"""`ssl.SSLContext`s for libraries that make their own connections, such as aiohttp and uvicorn.

Each connection takes the certificate and the roots of its moment, so nobody has to load anything
again. Names and rules are checked in the handshake: a program never gets a connection that it would
have to check itself.
"""

from __future__ import annotations

import socket
import ssl
from collections.abc import Iterable
from typing import Any, Self

from gossip._tls.identity import peer_in
from gossip._tls.names import Name
from gossip.errors import StateError
from gossip.mesh.admission import Rules, seen_from
from gossip.mesh.errors import RefusedError
from gossip.mesh.party import PEER, Party, check_answerer, not_verified


class Context(ssl.SSLContext):
    """Makes connections of one service. Of its own settings only the ALPN protocols count."""

    party: Party
    target: Name | None
    _alpn: tuple[str, ...]

    def __new__(cls, party: Party, target: Name | None) -> Self:
        """target: the service that must answer; None for the side that is called."""
        protocol = ssl.PROTOCOL_TLS_CLIENT if target else ssl.PROTOCOL_TLS_SERVER
        made = super().__new__(cls, protocol)
        made.verify_mode = ssl.CERT_REQUIRED  # a library that goes around the methods trusts nobody
        made.party, made.target, made._alpn = party, target, ()
        return made

    def set_alpn_protocols(self, alpn_protocols: Iterable[str]) -> None:
        self._alpn = tuple(alpn_protocols)

    def _present(self) -> tuple[ssl.SSLContext, dict[str, Any]]:
        try:
            identity = self.party.known()
        except StateError as error:
            raise ssl.SSLError(ssl.SSL_ERROR_SSL, str(error)) from None
        is_server = self.target is None
        side = {"server_side": is_server, "server_hostname": self.target and self.target.host}
        return identity.context(server=is_server, alpn=self._alpn, kind=_Checking), side

    def wrap_bio(
        self, incoming: ssl.MemoryBIO, outgoing: ssl.MemoryBIO, *_: Any, **__: Any
    ) -> ssl.SSLObject:
        context, side = self._present()
        made: Any = context.wrap_bio(incoming, outgoing, **side)
        made.maker = self
        return made  # type: ignore[no-any-return]

    def wrap_socket(
        self,
        sock: socket.socket,
        server_side: bool = False,
        do_handshake_on_connect: bool = True,
        suppress_ragged_eofs: bool = True,
        *_: Any,
        **__: Any,
    ) -> ssl.SSLSocket:
        context, side = self._present()
        made: Any = context.wrap_socket(
            sock, do_handshake_on_connect=False, suppress_ragged_eofs=suppress_ragged_eofs, **side
        )
        made.maker, made.do_handshake_on_connect = self, do_handshake_on_connect
        if do_handshake_on_connect and _is_connected(made):
            try:
                made.do_handshake()
            except BaseException:
                made.close()
                raise
        return made  # type: ignore[no-any-return]


def _is_connected(sock: socket.socket) -> bool:
    try:
        sock.getpeername()
    except OSError:
        return False
    return True


class _Checked:
    """No byte passes before the peer's name is checked, nor after a rule has forbidden the call."""

    maker: Context
    _is_checked = False
    _allowed: tuple[Rules, Name, Name] | None = None  # by which rules, who, and whom

    def do_handshake(self, *args: Any, **options: Any) -> None:
        super().do_handshake(*args, **options)  # type: ignore[misc]
        certificate = self.getpeercert()  # type: ignore[attr-defined]
        party, target, peer = self.maker.party, self.maker.target, peer_in(certificate)
        if peer is None:
            raise not_verified("the other side is not a service")
        try:
            own, rules = party.known().name, party.admission.rules
            if target is None:
                party.admission.admit(peer, own)
                self._allowed = rules, peer, own
            else:
                check_answerer(certificate, target)
        except (RefusedError, StateError) as error:
            raise not_verified(str(error)) from None
        setattr(self, PEER, seen_from(own, peer))
        self._is_checked = True

    def _check(self) -> None:
        if not self._is_checked:  # OpenSSL would do the handshake by itself, without the checks
            self.do_handshake()
        rules = self.maker.party.admission.rules
        if self._allowed is not None and self._allowed[0] is not rules:
            _, peer, own = self._allowed
            if refusal := rules.refusal(peer, own):
                raise ConnectionAbortedError(refusal)
            self._allowed = rules, peer, own

    def read(self, *args: Any, **options: Any) -> Any:
        self._check()
        found = super().read(*args, **options)  # type: ignore[misc]
        self._check()  # a socket may have waited for hours
        return found

    def write(self, data: Any) -> Any:
        self._check()
        return super().write(data)  # type: ignore[misc]


class _Wire(_Checked, ssl.SSLObject):
    pass


class _Socket(_Checked, ssl.SSLSocket):
    do_handshake_on_connect: bool
    suppress_ragged_eofs: bool

    def send(self, data: Any, flags: int = 0) -> int:
        self._check()
        return super().send(data, flags)

    def accept(self) -> tuple[ssl.SSLSocket, Any]:
        """Gives each caller the certificate of its moment, not that of the listening socket."""
        sock, address = socket.socket.accept(self)
        options = self.do_handshake_on_connect, self.suppress_ragged_eofs
        with sock:  # which is empty once it is wrapped
            return self.maker.wrap_socket(sock, True, *options), address


class _Checking(ssl.SSLContext):
    sslobject_class = _Wire
    sslsocket_class = _Socket
