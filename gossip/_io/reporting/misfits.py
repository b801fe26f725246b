"""Problems that do not go away by themselves, such as two different keys. The log names them now
and then, with the remedy.
"""

from __future__ import annotations

import logging
import math
from collections import OrderedDict

from gossip._core import FAULT_TEXTS_BY_NAME
from gossip._io import bounds
from gossip._io.reporting.problems import Problems
from gossip._io.reporting.reporter import Reporter
from gossip._translate import fault_of
from gossip.members import Address

_THEY_SAY = "remote error: "

STANDS_STILL = (
    "it answers pings, but its event loop is stalled: something blocks it, or it runs in IPython, "
    "whose loop does not run between cells: use gossip.blocking.Node there"
)

_KEY_HERE = "this node has a key, and that one has none: give both the same"
_KEY_THERE = "that node has a key, and this one has none: give both the same"

_REMEDIES = {
    "other_key": "it has another key than this node: give both the same",
    "keyless": _KEY_THERE,
    "unencrypted": _KEY_HERE,
    "unlabelled": "it has no label, and this node has one: give both the same",
    "other_label": "it has another label than this node: give both the same",
    "unanswered": "it may have another label than this node, or not be a node at all",
    "other_protocol": (
        "a seed must be the address of a gossip node, and only gossip nodes should connect to a "
        "gossip port"
    ),
    "bare": "",  # the error itself says what to do
    "versions": "use the same kind and protocol versions in all programs",
    "seal_full": "make the local state or the message smaller",
}
_PROBLEMS = {
    **dict.fromkeys(("other_key", "keyless", "unencrypted"), "key"),
    **dict.fromkeys(("unlabelled", "other_label", "unanswered"), "label"),
    "bare": "kind",
}


def _fault_of(error: str) -> str | None:
    """The name of the error. An error that the other node reports is converted to this node's point
    of view."""
    fault = fault_of(error.removeprefix(_THEY_SAY))
    if error.startswith(_THEY_SAY):
        return {"keyless": "unencrypted", "unencrypted": "keyless"}.get(str(fault), fault)
    return fault


def remedy(error: str) -> str | None:
    """The remedy for an error that would come again with every try; None if none is known."""
    return _REMEDIES.get(_fault_of(error) or "")


def is_lasting(text: str) -> bool:
    """Whether an `explained` error shows a peer with the same label that can never be joined."""
    faults = (fault for fault in _REMEDIES if _PROBLEMS.get(fault) != "label")
    return any((_REMEDIES[fault] or FAULT_TEXTS_BY_NAME[fault]) in text for fault in faults)


def note(problems: Problems, error: str, host: str) -> None:
    """Remembers an error that shows that another node has another key or label, or is of another
    kind."""
    problem = _PROBLEMS.get(_fault_of(error) or "")
    if problem is not None:
        problems.note(problem, host, remedy(error) or error)


def explained(error: str) -> str:
    """The error of a join, with its remedy if one is known."""
    if fault_of(error) == "timed_out":
        return (
            f"{error} (it accepted the connection but did not answer: is this the port of a "
            "gossip node? If so, its event loop is stalled)"
        )
    what = remedy(error)
    return f"{error} ({what})" if what else error


class Reminders:
    """Logs each such problem once in a while, however often it comes."""

    def __init__(self, reporter: Reporter, problems: Problems) -> None:
        self._reporter = reporter
        self._problems = problems
        self._told: OrderedDict[tuple[str, str], float] = OrderedDict()

    def misfit(self, address: Address, error: str, now: float, *, called_us: bool) -> None:
        """No exchange with this peer is possible. `called_us`: the peer opened the connection, so
        its port means nothing.
        """
        note(self._problems, error, address.host)
        what = remedy(error)
        if what is None or not self._first((address.host, what or error), now):
            return
        where = address.host if called_us else address
        text = "cannot exchange state with the node at %s: %s"
        self._reporter.write(logging.WARNING, "misfit", now, text, where, explained(error))

    def short_of(self, lack: str, now: float) -> None:
        """The system has no resources left for connections."""
        if self._first(("", lack), now):
            text = "cannot accept connections: %s. UDP still works; raise `ulimit -n`"
            self._reporter.write(logging.ERROR, "short", now, text, lack)

    def _first(self, which: tuple[str, str], now: float) -> bool:
        """Whether this was not logged recently."""
        if now - self._told.get(which, -math.inf) < bounds.REMINDER_SECONDS:
            return False
        self._told[which] = now
        self._told.move_to_end(which)
        if len(self._told) > bounds.REMINDED_MAX:
            self._told.popitem(last=False)
        return True
