"""Loads certificates issued by an external CA from files. Only that CA's roots are trusted."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import UTC, datetime
from itertools import pairwise
from pathlib import Path, PurePath

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives.serialization import (
    Encoding,
    NoEncryption,
    PrivateFormat,
    load_pem_private_key,
)

import gossip
from gossip._tls.ca import Leaf, to_pem
from gossip._tls.spiffe import ServiceName, parse_spiffe_uri
from gossip._util.redaction import redact

_LOAD_ERRORS = OSError, ValueError, TypeError, UnsupportedAlgorithm, x509.ExtensionNotFound


class ExternalCA:
    """An `Issuer` that serves certificates from files, in place of `RotatingCA`. Another program
    renews the files; call `read` to load them again."""

    def __init__(self, roots: str | PurePath, leaves: Mapping[str, str], datacenter: str) -> None:
        """leaves: the file of each service, by its name in lower case. Raises ConfigError."""
        self._files, self._datacenter = (roots, leaves), datacenter.lower()
        self._roots: list[x509.Certificate] = []
        self._leaves: dict[str, Leaf] = {}
        self.edition = self.version = 0
        self.read()

    def read(self) -> None:
        """Reads all files. Raises ConfigError, in which case nothing changes."""
        file, files = self._files
        setting, leaves = "service_roots_file", {}
        try:
            roots = x509.load_pem_x509_certificates(Path(file).expanduser().read_bytes())
            setting = "service_cert_file"
            for service, file in files.items():
                text = Path(file).expanduser().read_bytes()
                leaves[service] = _parse_leaf(text, ServiceName(service, self._datacenter), roots)
        except _LOAD_ERRORS as error:
            reason = error.strerror if isinstance(error, OSError) else error
            problem = f"{redact(file)} cannot be used: {reason}"
            raise gossip.ConfigError({setting: problem}) from None
        self.version += roots != self._roots
        self.edition += leaves != self._leaves
        self._roots, self._leaves = roots, leaves

    def refresh(self) -> None:
        """Does nothing: only `read` changes the certificates."""

    def roots(self) -> list[x509.Certificate]:
        return self._roots

    def certificates(self) -> Iterator[tuple[str, x509.Certificate]]:
        """Yields the certificates on which the local services depend, each with a description."""
        for service, leaf in self._leaves.items():
            own, *issuers = chain = x509.load_pem_x509_certificates(leaf.certificate.encode())
            yield f"the certificate of the service {service}", own
            roots = [each for each in self._roots if _is_issued(chain[-1], each)]
            root = max(roots, key=lambda each: each.not_valid_after_utc)
            for each in dict.fromkeys([*issuers, root]):
                yield f"the certificate of the issuer {each.subject.rfc4514_string()}", each

    def leaf(self, service: str) -> Leaf:
        """Returns a service's certificate. Raises StateError if it is missing or expired."""
        leaf = self._leaves.get(service.lower())
        if leaf is None:
            text = f"this agent has no certificate of {service}: give --service-cert-file"
            raise gossip.StateError(text)
        if leaf.end < datetime.now(UTC):
            text = f"the certificate of {service} has expired: renew its file, then gossip reload"
            raise gossip.StateError(text)
        return leaf


def _parse_leaf(text: bytes, name: ServiceName, roots: list[x509.Certificate]) -> Leaf:
    """Parses and verifies a PEM certificate chain with its key. Raises one of `_LOAD_ERRORS`."""
    chain, private = x509.load_pem_x509_certificates(text), load_pem_private_key(text, None)
    first = chain[0]
    names = first.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    if [*map(parse_spiffe_uri, names.get_values_for_type(x509.UniformResourceIdentifier))] != [
        name
    ]:
        raise ValueError(f"its only URI must be {name.uri}")
    if private.public_key() != first.public_key():
        raise ValueError("its private key belongs to another certificate")
    is_rooted = any(_is_issued(chain[-1], root) for root in roots)
    if not is_rooted or not all(_is_issued(*pair) for pair in pairwise(chain)):
        raise ValueError("no root of service_roots_file has signed it")
    key = private.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()).decode()
    times = first.not_valid_before_utc, first.not_valid_after_utc
    return Leaf(name, first.serial_number, *times, "".join(map(to_pem, chain)), key)


def _is_issued(certificate: x509.Certificate, issuer: x509.Certificate) -> bool:
    with suppress(ValueError, TypeError, InvalidSignature):
        certificate.verify_directly_issued_by(issuer)
        return True
    return False
