"""The certificate authority that a key gives. No I/O, no clock.

Whoever has the key derives the same root certificate, byte for byte. So every agent can sign, and
there is no server to ask.
"""

from __future__ import annotations

import secrets
from dataclasses import dataclass, field
from datetime import UTC, datetime, timedelta
from hashlib import sha256

from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.asymmetric.utils import encode_dss_signature
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat
from cryptography.x509.oid import ExtendedKeyUsageOID

from gossip._tls.names import Name, domain_of

LIFETIME = timedelta(hours=24)
"""How long the certificate of a service is valid. It also begins this much earlier, for clocks that
are behind."""

_BEGIN = datetime(1970, 1, 1, tzinfo=UTC)
_END = datetime(2242, 1, 1, tzinfo=UTC)
_ORDER = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551  # of the curve P-256
_ECDSA_WITH_SHA256 = bytes.fromhex("300a06082a8648ce3d040302")


@dataclass(frozen=True, slots=True)
class Leaf:
    """The certificate of a service with its private key, both in PEM."""

    name: Name
    serial: int
    begin: datetime
    end: datetime
    certificate: str
    private: str = field(repr=False)


class Authority:
    """Signs for the services of one datacentre.

    root: the certificate by which others know its signatures.
    """

    def __init__(self, key: bytes, datacenter: str) -> None:
        self._datacenter = datacenter.lower()
        secret = _number(key, f"gossip-services authority {self._datacenter}".encode())
        self._private = ec.derive_private_key(secret, ec.SECP256R1())
        public = self._private.public_key()
        self._id = x509.SubjectKeyIdentifier.from_public_key(public)
        name, domain = _subject(f"gossip {self._id.digest.hex()}"), domain_of(datacenter)
        uri = x509.UniformResourceIdentifier(f"spiffe://{domain}")
        form = (
            x509.CertificateBuilder(name, name, public, 1, _BEGIN, _END)
            .add_extension(x509.BasicConstraints(True, 0), critical=True)
            .add_extension(_usage(signs=True), critical=True)
            .add_extension(self._id, critical=False)
            .add_extension(x509.SubjectAlternativeName([uri]), critical=False)
            .add_extension(_limits(datacenter), critical=True)
        )
        content = form.sign(self._private, hashes.SHA256()).tbs_certificate_bytes
        self.root = _signed_alike(content, secret)

    def issue(self, service: str, now: datetime, signer: str = "") -> Leaf:
        """A new private key and its certificate. signer: the node that signs, for people."""
        name = Name(service.lower(), self._datacenter)
        private = ec.generate_private_key(ec.SECP256R1())
        public, serial = private.public_key(), secrets.randbits(127) + 1
        now = now.replace(microsecond=0)
        begin, end = now - LIFETIME, now + LIFETIME
        names = [
            x509.UniformResourceIdentifier(name.uri),
            x509.DNSName(f"{name.service}.service.{domain_of(name.datacenter)}"),
            x509.DNSName(name.host),
        ]
        uses = [ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH]
        issuer = x509.AuthorityKeyIdentifier.from_issuer_subject_key_identifier(self._id)
        subject = _subject(f"signed by {signer!a}"[:64])
        made = (
            x509.CertificateBuilder(self.root.subject, subject, public, serial, begin, end)
            .add_extension(x509.BasicConstraints(False, None), critical=True)
            .add_extension(_usage(signs=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(uses), critical=False)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(public), critical=False)
            .add_extension(issuer, critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=False)
            .sign(self._private, hashes.SHA256())
        )
        text = private.private_bytes(Encoding.PEM, PrivateFormat.TraditionalOpenSSL, NoEncryption())
        return Leaf(name, serial, begin, end, pem_of(made), text.decode())


def pem_of(certificate: x509.Certificate) -> str:
    return certificate.public_bytes(Encoding.PEM).decode()


def limited_root(pem: str, datacenter: str) -> x509.Certificate | None:
    """The first certificate of a text, if it can sign for this datacentre and for no other."""
    try:
        root = x509.load_pem_x509_certificate(pem.encode())
        limits = root.extensions.get_extension_for_class(x509.NameConstraints)
        return root if limits.critical and limits.value == _limits(datacenter) else None
    except Exception:  # cryptography has a class for each way in which a certificate can be odd
        return None


def _limits(datacenter: str) -> x509.NameConstraints:
    domain = domain_of(datacenter)
    kinds = x509.UniformResourceIdentifier(domain), x509.DNSName(domain)
    return x509.NameConstraints(kinds, None)


def _number(key: bytes, purpose: bytes) -> int:
    """A secret number for the curve. The 16 spare bytes make all numbers equally likely."""
    derived = HKDF(hashes.SHA256(), 48, None, purpose).derive(key)
    return int.from_bytes(derived, "big") % (_ORDER - 1) + 1


def _signed_alike(content: bytes, secret: int) -> x509.Certificate:
    """Signs by ECDSA, with a nonce that follows from the key and the content.

    OpenSSL draws the nonce at random, and can derive it only from version 3.2 on. Then each agent
    would have another root.
    """
    digest = sha256(content).digest()
    nonce = _number(secret.to_bytes(32, "big"), b"gossip-services nonce " + digest)
    r = ec.derive_private_key(nonce, ec.SECP256R1()).public_key().public_numbers().x % _ORDER
    s = pow(nonce, -1, _ORDER) * (int.from_bytes(digest, "big") + r * secret) % _ORDER
    signature = b"\0" + encode_dss_signature(r, s)
    parts = content + _ECDSA_WITH_SHA256 + bytes([0x03, len(signature)]) + signature
    return x509.load_der_x509_certificate(b"\x30\x82" + len(parts).to_bytes(2, "big") + parts)


def _subject(text: str) -> x509.Name:
    return x509.Name([x509.NameAttribute(x509.NameOID.COMMON_NAME, text)])


def _usage(*, signs: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        key_cert_sign=signs,
        crl_sign=signs,
        encipher_only=False,
        decipher_only=False,
    )
