"""Turns the instances of a service into the addresses that get its requests. No I/O."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Collection, Sequence
from typing import NamedTuple

from gossip.catalog.failover import usable
from gossip.catalog.records import Health, Instance, worst
from gossip.members import Address

_NAME = r"[\w-]{1,63}(\.[\w-]{1,63})*\.?"  # or an IPv4 address
_IPV6 = r"([\da-fA-F]{0,4}:){2,8}[\da-fA-F.]*(%[\w.-]+)?"
_HOST = re.compile(f"{_NAME}|{_IPV6}", re.ASCII)
"""Matches a host name or an IP address. Instances with any other address are ignored, because the
address comes from another member and becomes part of a URL."""


class Query(NamedTuple):
    """The instances that a request asks for."""

    name: str
    tag: str | None

    def __str__(self) -> str:
        with_tag = "" if self.tag is None else f" with the tag {self.tag!r}"
        return f"service {self.name!r}{with_tag}"


class Target(NamedTuple):
    """What the catalog says about the instances at one address."""

    address: Address
    weight: int  # 0: it gets no requests
    silent: bool  # each instance is on a silent or failed member
    failed: bool
    members: tuple[str, ...]
    is_registered: bool = True  # once False, `silent` and `failed` are no longer updated
    restartable: tuple[str, ...] = ()  # the failed members whose master may keep the port open


def targets_of(
    instances: Sequence[Instance],
    suspects: Collection[str],
    with_master: Collection[tuple[str, str]],
) -> tuple[Target, ...]:
    """Groups the instances by address. Like `pick`, it avoids suspected members if it can, and
    ignores the weights if all are 0.

    with_master: the node and id of each instance whose process may have a master.
    """
    reachable = [each for each in instances if each.port and _HOST.fullmatch(each.address)]
    healthy = usable(reachable)
    healthy = [each for each in healthy if each.node not in suspects] or healthy
    has_weights = any(map(_weight, healthy))
    weights: defaultdict[Address, int] = defaultdict(int)
    for each in healthy:
        weights[Address(each.address, each.port)] += _weight(each) if has_weights else 1
    groups = defaultdict(list)
    for each in reachable:
        groups[Address(each.address, each.port)].append(each)
    return tuple(
        Target(
            address,
            weights[address],
            silent=all(each.host.silent or each.host.failed for each in group),
            failed=all(each.host.failed for each in group),
            members=tuple(each.node for each in group),
            restartable=tuple(each.node for each in group if _is_restartable(each, with_master)),
        )
        for address, group in groups.items()
    )


def _weight(instance: Instance) -> int:
    passing, warning = instance.service.weights
    return warning if instance.status is Health.WARNING else passing


def _is_restartable(instance: Instance, with_master: Collection[tuple[str, str]]) -> bool:
    if not instance.host.failed or (instance.node, instance.id) not in with_master:
        return False
    own_checks = instance.checks[1:]  # the first is `serfHealth`
    return worst(own_checks) is not Health.CRITICAL
