"""TLS between members of a pool, authenticated by the gossip keys, as between Raft engines.

An Ed25519 key pair and a certificate are derived from each key. Each side presents the certificate
of its primary key and accepts those of all keys in its keyring, so key rotation interrupts nothing.
"""

from __future__ import annotations

import ssl
from collections.abc import Sequence
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any, NamedTuple, Self

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from gossip._tls.load_key import load_cert_and_key
from gossip.keyring import Keyring

# Valid for centuries, so that a member with a wrong clock can still connect.
_BEGIN = datetime(1970, 1, 1, tzinfo=UTC)
_END = datetime(2242, 1, 1, tzinfo=UTC)


class KeyIdentity(NamedTuple):
    """The private key and certificate derived from one gossip key."""

    private: Ed25519PrivateKey
    certificate: x509.Certificate

    @property
    def der(self) -> bytes:
        """The certificate in DER, as sent in the handshake."""
        return self.certificate.public_bytes(Encoding.DER)


@lru_cache(64)
def derive_identity(key: bytes, purpose: str) -> KeyIdentity:
    """Derives the identity of a key, deterministically. Each `purpose` gets a different one."""
    seed = HKDF(hashes.SHA256(), 32, None, f"gossip-{purpose} identity".encode()).derive(key)
    private = Ed25519PrivateKey.from_private_bytes(seed)
    public = private.public_key()
    raw = public.public_bytes(Encoding.Raw, PublicFormat.Raw)
    # OpenSSL looks up certificates by subject, so each needs a unique one.
    name = x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, raw.hex())])
    builder = x509.CertificateBuilder(name, name, public, 1, _BEGIN, _END)
    return KeyIdentity(private, builder.sign(private, None))


class PoolSSLContext(ssl.SSLContext):
    """Accepts peers that hold a key which is in the keyring at the time of the handshake.

    asyncio and aiohttp accept it like any other `SSLContext`.
    """

    _ring: Keyring
    _purpose: str
    _server: bool

    def __new__(cls, ring: Keyring, purpose: str, *, server: bool) -> Self:
        """server: whether the context is for the server side."""
        context = super().__new__(cls, _protocol(server))
        context._ring, context._purpose, context._server = ring, purpose, server
        return context

    def wrap_bio(self, *args: Any, **options: Any) -> ssl.SSLObject:
        """Delegates to a context built from the current keys."""
        context = _context(self._ring.keys, self._purpose, self._server)
        return context.wrap_bio(*args, **options)

    def accepts(self, certificate: bytes | None) -> bool:
        """Whether the peer certificate of an open connection is still trusted."""
        return any(
            certificate == derive_identity(key, self._purpose).der for key in self._ring.keys
        )


def pool_server_context(ring: Keyring, purpose: str) -> PoolSSLContext | None:
    """Returns a server context for a node's keyring, or None if the pool has no key."""
    return PoolSSLContext(ring, purpose, server=True) if ring.keys else None


def prepare_contexts(keys: tuple[bytes, ...], purpose: str) -> None:
    """Does ahead of time what the first connection in each direction would: it derives the
    certificates, builds the contexts, and so imports what they need. Raises OSError."""
    _context(keys, purpose, True)
    client = _context(keys, purpose, False)
    client.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname=purpose)  # imports `idna`


def _protocol(server: bool) -> int:
    return ssl.PROTOCOL_TLS_SERVER if server else ssl.PROTOCOL_TLS_CLIENT


@lru_cache(16)
def _context(keys: Sequence[bytes], purpose: str, server: bool) -> ssl.SSLContext:
    context = ssl.SSLContext(_protocol(server))
    context.check_hostname = False  # the certificate identifies a key, not a host
    context.verify_mode = ssl.CERT_REQUIRED
    context.minimum_version = ssl.TLSVersion.TLSv1_3
    if server:
        # With a session ticket, a peer could reconnect after its key was removed.
        context.num_tickets = 0
    identities = [derive_identity(key, purpose) for key in keys]
    context.load_verify_locations(cadata=b"".join(each.der for each in identities))
    load_cert_and_key(
        context, identities[0].private, identities[0].certificate.public_bytes(Encoding.PEM)
    )
    return context
