"""The packets of the benchmarks. All nodes under load are called `node`.

A ping names its sender; the same compound carries claims about members that are called
`member-000001` and so on, with 64 bytes of metadata, all at 127.0.0.1.
"""

from __future__ import annotations

import os
import struct
from collections.abc import Iterable, Sequence
from functools import cache

import msgpack

from gossip._core import Envelope, encode_message, encode_serf

CLAIMS = 5  # piggybacked on a ping
NODE = "node"
LABEL = b"bench"
KEY = bytes(range(16))
META = bytes(range(64))
ADDRESS = {"$hex": "7f000001"}
VSN = {"$hex": "010502000000"}
SERF_VSN = {"$hex": "010502020504"}
PORT = 10001  # of member 1, and of the blaster
USER_MESSAGE = b"\x08"
RECORD_VALUE = bytes(400)
YEAR_2026 = 1_767_225_600 * 10**9


def member(number: int) -> str:
    return f"member-{number:06d}"


def port(number: int) -> int:
    return PORT + (number - 1) % 50000


def ping(sequence: int) -> bytes:
    """A ping from the blaster, which is member 1 and has that member's address."""
    body = {
        "SeqNo": sequence,
        "Node": NODE,
        "SourceAddr": ADDRESS,
        "SourcePort": PORT,
        "SourceNode": member(1),
    }
    return encode_message("ping", body)


def alive(number: int, incarnation: int) -> bytes:
    """Only the incarnation is encoded anew, or making a load would take longer than measuring."""
    field = b"Incarnation"
    return _first_alive(number).replace(field + b"\1", field + msgpack.packb(incarnation))


@cache
def _first_alive(number: int) -> bytes:
    body = {
        "Incarnation": 1,
        "Node": member(number),
        "Addr": ADDRESS,
        "Port": port(number),
        "Meta": {"$hex": META.hex()},
        "Vsn": VSN,
    }
    return encode_message("alive", body)


MESSAGES = {"ping": ping(100_001), "alive": alive(1, 7)}


def compound(messages: Sequence[bytes]) -> bytes:
    lengths = struct.pack(f">{len(messages)}H", *map(len, messages))
    return bytes([7, len(messages)]) + lengths + b"".join(messages)


def pings(count: int) -> list[bytes]:
    return [ping(100_000 + i) for i in range(count)]


def pings_with_alives(count: int, members: int, *, new: bool, first: int = 0) -> list[bytes]:
    """Pings that each carry five alives, about the members in turn.

    With `new`, each alive has an incarnation that no earlier packet had; the earlier packets are
    those numbered below `first`. Otherwise each has incarnation 1, which everybody knows.
    """
    packets = []
    for i in range(first, first + count):
        claims = [
            alive(n % members + 1, 2 + n // members if new else 1)
            for n in range(CLAIMS * i, CLAIMS * (i + 1))
        ]
        packets.append(compound([ping(100_000 + i), *claims]))
    return packets


def record(number: int) -> bytes:
    """A record of the member 1 in a user message."""
    owner, key = member(1).encode(), b"service/%05d" % number
    texts = bytes([0xA0 + len(owner)]) + owner + bytes([0xA0 + len(key)]) + key
    stamp = (YEAR_2026 // 10**6).to_bytes(6, "big") + number.to_bytes(6, "big")
    value = b"\xda" + len(RECORD_VALUE).to_bytes(2, "big") + RECORD_VALUE
    return USER_MESSAGE + b"\xf1\x94" + texts + b"\xac" + stamp + value


def user_event(number: int) -> bytes:
    body = {"LTime": 1 + number, "Name": "refresh", "Payload": bytes(64), "CC": False}
    return USER_MESSAGE + encode_serf("userEvent", body)


def query(number: int) -> bytes:
    """A query of the member 1 to all."""
    body = {
        "LTime": 1 + number,
        "ID": number,
        "Addr": ADDRESS,
        "Port": PORT,
        "SourceNode": member(1),
        "Filters": None,
        "Flags": 0,
        "RelayFactor": 0,
        "Timeout": 5 * 10**9,
        "Name": "load",
        "Payload": bytes(64),
    }
    return USER_MESSAGE + encode_serf("query", body)


def enveloped(
    packets: Iterable[bytes], *, key: bytes = b"", label: bytes = b"", crc: bool = False
) -> list[bytes]:
    envelope = Envelope(keys=[key] if key else [], label=label, refill=os.urandom)
    return [envelope.encode(packet, crc=crc) for packet in packets]


def push_pull(
    count: int, incarnation: int = 1, metas: Sequence[bytes] = (META,), versions: object = VSN
) -> bytes:
    """The state of a pool of this size, as sent by a node that is not a member of it."""
    header = encode_message("pushPull", {"Nodes": count, "UserStateLen": 0, "Join": False})
    nodes = [
        encode_message(
            "pushNode",
            {
                "Name": member(number),
                "Addr": ADDRESS,
                "Port": port(number),
                "Meta": {"$hex": metas[number % len(metas)].hex()},
                "Incarnation": incarnation,
                "State": 0,
                "Vsn": versions,
            },
        )
        for number in range(1, count + 1)
    ]
    return header + b"".join(nodes)
