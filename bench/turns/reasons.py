"""Why a row may be above the goal. "What can block the event loop" in docs/performance.md is made
of this table. A row that is simply not cured yet has no place here."""

from __future__ import annotations

from enum import Enum
from fnmatch import fnmatchcase
from typing import NamedTuple


class Reason(Enum):
    START = "a start, before the host serves"
    INDIVISIBLE = "one operation of CPython or OpenSSL"
    USER = "your own code or values"
    RESULT = "a call that must return that much at once"


class Excuse(NamedTuple):
    """`rows` are patterns for `SCENE SIZE: STEP`. With `is_gil`, it is for another thread's hold of
    the GIL, and not for the turn."""

    what: str
    reason: Reason
    rows: tuple[str, ...]
    is_gil: bool = False


EXCUSES = (
    Excuse("the start of a node and its apps", Reason.START, ("*: start",)),
    Excuse("the start of a node and its apps", Reason.START, ("*: start",), is_gil=True),
    Excuse(
        "a step of a TLS handshake with a new peer",
        Reason.INDIVISIBLE,
        ("calls *: the first peer with TLS", "calls *: a second peer"),
    ),
    Excuse(
        "a thread imports `cryptography` for the first peer, or `prometheus-client` for a scrape",
        Reason.INDIVISIBLE,
        ("calls *: the first peer with TLS", "fastapi *: the first scrape"),
        is_gil=True,
    ),
    Excuse("large arguments and results", Reason.USER, ("calls *: a large list of dicts",)),
    Excuse(
        "`Presence.who`, and the first item of `changes`",
        Reason.RESULT,
        ("presence *: who", "presence *: changes begins"),
    ),
    Excuse(
        "the first `find` of many records, and the first item of their watch",
        Reason.RESULT,
        ("records *: the first find of all", "records *: a watch begins"),
    ),
    Excuse(
        "the first `members()`",
        Reason.RESULT,
        ("members 10000: the first list of all",),
    ),
)


def excuse_of(row: str, *, is_gil: bool) -> Excuse | None:
    for excuse in EXCUSES:
        if excuse.is_gil == is_gil and any(fnmatchcase(row, each) for each in excuse.rows):
            return excuse
    return None
