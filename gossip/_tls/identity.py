"""The certificate and the roots that one service has now, as contexts for mutual TLS."""

from __future__ import annotations

import ssl
from contextlib import suppress
from functools import cache
from typing import Any, Final

from cryptography.hazmat.primitives.serialization import load_pem_private_key

from gossip._tls.hello import groups_in, hello_in
from gossip._tls.loading import show
from gossip._tls.names import Name, name_in

_X25519: Final = 29


class Identity:
    """One certificate with its private key, and the roots that peers must be signed by.

    It never changes: when one of them does, make another. All three are PEM.
    """

    def __init__(self, name: Name, certificate: str, private: str, roots: str) -> None:
        self.name = name
        self._certificate, self._roots = certificate, roots
        self._private = load_pem_private_key(private.encode(), None)
        self._made: dict[object, ssl.SSLContext] = {}

    def context(
        self,
        *,
        server: bool,
        alpn: tuple[str, ...] = (),
        kind: type[ssl.SSLContext] = ssl.SSLContext,
    ) -> ssl.SSLContext:
        """A context that demands a signed certificate. It checks no name: ask `peer_in` for it."""
        key = server, alpn, kind
        if key not in self._made:
            made = kind(ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT)
            made.check_hostname = False
            made.verify_mode = ssl.CERT_REQUIRED
            made.minimum_version = ssl.TLSVersion.TLSv1_3  # older ones show certificates to all
            if server:
                made.num_tickets = 0  # a resumed session would outlive its certificate
            elif _x25519_is_better():
                with suppress(ssl.SSLError):  # Debian 12's Python 3.11.2 knows no such curve
                    made.set_ecdh_curve("X25519")
            if alpn:
                made.set_alpn_protocols(alpn)
            made.load_verify_locations(cadata=self._roots)
            show(made, self._private, self._certificate.encode())
            self._made[key] = made
        return self._made[key]


def peer_in(certificate: Any) -> Name | None:
    """The service in a certificate, as `getpeercert` returns it; None unless it names just one."""
    names = [name for kind, name in (certificate or {}).get("subjectAltName", ()) if kind == "URI"]
    return name_in(names[0]) if len(names) == 1 else None


@cache
def _x25519_is_better() -> bool:
    """Whether the settings of OpenSSL allow X25519, but put a slower curve first.

    P-384 makes a handshake three times as dear. Python cannot read these settings, so this looks at
    what a client offers. A first choice that resists quantum computers stays.
    """
    sent = ssl.MemoryBIO()
    client = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).wrap_bio(ssl.MemoryBIO(), sent, False, "a")
    with suppress(ssl.SSLError):
        client.do_handshake()
    groups = groups_in(hello) if (hello := hello_in(sent.read())) else []
    return _X25519 in groups and groups[0] in (24, 25)  # P-384, P-521
