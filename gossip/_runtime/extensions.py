"""State that the upper layers keep for each node. The node knows only the two hooks."""

from __future__ import annotations

from collections.abc import Mapping
from typing import TypeVar, cast


class Extension:
    """The base of such state. A subclass is created without arguments, and on any thread."""

    def service_counters(self) -> Mapping[str, dict[str, int]]:
        """Its part of `node.stats().services`. Any thread may call this."""
        return {}


E = TypeVar("E", bound=Extension)


class Extensions:
    """One node's extensions: at most one of each class. Thread-safe."""

    def __init__(self) -> None:
        self._by_class: dict[type[Extension], Extension] = {}

    def get(self, kind: type[E]) -> E:
        """Returns the extension of this class, and first creates it if necessary."""
        return cast(E, self._by_class.get(kind) or self._by_class.setdefault(kind, kind()))

    def service_counters(self) -> dict[str, dict[str, int]]:
        parts = (each.service_counters() for each in self._by_class.copy().values())
        return {name: counters for part in parts for name, counters in part.items()}
