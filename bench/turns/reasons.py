"""Why a row may be above the goal. "What can block the event loop" in docs/performance.md has each
line of this table. A row that is simply not cured yet has no place here."""

from __future__ import annotations

from enum import Enum
from fnmatch import fnmatchcase
from typing import NamedTuple


class Reason(Enum):
    START = "a start, before the host serves"
    INDIVISIBLE = "one operation of CPython or OpenSSL"
    USER = "your own code or values"
    RESULT = "a result of that size"


class Excuse(NamedTuple):
    """`rows` are patterns for `SCENE SIZE: STEP`. With `is_gil`, it is for another thread's hold of
    the GIL, and not for the turn."""

    what: str
    reason: Reason
    rows: tuple[str, ...]
    is_gil: bool = False


_START = "the start of a node and its apps"
EXCUSES = (
    Excuse(_START, Reason.START, ("*: start",)),
    Excuse(_START, Reason.START, ("*: start",), is_gil=True),
    Excuse(
        "the first `register` with an HTTP, gRPC or HTTP/2 check, which imports its library",
        Reason.START,
        ("catalog *: the first register with an HTTP check",),
    ),
    Excuse(
        "a step of a TLS handshake, with a new peer or after a key was removed",
        Reason.INDIVISIBLE,
        (
            "calls *: the first peer with TLS",
            "calls *: a second peer",
            "calls *: the key is rotated",
        ),
    ),
    Excuse(
        "a thread holds the GIL while it imports the library for the first TLS or the first scrape",
        Reason.INDIVISIBLE,
        ("calls *: the first peer with TLS", "fastapi *: the first scrape"),
        is_gil=True,
    ),
    Excuse(
        "the ordered dict of a cache grows",
        Reason.INDIVISIBLE,
        ("cache 25000: loads", "cache 250000: loads"),
    ),
    Excuse(
        "a dict grows, or its keys are listed, with far more than 25,000 entries in a worker",
        Reason.INDIVISIBLE,
        (
            "entries 250000: it leaves",
            "entries 250000: a stop beside a peer",
            "expiry 250000: all entries expire",
            "timers 250000: a scan after at_all",
            "timers 250000: a peer joins",
            "timers 250000: it leaves",
            "timers 250000: stop",
        ),
    ),
    Excuse(
        "encoding and decoding large arguments and results",
        Reason.USER,
        ("calls *: a large list of dicts",),
    ),
    Excuse(
        "a loop that reads many waiting messages of a topic, and awaits nothing else",
        Reason.USER,
        ("topics *: a burst arrives",),
    ),
    Excuse(
        "`Presence.who`",
        Reason.RESULT,
        ("presence *: who",),
    ),
    Excuse(
        "the first `find` of many records",
        Reason.RESULT,
        ("records *: the first find of all",),
    ),
    Excuse(
        "the first call that lists the members",
        Reason.RESULT,
        ("members *: the first list of all",),
    ),
    Excuse(
        "joining the response of a large scrape",
        Reason.RESULT,
        ("fastapi 100: the first scrape", "fastapi 100: a scrape"),
    ),
    Excuse(
        "an agent's response with all instances of a service",
        Reason.RESULT,
        ("agent *: all instances by HTTP",),
    ),
)


def excuse_of(row: str, *, is_gil: bool) -> Excuse | None:
    for excuse in EXCUSES:
        if excuse.is_gil == is_gil and any(fnmatchcase(row, each) for each in excuse.rows):
            return excuse
    return None
