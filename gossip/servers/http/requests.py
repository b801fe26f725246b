"""The arguments and results of routes."""

from __future__ import annotations

import asyncio
import json
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from dataclasses import dataclass, field
from functools import partial
from typing import Any, TypeAlias

from multidict import MultiMapping

import gossip
from gossip.catalog import Host, Services
from gossip.consensus import Group
from gossip.desk.calls.calls import Calls
from gossip.desk.desk import Desk
from gossip.servers.http.encodings import Encodings
from gossip.servers.http.event_log import EventLog
from gossip.servers.http.filters import Kind, chosen
from gossip.servers.http.reading import Refusal
from gossip.servers.http.wan.elsewhere import Elsewhere


@dataclass(frozen=True, slots=True)
class Request:
    """A question.

    Attributes:
        rest: what follows the path of its route.
        query: its parameters; of one that is given twice the first value.
        tags: all values of the parameter `tag`, in lower case.
        meta: what nodes must have in their metadata: the parameters `node-meta`.
        body: what was sent with it.
        accept: the kinds of answers that the client takes, as the header has them.
        scope: the services, in lower case, that the client may be and change; None: all.
    """

    rest: str
    query: MultiMapping[str]
    tags: frozenset[str]
    meta: frozenset[tuple[str, str]]
    body: bytes
    accept: str = ""
    scope: frozenset[str] | None = frozenset()

    def check_is(self, service: str) -> None:
        """Raises Refusal unless the client may act as this service."""
        if self.scope is not None and service.lower() not in self.scope:
            text = f"this client is not the service {service[:100]!a}"
            raise Refusal(403, f"Permission denied: {text}; see --identity")

    def chosen(self, rows: Iterable[Any], fields: Kind) -> list[Any]:
        """The rows that pass the parameter `filter`; fields: what they have. Raises Refusal."""
        return chosen(rows, self.query.get("filter"), fields)

    def wants(self, host: Host) -> bool:
        """Whether the answer may be about this node."""
        return self.meta <= host.meta.items()


@dataclass(frozen=True, slots=True)
class Pool:
    """What is asked.

    Attributes:
        desk: the agent that answers.
        datacenter: how the pool is called.
        events: what was fired in it.
        calls: signs for services, and keeps their rules.
        keyed: whether clients need a token.
        scripts: whether clients may register checks that run programs.
        metrics: gives the metrics of the agent as Prometheus reads them.
        on_leave: makes the agent leave the pool, and end.
        elsewhere: the way to other datacentres, if there is one.
        filled: whether folders of keys had any when they had this index.
        encodings: the JSON of instances that clients have asked for.
        restores: the task of the restore that is running, if there is one.
    """

    desk: Desk
    datacenter: str
    events: EventLog
    calls: Calls
    keyed: bool = False
    scripts: bool = False
    metrics: Callable[[], bytes] | None = None
    on_leave: Callable[[], object] | None = None
    elsewhere: Elsewhere | None = None
    filled: dict[str, tuple[int, bool]] = field(default_factory=dict)
    encodings: Encodings = field(default_factory=lambda: Encodings(encoded))
    restores: set[asyncio.Task[Reply]] = field(default_factory=set)

    @property
    def services(self) -> Services:
        return self.desk.catalogue

    @property
    def group(self) -> Group | None:
        return self.desk.group

    @property
    def here(self) -> str:
        """The name of this node."""
        return self.services.node.name

    @property
    def shared(self) -> gossip.Shared:
        """The records that every agent may write."""
        return self.services.node.state.shared


@dataclass(frozen=True, slots=True)
class Reply:
    """An answer in its final form.

    Attributes:
        body: the whole, or its parts if it is large.
        index: the index of what was read; 0 if it has none.
        content_hash: what clients give to wait for another answer, where there is no index.
        allow: the methods that its path has, for clients that ask for them or use another one.
        headers: any others.
    """

    status: int
    body: bytes | AsyncIterator[bytes] = b""
    is_json: bool = False
    index: int = 0
    content_hash: str = ""
    allow: str = ""
    headers: Mapping[str, str] = field(default_factory=dict)


_encode = json.JSONEncoder(separators=(",", ":"), check_circular=False).encode


def encoded(found: object) -> bytes:
    """JSON."""
    return _encode(found).encode()


def reply_of(found: object, status: int = 200, *, index: int = 0, content_hash: str = "") -> Reply:
    """What a route has found as JSON, if it is no reply yet."""
    if isinstance(found, Reply):
        return found
    return Reply(status, encoded(found), True, index, content_hash)


Act: TypeAlias = Callable[[Pool, Request], Awaitable[Any]]
"""A route that answers at once."""


class Waited(ABC):
    """A route whose clients can wait for a change."""

    steady = True
    """Whether the answer is the same as long as the index is."""

    @abstractmethod
    def index(self, pool: Pool, request: Request) -> int:
        """The index of the last change, above 0."""

    def follower(self, pool: Pool, request: Request) -> Callable[[], int]:
        """`index` for a request that comes again and again: it prepares what stays the same."""
        return partial(self.index, pool, request)

    @abstractmethod
    async def changed(self, pool: Pool, request: Request, since: int) -> None:
        """Waits until the index is no longer `since`."""

    @abstractmethod
    async def read(self, pool: Pool, request: Request) -> Any:
        """The answer as it is now."""

    def at_once(self, pool: Pool, request: Request) -> Reply | None:
        """What `read` finds, in one piece; None if only that can find it."""
        return None


@dataclass(frozen=True)
class OfShared(Waited):
    """A route about the shared records whose keys begin with this prefix and the rest of the
    path."""

    prefix: str

    def index(self, pool: Pool, request: Request) -> int:
        return pool.shared.index_of(self.prefix + request.rest) or 1  # nothing was ever there

    def follower(self, pool: Pool, request: Request) -> Callable[[], int]:
        return partial(pool.shared.kept().get, None, self.index, pool, request)

    async def changed(self, pool: Pool, request: Request, since: int) -> None:
        seen = since
        while self.index(pool, request) == since:
            seen = await pool.shared.changed(self.prefix + request.rest, since=seen)


Served: TypeAlias = Waited | Act
Routes: TypeAlias = Mapping[str, Mapping[str, Served]]
"""The paths below `/v1/`, and what each method does there."""
