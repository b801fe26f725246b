"""Reads the first message of a TLS client, the ClientHello, which is not encrypted. Pure."""

from __future__ import annotations

from typing import Final

HELLO_BYTES_MAX: Final = 1 << 14

_HANDSHAKE: Final = b"\x16\x03"
_CLIENT_HELLO, _SERVER_HELLO = 1, 2
_SERVER_NAME, _GROUPS = 0, 10

ANSWER_BYTES: Final = 6
"""How many bytes `begins_as_tls` needs."""


def begins_as_tls(answer: bytes) -> bool:
    """Whether a server's answer begins with a ServerHello."""
    return answer.startswith(_HANDSHAKE) and answer[5:6] == bytes([_SERVER_HELLO])


def hello_in(data: bytes) -> bytes | None:
    """The body of the ClientHello that is all of `data`; None if it is not complete yet.

    Raises ValueError if the data is something else, or more.
    """
    if len(data) > HELLO_BYTES_MAX:
        raise ValueError(f"its first message has more than {HELLO_BYTES_MAX} bytes")
    message, at = bytearray(), 0
    while at < len(data):  # a message may come in several records
        if not _HANDSHAKE.startswith(data[at : at + 2]):
            raise ValueError("it does not speak TLS")
        end = at + 5 + int.from_bytes(data[at + 3 : at + 5])
        if end > len(data):
            return None
        message += data[at + 5 : end]
        at = end
    size = 4 + int.from_bytes(message[1:4])
    if len(message) < size:
        return None
    if message[0] != _CLIENT_HELLO or len(message) > size:
        raise ValueError("its first message is not just a ClientHello")
    return bytes(message[4:])


def server_in(hello: bytes) -> str:
    """The host that the client asks for; empty if it names none. Raises ValueError."""
    names = _extension(hello, _SERVER_NAME)
    return _field(names, 3, 2)[0].decode("ascii") if names else ""


def groups_in(hello: bytes) -> list[int]:
    """The groups that the client offers for the key exchange. Raises ValueError."""
    groups = _extension(hello, _GROUPS)
    return [int.from_bytes(groups[at : at + 2]) for at in range(2, len(groups), 2)]


def _extension(hello: bytes, wanted: int) -> bytes:
    at = 2 + 32  # version, random
    for width in (1, 2, 1):  # session, ciphers, compressions
        at = _field(hello, at, width)[1]
    extensions, at = _field(hello, at, 2)[0], 0
    while at < len(extensions):
        kind = int.from_bytes(extensions[at : at + 2])
        value, at = _field(extensions, at + 2, 2)
        if kind == wanted:
            return value
    return b""


def _field(data: bytes, at: int, width: int) -> tuple[bytes, int]:
    """The field at `at`, whose length takes `width` bytes; and where it ends."""
    end = at + width + int.from_bytes(data[at : at + width])
    if end > len(data):
        raise ValueError("its ClientHello is cut short")
    return data[at + width : end], end
