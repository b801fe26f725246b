"""Gives a private key to OpenSSL."""

from __future__ import annotations

import secrets
import ssl
import tempfile

from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
)


def show(context: ssl.SSLContext, private: PrivateKeyTypes, certificates: bytes) -> None:
    """Makes a context show these certificates, which are in PEM.

    Python takes a private key only from a file. So the file is encrypted, with a password that
    never leaves this process.
    """
    password = secrets.token_bytes(32).hex().encode()
    form = Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(password)
    with tempfile.NamedTemporaryFile() as file:
        file.write(private.private_bytes(*form) + certificates)
        file.flush()
        context.load_cert_chain(file.name, password=password)
