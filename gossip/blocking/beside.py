"""For what is built on a node for asyncio: its twin without async runs on the loop of the node."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Coroutine, Iterator
from typing import Any, Generic, ParamSpec, TypeVar

from gossip import node
from gossip._core import uncount
from gossip._io.drivers.requests import within
from gossip.blocking.node import Node

P = ParamSpec("P")
T = TypeVar("T")
Twin = TypeVar("Twin")


class Beside(Generic[Twin]):
    """An object for asyncio, which other threads call.

    Attributes:
        twin: the object.
    """

    def __init__(self, owner: Node, make: Callable[[node.Node], Twin]) -> None:
        self._portal = owner._portal
        self.twin = make(owner._serf)

    def share(self, caller: object) -> None:
        """Many threads read the twin through this object at once."""
        uncount(caller, self.twin)

    def call(self, function: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Calls a method that does not wait."""
        return self._portal.here(function, *args, **kwargs)

    def wait(self, timeout: float | None, work: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Runs a coroutine. Raises TimeoutExpired."""
        what = "the call"
        return self._portal.wait(timeout, lambda: within(timeout, work(), what), what)

    def each(self, items: AsyncIterator[T]) -> Iterator[T]:
        """Iterates over what the object tells without end. Raises ClosedError."""

        async def following() -> T:
            return await anext(items)

        while True:
            yield self.wait(None, following)
