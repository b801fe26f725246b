"""The interfaces and helpers that the hooks of all web servers use."""

from __future__ import annotations

import functools
import os
import threading
from collections.abc import Callable, Coroutine, Sequence
from typing import Any, Protocol, TypeAlias
from weakref import WeakKeyDictionary

ASGI_SERVERS = ("uvicorn", "gunicorn", "hypercorn", "granian", "daphne")

_Work: TypeAlias = Callable[..., Coroutine[Any, Any, Any]]


class _NodeLoop(Protocol):
    async def call(self, work: _Work, *arguments: object) -> Any: ...
    def wait(self, work: _Work, *arguments: object) -> Any: ...
    def soon(self, function: Callable[..., object], *arguments: object) -> None: ...


class Service(Protocol):
    """The service of a web worker. `started` runs its coroutines on the loop of its node."""

    @property
    def started(self) -> _NodeLoop: ...

    async def register_sockets(self, sockets: Sequence[Any]) -> None:
        """Registers the service at the address of these listening sockets."""

    async def register_when_listening(self, server: str) -> None:
        """Registers the service once its configured port accepts a connection."""

    def has_registered(self) -> bool:
        """Also true for a service that the program has registered by itself."""

    async def withdraw(self, is_replaced: bool) -> bool:
        """Leaves the lookups, and waits up to a second until the other members know it."""

    async def drain(self, is_replaced: bool) -> None:
        """Withdraws, and then waits half a second."""


Attach: TypeAlias = Callable[[Service], None]
"""Has one server register a service when it listens. It blocks, and may raise ConfigError."""

Serve: TypeAlias = Callable[[Attach], None]
"""Starts the nodes of a worker that is about to get requests. It blocks."""

_wrapped: WeakKeyDictionary[type, set[str]] = WeakKeyDictionary()


def wrap_once(kind: type, name: str, wrapper: Callable[..., Any]) -> None:
    """Replaces a method with `wrapper(method)`. Raises AttributeError if it is missing."""
    names = _wrapped.setdefault(kind, set())
    if name not in names:
        names.add(name)
        method = getattr(kind, name)
        setattr(kind, name, functools.wraps(method)(wrapper(method)))


def expect_no_successor() -> None:
    """A reloader starts the next process only after this one has ended."""
    os.environ["_GOSSIP_RELOADER"] = "1"


def is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()
