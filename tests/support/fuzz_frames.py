"""Fuzzes the frames of connections between members; `fuzz.py` runs it.

The native parser gets mutated frames in random pieces. It must do what the plain parser here does
with all of them at once.
"""

from __future__ import annotations

import contextlib
from contextvars import Context
from random import Random
from typing import Any
from unittest.mock import Mock

from gossip._link import frames
from gossip._link.frames import HEADER, Hello, frame
from gossip._native.link import Parser, Session, Writer

ID = (7).to_bytes(frames.ID_BYTES)
HELLO = Hello("a", "b", "", 1, False).encode()
FRAMES = [
    frame(frames.HELLO, b"", HELLO),
    frame(frames.MESSAGE, b"news", b"hello"),
    frame(frames.MESSAGE, b"news"),
    frame(frames.REQUEST, b"s", ID + b"why?"),
    frame(frames.REPLY, b"s", ID),
    frame(frames.DATA, b"s", bytes(300)),
    frame(frames.OPEN, b"chat", bytes(4)),
    frame(frames.BYE),
]
SEEDS = [*FRAMES, b"".join(FRAMES), b"".join(reversed(FRAMES))]
LOOP = Mock()


def expected(data: bytes, *, accepted: bool) -> list[Any]:
    found: list[Any] = []
    while len(data) >= HEADER.size:
        size, kind, named = HEADER.unpack_from(data)
        of_session = accepted and kind in (frames.REQUEST, frames.REPLY, frames.DATA)
        if not 0 <= size - named <= ((20 << 20) + 8 if of_session else 64 << 10):
            return [*found, "invalid"]
        whole, data = data[HEADER.size :][:size], data[HEADER.size + size :]
        name, body = whole[:named], whole[named:]
        if len(whole) < size:
            break
        if of_session and kind != frames.DATA and len(body) < 8:
            return [*found, "invalid"]
        if accepted and kind == frames.MESSAGE:
            found += [body] * (name == b"news")
        elif not of_session:
            found.append((kind, name, body))
        elif name == b"s" and kind != frames.REPLY:
            found.append((int.from_bytes(body[:8]), body[8:]) if kind == frames.REQUEST else body)
    return found


def parsed(
    random: Random, data: bytes, *, accepted: bool, reads: tuple[int, ...] = ()
) -> list[Any]:
    found: list[Any] = []
    parser = Parser(lambda *fields: found.append(fields))
    if accepted:
        parser.sender, parser.listeners = "a", {b"news": {found.append: None}}
        handlers = lambda _, *fields: found.append(fields), lambda _, body: found.append(body)
        parser.sessions[b"s"] = Session("a", Writer(bool, bool), b"s", LOOP, Context(), *handlers)
    try:
        while data:
            size = random.choice(reads or (1, 2, 5, 6, 7, 40, len(data)))
            parser.feed(data[:size])
            data = data[size:]
    except ValueError:
        found.append("invalid")
    return found


def parses_correctly(random: Random, data: bytes) -> bool:
    with contextlib.suppress(ValueError):
        Hello.decode(data[HEADER.size :])
    accepted = random.random() < 0.8
    return parsed(random, data, accepted=accepted) == expected(data, accepted=accepted)
