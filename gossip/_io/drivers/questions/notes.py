"""The messages that carry questions and answers in packets."""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import NamedTuple

from gossip._core import Swim
from gossip._io import bounds

MARK = b"\xf7"
"""The first byte of their user messages."""

_HEAD = struct.Struct("!BI12sQQQ")
_HEAD_BYTES = len(MARK) + _HEAD.size


class Kind(IntEnum):
    QUESTION = 1
    CANCEL = 2  # the asker has stopped waiting
    ANSWER = 3
    FETCH = 4  # the answer is too large for a packet: repeat the question over TCP
    DECLINED = 5  # the question was not handled, and never will be
    UNKNOWN = 6  # it is for another run, or its answer is no longer kept


REPLIES = frozenset({Kind.ANSWER, Kind.FETCH, Kind.DECLINED, Kind.UNKNOWN})


class Note(NamedTuple):
    """A question, or a message about one.

    Attributes:
        kind: a `Kind`; others are ignored.
        run: the run of the receiver that the question is meant for.
        line: the asker's own run in 4 bytes, and 8 random ones. A line carries one question at a
            time, so the receiver only has to remember the last one.
        number: rises with each question of the asker.
        proof: the receiver sends it to the asker's address, and later questions show it.
        micros: in a question, how long the asker waits. In UNKNOWN, how far back the receiver
            remembers every question.
        payload: the question or the answer. In UNKNOWN, the present run.
    """

    kind: int
    run: int
    line: bytes
    number: int
    proof: int = 0
    micros: int = 0
    payload: bytes = b""

    def encoded(self) -> bytes:
        return MARK + _HEAD.pack(*self[:-1]) + self.payload


def read(message: bytes) -> Note | None:
    """None if the message is no note."""
    if len(message) < _HEAD_BYTES or not message.startswith(MARK):
        return None
    return Note._make((*_HEAD.unpack_from(message, len(MARK)), message[_HEAD_BYTES:]))


def fits_packet(core: Swim, payload: bytes) -> bool:
    """Whether a note with this payload may go in a packet."""
    return len(payload) <= min(bounds.PACKET_PAYLOAD_BYTES, core.broadcast_limit - _HEAD_BYTES)
