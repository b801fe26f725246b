"""Validates the arguments of queries and user events before they reach the core."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field

from gossip._serf.query_filters import check_patterns
from gossip._util.validation import (
    check_tag_filters,
    check_tags,
    check_timeout,
    checked_name,
    checked_payload,
)
from gossip.errors import ArgumentError, StateError, WrongTypeError
from gossip.members import Member, encode_name

INTERNAL = "_serf_"
"""The prefix of Serf's internal queries."""

PING = "_serf_ping"
QUERIES_SINCE = 4
"""The first version of Serf's protocol that supports queries."""


@dataclass(frozen=True, slots=True)
class QueryParams:
    """The arguments of a query; see `Node.query`.

    Attributes:
        tags: filters by tag, as regular expressions.
        exactly: filters by tag, as exact values.
        acks_answer: whether an ack counts as a member's response, as for `_serf_ping`.
    """

    name: str
    payload: bytes | None
    nodes: tuple[str, ...] = ()
    tags: Mapping[str, str] = field(default_factory=dict)
    ack: bool = False
    relay_factor: int = 0
    timeout: float | None = None
    acks_answer: bool = False
    exactly: Mapping[str, str] = field(default_factory=dict)

    def __post_init__(self) -> None:
        if not isinstance(self.relay_factor, int):
            raise WrongTypeError(f"relay_factor must be a number, not {self.relay_factor!r}")


def checked_text(name: str, what: str) -> str:
    """Validates the name of an event, query or request."""
    with suppress(UnicodeEncodeError):
        if isinstance(name, str) and encode_name(name):
            return name
    raise ArgumentError(f"the name of {what} must be a string that is not empty, not {name!r}")


def checked_query(
    name: str,
    payload: bytes,
    nodes: Sequence[str | Member],
    tags: Mapping[str, str] | None,
    ack: bool,
    relay_factor: int,
    timeout: float | None,
    exactly: Mapping[str, str],
    serf_protocol: int,
) -> QueryParams:
    """Validates a user's query. Raises ArgumentError, or StateError if the protocol version in use
    has no queries."""
    data = checked_payload(payload)
    ping = name == PING and not data
    if checked_text(name, "a query").startswith(INTERNAL) and not ping:
        raise ArgumentError(f"Queries cannot contain the '{INTERNAL}' prefix")
    if serf_protocol < QUERIES_SINCE:
        raise StateError("Feature not supported: queries need delegate_protocol_version 4")
    check_timeout(timeout)
    if timeout is not None and not 0 < timeout <= 86400:
        raise ArgumentError(
            f"the timeout of a query must be above 0 and at most 86400 s, not {timeout!r}"
        )
    if isinstance(nodes, str):
        raise ArgumentError(f"nodes must be a list of names; write nodes=[{nodes!r}]")
    if not isinstance(nodes, Iterable):
        raise WrongTypeError(f"nodes must be a list of names, not {nodes!r}")
    check_tags(tags or {})
    check_patterns(tags or {})
    check_tag_filters(exactly)
    return QueryParams(
        name,
        None if ping else data,
        tuple(checked_name(node) for node in nodes),
        tags or {},
        ack or ping,
        relay_factor,
        timeout,
        acks_answer=ping,
        exactly=exactly,
    )
