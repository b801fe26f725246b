"""Which rule decides about a call. Pure.

`allow web` means the `web` of this datacentre, `deny web` that of every one, and `web.london` that
of London. The same goes for `*`.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Protocol, TypeVar

from gossip._tls.names import Name


class Rule(Protocol):
    """Says whether one service may call another, as `gossip.catalog.Intention` does."""

    @property
    def source(self) -> str: ...
    @property
    def destination(self) -> str: ...
    @property
    def allowed(self) -> bool: ...


R = TypeVar("R", bound=Rule)


def decisive(rules: Iterable[R], caller: Name, destination: str, here: str) -> R | None:
    """The most exact rule that fits; of two that differ only in case, the one that denies.

    here: the datacentre of the service that is called. Returns None if the default decides.
    """
    destinations = destination.lower(), "*"
    sources = str(caller), caller.service, f"*.{caller.datacenter}", "*"
    is_near = caller.datacenter == here.lower()

    def fits(rule: R) -> bool:
        is_named = rule.source.lower() in sources and rule.destination.lower() in destinations
        return is_named and (is_near or not rule.allowed or "." in rule.source)

    def rank(rule: R) -> tuple[int, int, bool]:
        to, of = rule.destination.lower(), rule.source.lower()
        return destinations.index(to), sources.index(of), rule.allowed

    return min(filter(fits, rules), key=rank, default=None)
