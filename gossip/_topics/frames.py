"""What travels on a connection for topics. docs/protocol/deviations.md describes it."""

from __future__ import annotations

import json
import struct
from typing import Final, NamedTuple

from gossip.members import encode_name

MARK: Final = b"T"
"""The caller's first byte. No stream of memberlist begins with it."""

HEAD: Final = struct.Struct(">IBB")
"""The length of topic and data together, the kind, and the length of the topic."""

HELLO, LISTEN, STOP, ASK, ANSWER, GAP, MESSAGE, PIECE, LAST_PIECE, BYE = range(10)


def frame(kind: int, topic: bytes = b"", data: bytes | memoryview = b"") -> bytes:
    return HEAD.pack(len(topic) + len(data), kind, len(topic)) + topic + data


class Hello(NamedTuple):
    """The first frame of each side.

    Attributes:
        run: the number of the sender's process, as in its alive messages.
        full: the sender has no room for this connection.
    """

    sender: str
    receiver: str
    label: str
    run: int
    full: bool

    def encode(self) -> bytes:
        return frame(HELLO, b"", json.dumps(self._asdict()).encode())

    @classmethod
    def decode(cls, data: bytes) -> Hello:
        """Ignores fields that it does not know. Raises ValueError."""
        try:
            fields = json.loads(data)
            hello = cls(*(fields[name] for name in cls._fields))
        except (KeyError, TypeError, RecursionError):
            raise ValueError("its greeting is incomplete") from None
        if tuple(map(type, hello)) != (str, str, str, int, bool):
            raise ValueError("a field of its greeting has the wrong type")
        try:
            encode_name(hello.sender)
        except UnicodeError:
            raise ValueError("its greeting has an invalid member name") from None
        return hello
