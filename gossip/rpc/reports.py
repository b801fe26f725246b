"""Value types and exceptions of the RPC client."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from gossip._util.jsonable import Jsonable
from gossip._util.text import printable
from gossip.errors import GossipError, RequestError


class NoAgentError(GossipError, ConnectionError):
    """There is no agent at this address, it refused the key, or it has ended."""


class KeyChangeError(RequestError):
    """Some members did not change their keys.

    Attributes:
        counts: how many, and why.
    """

    def __init__(self, error: str, counts: KeyCounts) -> None:
        self.counts = counts
        lines = [f"  {printable(f'{node}: {text}')}" for node, text in counts.messages.items()]
        super().__init__("\n".join([error, *lines]))

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (str(self).partition("\n")[0], self.counts)


@dataclass(frozen=True, slots=True)
class KeyCounts(Jsonable):
    """The result of a keyring operation.

    Attributes:
        nodes: how many members were queried.
        answered: how many of them responded.
        failed: how many of them reported an error.
        messages: their messages, by member name.
        keys: how many members have each key, as base64 text. Only from `list_keys`.
    """

    nodes: int
    answered: int
    failed: int
    messages: Mapping[str, str]
    keys: Mapping[str, int]


@dataclass(frozen=True, slots=True)
class AgentEvent(Jsonable):
    """An event of an agent's node.

    Attributes:
        at: when, in Unix seconds.
        event: what `as_dict` of the event returns, `{"event": "member_failed", ...}`.
    """

    at: float
    event: Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class AgentQuery(Jsonable):
    """A query that an agent received. `Client.respond` answers it.

    Attributes:
        name: the name of the query.
        payload: its payload.
        ltime: the Lamport time of the query.
        id: the ID for responding to it on this connection.
    """

    name: str
    payload: bytes
    ltime: int
    id: int
