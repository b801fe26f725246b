"""Gives a private key to OpenSSL."""

from __future__ import annotations

import os
import secrets
import ssl
import tempfile
from contextlib import suppress

from cryptography.hazmat.primitives.asymmetric.types import PrivateKeyTypes
from cryptography.hazmat.primitives.serialization import (
    BestAvailableEncryption,
    Encoding,
    PrivateFormat,
)


def show(context: ssl.SSLContext, private: PrivateKeyTypes, certificates: bytes) -> None:
    """Makes a context show these certificates, which are in PEM. Raises OSError.

    Python takes a private key only from a path. A file in memory has one under /proc, and needs no
    writable folder. Where that fails the file is a temporary one. So the key is encrypted, with a
    password that never leaves this process.
    """
    password = secrets.token_bytes(32).hex().encode()
    form = Encoding.PEM, PrivateFormat.PKCS8, BestAvailableEncryption(password)
    pem = private.private_bytes(*form) + certificates
    with suppress(AttributeError, OSError), open(os.memfd_create("gossip key"), "wb") as memory:
        memory.write(pem)
        memory.flush()
        context.load_cert_chain(f"/proc/self/fd/{memory.fileno()}", password=password)
        return
    with tempfile.NamedTemporaryFile() as file:
        file.write(pem)
        file.flush()
        context.load_cert_chain(file.name, password=password)
