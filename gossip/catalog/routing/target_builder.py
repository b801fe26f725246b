"""Turns the instances of a service into its targets, and applies their changes. No I/O."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Collection, Iterator, Sequence, Set
from itertools import compress, count
from operator import is_not
from typing import NamedTuple

from gossip._util.answering import is_answering
from gossip.catalog.fallback import NOT_CRITICAL, Condition, condition_of, excused
from gossip.catalog.records import Health, Instance, worst
from gossip.catalog.routing.targets import Target, Targets, seed_of
from gossip.members import Address

_NAME = r"[\w-]{1,63}(\.[\w-]{1,63})*\.?"  # or an IPv4 address
_IPV6 = r"([\da-fA-F]{0,4}:){2,8}[\da-fA-F.]*(%[\w.-]+)?"
_HOST = re.compile(f"{_NAME}|{_IPV6}", re.ASCII)
"""Matches a host name or an IP address. Instances with any other address are ignored, because the
address comes from another member and becomes part of a URL."""


class _Kind(NamedTuple):
    """All that decides the share of an instance. A large service has few kinds."""

    condition: Condition
    is_suspected: bool
    weight: int


class TargetBuilder:
    """Keeps the targets of one query. The catalog replaces an `Instance` whenever anything about it
    changes, so an update looks only at the objects that have come or gone.

    Attributes:
        targets: the result of the last complete update.
        size_of_update: how many instances the unfinished update concerns, as far as is known.
    """

    def __init__(self, tag: str | None) -> None:
        self._tag = tag
        self.targets = Targets({})
        self.size_of_update = 0
        self._instances: Sequence[Instance] = ()
        self.suspects: Set[str] = frozenset()
        self._groups: dict[Address, dict[int, tuple[Instance, _Kind]]] = {}  # and by `id`
        self._counts: Counter[_Kind] = Counter()
        self._weights: dict[_Kind, int] = {}

    def size(self) -> int:
        """The number of instances behind the targets."""
        return self._counts.total()

    @property
    def uses_fallback(self) -> bool:
        """Whether an instance gets requests only for lack of better ones."""
        used = (kind for kind, weight in self._weights.items() if weight)
        return any(it.is_suspected or not (it.weight and is_answering(it.condition)) for it in used)

    def update(
        self,
        instances: Sequence[Instance],
        suspects: Set[str],
        with_master: Collection[tuple[str, str]],
    ) -> Iterator[None]:
        """Yields between its steps. Exhaust it before the next update.

        with_master: the node and id of each instance whose process may have a master.
        """
        gone, come = _changes(self._instances, instances)
        if self._instances and (nodes := suspects ^ self.suspects):
            come += [each for each in instances if each.host.name in nodes]
        gone, come = with_tag(gone, self._tag), with_tag(come, self._tag)
        self.suspects, self.size_of_update = suspects, len(gone) + len(come)
        affected: dict[Address, None] = {}
        for changed, apply in (come, self._put), (gone, self._remove):
            for each in changed:
                yield
                address = Address(each.address, each.port)
                if address.port and _HOST.fullmatch(address.host):
                    apply(address, each)
                    affected[address] = None
        self._instances = instances
        before, self._weights = self._weights, _weights(self._counts)
        if any(before.get(kind, weight) != weight for kind, weight in self._weights.items()):
            affected |= dict.fromkeys(self._groups)
            self.size_of_update += len(affected)
        if affected:
            by_address = self.targets.by_address.copy()
            for address in affected:
                yield
                if address in self._groups:
                    by_address[address] = self._target(address, with_master)
                else:
                    by_address.pop(address, None)
            yield
            targets = Targets(by_address)
            if self.targets.usable.known_seeds:  # the next request with a key need not wait
                yield
                targets.usable.seeds()
            self.targets = targets
        self.size_of_update = 0

    def _put(self, address: Address, instance: Instance) -> None:
        self._remove(address, instance)
        condition = condition_of(instance)
        passing, warning = instance.service.weights
        weight = warning if condition.status is Health.WARNING else passing
        kind = _Kind(condition, instance.host.name in self.suspects, weight)
        self._groups.setdefault(address, {})[id(instance)] = instance, kind
        self._counts[kind] += 1

    def _remove(self, address: Address, instance: Instance) -> None:
        if id(instance) not in (group := self._groups.get(address, {})):
            return
        _, kind = group.pop(id(instance))
        self._counts[kind] -= 1
        if not self._counts[kind]:
            del self._counts[kind]
        if not group:
            del self._groups[address]

    def _target(self, address: Address, with_master: Collection[tuple[str, str]]) -> Target:
        weight, silent, failed, members, restartable = 0, True, True, [], []
        for instance, kind in self._groups[address].values():
            host = instance.host
            weight += self._weights[kind]
            silent &= host.silent or host.failed
            failed &= host.failed
            members.append(host.name)
            if host.failed and _may_restart(instance, with_master):
                restartable.append(host.name)
        seed = seed_of(*address)
        return Target(address, seed, weight, silent, failed, tuple(members), tuple(restartable))


def with_tag(instances: Sequence[Instance], tag: str | None) -> list[Instance]:
    return [*instances] if tag is None else [it for it in instances if tag in it.service.tags]


def _changes(
    old: Sequence[Instance], new: Sequence[Instance]
) -> tuple[list[Instance], list[Instance]]:
    """Returns the objects that have gone, and those that have come. Equal ends cost little."""
    shorter = min(len(old), len(new))
    head = next(compress(count(), map(is_not, old, new)), shorter)
    tail = next(compress(count(), map(is_not, reversed(old), reversed(new))), shorter)
    tail = min(tail, shorter - head)
    old, new = old[head : len(old) - tail], new[head : len(new) - tail]
    if not (old and new):
        return [*old], [*new]
    kept = {*map(id, old)}.intersection(map(id, new))
    if not kept:
        return [*old], [*new]
    return [it for it in old if id(it) not in kept], [it for it in new if id(it) not in kept]


def _weights(counts: Counter[_Kind]) -> dict[_Kind, int]:
    """The weight of an instance of each kind. Like `pick`, this avoids suspected members if it can,
    and ignores the registered weights if all are 0."""
    conditions: Counter[Condition] = Counter()
    for kind, number in counts.items():
        conditions[kind.condition] += number
    fit = {*filter(is_answering, conditions), *excused(conditions, NOT_CRITICAL)}
    healthy = {it for it in counts if it.condition in fit and it.condition.status in NOT_CRITICAL}
    healthy = {it for it in healthy if not it.is_suspected} or healthy
    has_weights = any(it.weight for it in healthy)
    return {it: (it.weight if has_weights else 1) if it in healthy else 0 for it in counts}


def _may_restart(instance: Instance, with_master: Collection[tuple[str, str]]) -> bool:
    own_checks = instance.checks[1:]  # the first is `serfHealth`
    return (instance.node, instance.id) in with_master and worst(own_checks) is not Health.CRITICAL
