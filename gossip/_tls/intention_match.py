"""Selects the intention that applies to a connection. No I/O.

`allow web` matches `web` in the local datacenter only, `deny web` matches it in every datacenter,
and `web.london` matches it in London. The same holds for `*`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import product
from typing import Protocol, TypeVar

from gossip._tls.spiffe import ServiceName

ALLOW_ALL = "gossip intention create '*' '*'"
"""The command that allows all calls within a datacenter."""


class IntentionLike(Protocol):
    """Allows or denies connections between two services; see `gossip.catalog.Intention`."""

    @property
    def source(self) -> str: ...
    @property
    def destination(self) -> str: ...
    @property
    def allowed(self) -> bool: ...


R = TypeVar("R", bound=IntentionLike)


def match_intention(
    rules: Iterable[R], caller: ServiceName, destination: str, local_dc: str
) -> R | None:
    """Returns the most specific matching rule, or None if the default applies.

    If two rules differ only in case, deny wins. local_dc: the datacenter of the destination.
    """
    destinations = destination.lower(), "*"
    sources = str(caller), caller.service, f"*.{caller.datacenter}", "*"
    is_local = caller.datacenter == local_dc.lower()

    def fits(rule: R) -> bool:
        is_named = rule.source.lower() in sources and rule.destination.lower() in destinations
        return is_named and (is_local or not rule.allowed or "." in rule.source)

    def rank(rule: R) -> tuple[int, int, bool]:
        to, of = rule.destination.lower(), rule.source.lower()
        return destinations.index(to), sources.index(of), rule.allowed

    return min(filter(fits, rules), key=rank, default=None)


def would_stop_a_call(denial: IntentionLike, rules: Sequence[IntentionLike], local_dc: str) -> bool:
    """Whether `rules` allow a call that they would deny together with `denial`."""
    destination = denial.destination.lower()
    relevant = [each for each in rules if each.destination.lower() in (destination, "*")]
    allowing = [each for each in relevant if each.allowed]
    service, datacenter = _split_source(denial)
    # A caller that no rule names is treated like `*`, so only the named ones need a test of their
    # own. Of those, a denial of `*` outranks only the rules for all destinations.
    services = {service}
    if service == "*":
        services |= {_split_source(each)[0] for each in allowing if each.destination == "*"}
    datacenters = {datacenter}
    if not datacenter:
        datacenters = {local_dc, *(_split_source(each)[1] for each in allowing)} - {""}
    for caller in map(ServiceName._make, product(services, datacenters)):
        present = match_intention(relevant, caller, destination, local_dc)
        if present is None or not present.allowed:
            continue
        if match_intention([present, denial], caller, destination, local_dc) is denial:
            return True
    return False


def _split_source(rule: IntentionLike) -> tuple[str, str]:
    """Returns the service of a rule's source, and its datacenter or ""."""
    service, dot, datacenter = rule.source.lower().rpartition(".")
    return (service, datacenter) if dot else (datacenter, "")


def no_rule_allows(source: str, destination: str) -> str:
    """Why a call that matches no intention is refused, with the command that allows it."""
    return f"no rule allows it; run `gossip intention create {source} {destination}`"
