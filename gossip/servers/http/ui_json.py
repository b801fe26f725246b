"""Encodes the web page's responses in slices, because one can have thousands of rows."""

from __future__ import annotations

from collections.abc import Iterator

from gossip._io.slices import Sliced
from gossip.servers.http.handler_types import encode_json

VALUES_MAX = 200
"""A part with up to this many values is encoded at once."""


async def encode_in_slices(value: object) -> bytes:
    """The value must not change meanwhile, and its keys must be strings."""
    return b"".join([each async for each in Sliced(_pieces(value))])


def _pieces(value: object) -> Iterator[bytes]:
    if _room_after(value, VALUES_MAX) >= 0:
        yield encode_json(value)
    elif isinstance(value, dict):
        for at, (key, part) in enumerate(value.items()):
            yield b"%s%s:" % (b"," if at else b"{", encode_json(key))
            yield from _pieces(part)
        yield b"}"
    elif isinstance(value, list | tuple):
        for at, part in enumerate(value):
            yield b"," if at else b"["
            yield from _pieces(part)
        yield b"]"


def _room_after(value: object, room: int) -> int:
    """Subtracts the number of values inside this one. Stops counting below 0."""
    if isinstance(value, dict | list | tuple):
        room -= len(value)
        for part in value.values() if isinstance(value, dict) else value:
            if room < 0:
                break
            room = _room_after(part, room)
    return room
