"""Packets as dictionaries that people can read, for `gossip decode` and packet traces."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from gossip._core import decode_own, decode_packet, decode_serf
from gossip._io.drivers.questions import notes


def decoded(packet: bytes, keys: Sequence[bytes] = (), label: bytes = b"") -> dict[str, Any]:
    """A packet as a receiver with these keys and this label sees it. If the receiver rejects a
    part, that part has an `error`. Raises ValueError if it cannot be a packet.
    """
    found = decode_packet(packet, keys=keys, label=label)
    _add_meaning(found.get("message", {}))
    return found


def _add_meaning(message: dict[str, Any]) -> None:
    """Adds to each user message what it is to Serf, or to a `Node`."""
    for part in [*(message.get("parts") or ()), *filter(None, [message.get("inner")])]:
        _add_meaning(part)
    if "payload" in message:
        payload = bytes.fromhex(message["payload"]["$hex"])
        for reader, decode in (("serf", decode_serf), ("gossip", decode_own)):
            meaning = decode(payload)
            if "error" not in meaning:
                message[reader] = meaning
        if (note := notes.read(payload)) is not None and note.kind in set(notes.Kind):
            message["gossip"] = _note_dict(note)


def _note_dict(note: notes.Note) -> dict[str, Any]:
    body = {
        "Run": note.run,
        "Line": {"$hex": note.line.hex()},
        "Number": note.number,
        "Micros": note.micros,
        "Payload": {"$hex": note.payload.hex()},
    }
    return {"type": notes.MARK[0], "type_name": notes.Kind(note.kind).name.lower(), "body": body}
