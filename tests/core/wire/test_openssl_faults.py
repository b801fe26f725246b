"""OpenSSLs that fail where some real ones do: a library in front of the real one plays them."""

from __future__ import annotations

import ctypes
import subprocess
from pathlib import Path

import pytest

from gossip import _aead
from gossip._core import Envelope, decode_packet, encode_stream
from gossip._native.evp import EvpCipher, Library, SystemNonces
from tests.support.wire import decode_stream

KEY = bytes(range(32))
FAILS = """
void ERR_new(void);
void ERR_set_error(int lib, int reason, const char *text, ...);
int %s() { ERR_new(); ERR_set_error(6, 1, 0); return 0; }
"""


def failing_at(function: str, folder: Path) -> str:
    """A library that is the system's OpenSSL but for one function, which fails with an error."""
    source, library = folder / f"{function}.c", folder / f"{function}.so"
    source.write_text(FAILS % function)
    command = ["cc", "-w", "-shared", "-fPIC", "-o", library, source]
    command += ["-Wl,--no-as-needed", f"-l:{_aead.SYSTEM_LIBRARY}"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    if f"cannot find -l:{_aead.SYSTEM_LIBRARY}" in done.stderr:
        pytest.skip(f"this system has no {_aead.SYSTEM_LIBRARY}")
    assert done.returncode == 0, done.stderr
    return str(library)


def test_long_texts_pass_where_openssl_cannot_copy_a_keyed_context(tmp_path: Path) -> None:
    path = failing_at("EVP_CIPHER_CTX_copy", tmp_path)  # 3.0.0 to 3.0.12, 3.1.0 to 3.1.4
    backend = _aead.load("evp:test", path, loaded=False, trusted=lambda _: True)
    message = b"\x08" + b"\x81\xaaUserMsgLen\xce" + (40_001).to_bytes(4, "big") + bytes(40_001)
    sealed = encode_stream(Envelope(keys=[backend.cipher(KEY)], refill=backend.nonces), message)
    for other in (backend, _aead.cryptography_backend()):
        assert "error" not in decode_stream(sealed, keys=[other.cipher(KEY)])


@pytest.mark.parametrize("function", ["EVP_EncryptUpdate", "EVP_DecryptFinal_ex"])
def test_a_library_that_cannot_do_all_of_it_is_refused(function: str, tmp_path: Path) -> None:
    with pytest.raises(_aead.UnusableError, match="gives a wrong answer"):
        _aead.load("evp:test", failing_at(function, tmp_path), loaded=False, trusted=lambda _: True)


def test_a_failed_call_leaves_no_error_for_the_application(tmp_path: Path) -> None:
    """The thread's next TLS connection would take it for its own, and end."""
    path = failing_at("EVP_DecryptFinal_ex", tmp_path)
    errors = ctypes.CDLL(path)
    cipher = EvpCipher(Library(path), KEY)
    sealed = Envelope(keys=[cipher], refill=SystemNonces()).encode(b"\x08hello")
    errors.EVP_DecryptFinal_ex()
    assert errors.ERR_peek_error() != 0, "the failure is a real one"
    errors.ERR_clear_error()
    assert "error" in decode_packet(sealed, keys=[cipher])
    assert errors.ERR_peek_error() == 0


def test_long_texts_are_tried_before_a_library_is_taken() -> None:
    for size in (16, 24, 32):
        tried = [len(plain) for key, plain, _ in _aead._KNOWN_ANSWERS if len(key) == size]
        assert max(tried) > 16_384
