"""Parses query parameters and JSON bodies as Consul does. No I/O."""

from __future__ import annotations

import json
import logging
import re
from collections.abc import Mapping
from functools import lru_cache
from typing import Any, TypeVar

import gossip
from gossip._util.text import duration
from gossip.catalog.schema_validation import (
    Dialect,
    Schema,
    Severity,
    ValidationIssue,
    parse_object,
)

T = TypeVar("T")

_log = logging.getLogger("gossip")

TRUE = {"1", "t", "T", "TRUE", "true", "True"}
FALSE = {"0", "f", "F", "FALSE", "false", "False"}

WAIT = 300.0
WAIT_MAX = 600.0
ERRORS_MAX = 20
"""Maximum number of validation errors listed in a response."""
TEXT_MAX = 500

_wait_seconds = lru_cache(16)(duration)
"""Nearly all blocking queries name one of a few wait times."""


class HTTPError(Exception):
    """An error response, with its HTTP status and message."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


def status_of(error: HTTPError | gossip.GossipError) -> int:
    """The HTTP status of an error."""
    if isinstance(error, HTTPError):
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
        raise HTTPError(400, f"{name} is true or false, not {value!a}")
    return True


def blocking_params(query: Mapping[str, str]) -> tuple[int, float]:
    """Returns a blocking query's index (0 if absent) and its wait time in seconds."""
    text, time = query.get("index") or "0", query.get("wait")
    if not (text.isascii() and text.isdigit() and len(text) <= 20):
        raise HTTPError(400, "Invalid index: give the number from X-Consul-Index")
    try:
        seconds = _wait_seconds(time) if time else WAIT
    except ValueError:
        raise HTTPError(400, "Invalid wait time: write it like 30s or 5m") from None
    return int(text), min(seconds if seconds > 0 else WAIT, WAIT_MAX)


def check_size(value: bytes, limit: int) -> None:
    """Rejects an oversized value. Consul's clients recognize the wording, and some then split the
    value."""
    if len(value) > limit:
        text = (
            f"Value exceeds {limit} bytes: the request body is too large, with {len(value)} bytes"
        )
        raise HTTPError(413, text)


def require_valid(given: tuple[T | None, list[ValidationIssue]]) -> T:
    """Returns a validated request body, or raises an HTTPError that lists its errors."""
    found, issues = given
    errors = [issue for issue in issues if issue.severity is not Severity.WARNING]
    if errors or found is None:
        is_missing = all(issue.severity is Severity.UNSUPPORTED for issue in errors)
        text = "; ".join(issue.text[:TEXT_MAX] for issue in errors[:ERRORS_MAX])
        if len(errors) > ERRORS_MAX:
            text += f"; and {len(errors) - ERRORS_MAX} more"
        begin = "Request decode failed: " if text.startswith("json: ") else ""  # Consul's wording
        raise HTTPError(501 if is_missing else 400, begin + text)
    for issue in issues:
        warn_once(re.sub(r"\[\d+\]", "", issue.text))
    return found


@lru_cache(256)
def warn_once(text: str) -> None:
    """Logs each warning once, since clients repeat the same request."""
    _log.warning("in a request, %s", text)


def parse_json(data: bytes) -> Any:
    """Parses a JSON request body."""
    try:
        found = json.loads(data)
        if b"\\" in data:  # an escape may be a lone surrogate, which cannot be encoded
            json.dumps(found, ensure_ascii=False).encode()
        return found
    except RecursionError:
        raise HTTPError(400, "Request decode failed: it is nested too deeply") from None
    except ValueError as error:
        raise HTTPError(400, f"Request decode failed: it is not JSON: {error}") from None


def parse_body(data: bytes, block: Schema) -> dict[str, Any]:
    """Parses a JSON request body, and validates it against a schema."""
    return require_valid(parse_object(block, parse_json(data), Dialect.REQUEST))
