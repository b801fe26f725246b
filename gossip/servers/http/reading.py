"""What clients send, as Consul reads it: numbers, durations, flags and JSON. Pure."""

from __future__ import annotations

import json
import logging
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, TypeVar

import gossip
from gossip._text import duration
from gossip.catalog.blocks import Block, Dialect, Fault, Grade, read

T = TypeVar("T")

_log = logging.getLogger("gossip")

TRUE = {"1", "t", "T", "TRUE", "true", "True"}
FALSE = {"0", "f", "F", "FALSE", "false", "False"}

WAIT = 300.0
WAIT_MAX = 600.0
TOLD_MAX = 20
"""Faults of a body that an answer names."""
TEXT_MAX = 500


class Refusal(Exception):
    """A request that is not served: a status of HTTP, and a sentence."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


def status_of(error: Refusal | gossip.GossipError) -> int:
    """The HTTP status of an error."""
    if isinstance(error, Refusal):
        return error.status
    if isinstance(error, gossip.NoRoomError):
        return 507
    return 400 if isinstance(error, gossip.ArgumentError | gossip.KeyringError) else 500


def flag(query: Mapping[str, str], name: str) -> bool:
    """Whether a parameter is set. `?passing` alone means yes, `?passing=false` no."""
    value = query.get(name)
    if value is None or value in FALSE:
        return False
    if value and value not in TRUE:
        raise Refusal(400, f"{name} is true or false, not {value!a}")
    return True


def waiting(query: Mapping[str, str]) -> tuple[int, float]:
    """The index that a client knows, 0 for none, and for how many seconds it waits."""
    text, time = query.get("index") or "0", query.get("wait")
    if not (text.isascii() and text.isdigit() and len(text) <= 20):
        raise Refusal(400, "Invalid index: give the number from X-Consul-Index")
    try:
        seconds = duration(time) if time else WAIT
    except ValueError:
        raise Refusal(400, "Invalid wait time: write it like 30s or 5m") from None
    return int(text), min(seconds if seconds > 0 else WAIT, WAIT_MAX)


def check_size(value: bytes, most: int) -> None:
    """Refuses a value that is too long, in words that clients of Consul know: some then write it in
    pieces."""
    if len(value) > most:
        text = f"Value exceeds {most} bytes: the request body is too large, with {len(value)} bytes"
        raise Refusal(413, text)


def accepted(given: tuple[T | None, list[Fault]]) -> T:
    """What the body of a request says, if it has no fault. Else all faults are named."""
    found, faults = given
    costly = [fault for fault in faults if fault.grade is not Grade.HARMLESS]
    if costly or found is None:
        is_missing = all(fault.grade is Grade.MISSING for fault in costly)
        text = "; ".join(fault.text[:TEXT_MAX] for fault in costly[:TOLD_MAX])
        if len(costly) > TOLD_MAX:
            text += f"; and {len(costly) - TOLD_MAX} more"
        begin = "Request decode failed: " if text.startswith("json: ") else ""  # as Consul says
        raise Refusal(501 if is_missing else 400, begin + text)
    for fault in faults:
        _warn(re.sub(r"\[\d+\]", "", fault.text))
    return found


@lru_cache(256)
def _warn(text: str) -> None:
    """Once: clients send the same again and again."""
    _log.warning("in a request, %s", text)


def parsed(data: bytes) -> Any:
    """The JSON in the body of a request."""
    try:
        found = json.loads(data)
        if b"\\" in data:  # an escape can be half a letter, which nobody could send on
            json.dumps(found, ensure_ascii=False).encode()
        return found
    except RecursionError:
        raise Refusal(400, "Request decode failed: it is nested too deeply") from None
    except ValueError as error:
        raise Refusal(400, f"Request decode failed: it is not JSON: {error}") from None


def body(data: bytes, block: Block) -> dict[str, Any]:
    """The JSON object in a request, by its table."""
    return accepted(read(block, parsed(data), Dialect.REQUEST))
