"""The Serf messages that are encoded in Python: name conflicts and key queries (Serf §4)."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from gossip._core import pack
from gossip._serf import msgpack_reader

CONFLICT_RESPONSE = 6
KEY_REQUEST = 7
KEY_RESPONSE = 8

_U8 = msgpack_reader.number(0xFF)
_U16 = msgpack_reader.number(0xFFFF)
_VERSIONS = [layer + end for layer in ("Protocol", "Delegate") for end in ("Min", "Max", "Cur")]

_CONFLICT_FIELDS: Mapping[str, msgpack_reader.Read] = {
    "Name": msgpack_reader.text,
    "Addr": msgpack_reader.octets,
    "Port": _U16,
    "Tags": msgpack_reader.texts,
    "Status": msgpack_reader.number(0x7FFF_FFFF),
    **dict.fromkeys(_VERSIONS, _U8),
}
_KEY_RESPONSE_FIELDS: Mapping[str, msgpack_reader.Read] = {
    "Result": msgpack_reader.boolean,
    "Message": msgpack_reader.text,
    "Keys": msgpack_reader.sequence(msgpack_reader.text),
    "PrimaryKey": msgpack_reader.text,
}


class ConflictResponse(NamedTuple):
    """A response to a name conflict query: the member that has the name, as the responder sees it.

    Attributes:
        status: 0 none, 1 alive, 2 leaving, 3 left, 4 failed.
        versions: the lowest, highest and current version of memberlist's protocol, then of Serf's.
    """

    name: str
    addr: bytes
    port: int
    tags: Mapping[str, str]
    status: int
    versions: Sequence[int]


class KeyResponse(NamedTuple):
    """The outcome of a key query on one node; keys are base64 text."""

    result: bool
    message: str = ""
    keys: tuple[str, ...] | None = None
    primary_key: str = ""


def encode_conflict_response(found: ConflictResponse | None) -> bytes:
    """Encodes a response to a conflict query; None, for an unknown member, becomes a nil body."""
    if found is None:
        return bytes([CONFLICT_RESPONSE]) + pack(None)
    body = {
        "Addr": found.addr,
        "Name": found.name,
        "Port": found.port,
        "Status": found.status,
        "Tags": dict(sorted(found.tags.items())),
        **dict(zip(_VERSIONS, found.versions, strict=True)),
    }
    return bytes([CONFLICT_RESPONSE]) + pack(dict(sorted(body.items())))


def decode_conflict_response(payload: bytes) -> ConflictResponse:
    """A nil body decodes to zero values. Raises WireError."""
    found = msgpack_reader.read_struct(_body(payload, CONFLICT_RESPONSE), _CONFLICT_FIELDS)
    return ConflictResponse(
        found["Name"],
        found["Addr"],
        found["Port"],
        found["Tags"],
        found["Status"],
        tuple(found[name] for name in _VERSIONS),
    )


def encode_key_request(key: bytes | None) -> bytes:
    return bytes([KEY_REQUEST]) + pack({"Key": key})


def decode_key_request(payload: bytes) -> bytes:
    """The key of a request. The first byte is ignored (Serf §12). Raises WireError."""
    if not payload:
        raise msgpack_reader.WireError("a key request is empty")
    key: bytes = msgpack_reader.read_struct(payload[1:], {"Key": msgpack_reader.octets})["Key"]
    return key


def encode_key_response(response: KeyResponse) -> bytes:
    body = {
        "Keys": response.keys,
        "Message": response.message,
        "PrimaryKey": response.primary_key,
        "Result": response.result,
    }
    return bytes([KEY_RESPONSE]) + pack(body)


def decode_key_response(payload: bytes) -> KeyResponse:
    """Raises WireError if the payload is not a key response."""
    found = msgpack_reader.read_struct(_body(payload, KEY_RESPONSE), _KEY_RESPONSE_FIELDS)
    keys = tuple(found["Keys"])
    return KeyResponse(found["Result"], found["Message"], keys, found["PrimaryKey"])


def _body(payload: bytes, kind: int) -> bytes:
    if payload[:1] != bytes([kind]):
        raise msgpack_reader.WireError(f"a message of type {kind} was expected")
    return payload[1:]
