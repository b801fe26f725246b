"""A few targets of a large service, for the requests that come before all of them are built."""

from __future__ import annotations

from collections.abc import Sequence, Set

from xxhash import xxh3_64_digest

from gossip._core import heaviest_of
from gossip._io.randomness import rng
from gossip.catalog.records import Instance
from gossip.catalog.routing.target_builder import TargetBuilder
from gossip.catalog.routing.targets import Targets, packed_seeds, seed_of

SAMPLE_SIZE = 24
"""Number of instances that a request adds."""

USABLE_MIN = 3
"""A sample must have an address for each attempt of a request."""


class Sample:
    """Has random instances, and for each key those that rendezvous hashing would try first. So a
    key goes to the same instance as among all targets."""

    def __init__(self, instances: Sequence[Instance], suspects: Set[str]) -> None:
        self._instances = instances
        self._suspects = suspects
        self._chosen: dict[int, Instance] = {}  # by position
        self._seeds = b""
        self._builder = TargetBuilder(None)

    def targets_for(self, key: bytes | None) -> Targets | None:
        """Returns None if so many instances are in trouble that only all of them can decide."""
        if key is not None:
            added = self._add(heaviest_of(xxh3_64_digest(key), self._all_seeds(), SAMPLE_SIZE))
        elif not self._chosen:
            among = self._of_one_weight()
            drawn = rng.sample(among, min(len(among), SAMPLE_SIZE))
            if len(drawn) < USABLE_MIN:  # for the later attempts
                size = len(self._instances)
                drawn += rng.sample(range(size), min(size, USABLE_MIN))
            added = self._add(drawn)
        else:
            added = {*self._builder.targets.by_address}
        targets = self._builder.targets
        usable = sum(each.address in added for each in targets.usable.targets)
        return targets if usable >= USABLE_MIN and not self._builder.uses_fallback else None

    def _of_one_weight(self) -> Sequence[int]:
        """The positions of the instances with a weight that is drawn by its share of the requests.
        A sample of all instances would mostly lack the few heavy ones."""
        weights = [each.service.weights[0] for each in self._instances]
        if len({*weights}) <= 1:
            return range(len(weights))
        [drawn] = rng.choices(weights, weights)
        return [at for at, weight in enumerate(weights) if weight == drawn]

    def _all_seeds(self) -> bytes:
        if not self._seeds:
            self._seeds = packed_seeds(
                [
                    seed_of(each.service.address or each.host.address, each.service.port)
                    for each in self._instances
                ]
            )
        return self._seeds

    def _add(self, positions: Sequence[int]) -> set[tuple[str, int]]:
        """Returns the addresses of these instances."""
        added = {at: self._instances[at] for at in positions}
        self._chosen |= added
        for _ in self._builder.update([*self._chosen.values()], self._suspects, ()):
            pass
        return {(each.address, each.port) for each in added.values()}
