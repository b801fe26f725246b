"""Where the instances of a service take calls, and in which order a caller tries them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from time import monotonic
from typing import Any, NamedTuple

from gossip.catalog.picking import Lots, nearest
from gossip.members import Address

GATEWAY = "mesh-gateway"
"""The service, and the kind, by which gateways are registered."""

OF_MEMBERS = "serfHealth"
"""The check that says whether the node of an instance is alive."""

MEMORY_SECONDS = 60.0
"""For this long an instance whose agent has gone is tried if no other answers."""

BEFORE_GATEWAYS = 2
"""After this many instances have not answered, a caller tries a gateway of its own datacentre."""


class Place(NamedTuple):
    """One instance. distance: the round trip to it in seconds; None if it is unknown."""

    address: Address
    weight: int = 1
    distance: float | None = None

    @classmethod
    def of(cls, entry: Any) -> Place:
        """entry: one of an answer of `/v1/health/`."""
        service = entry["Service"]
        address = Address(service["Address"] or entry["Node"]["Address"], service["Port"])
        return cls(address, service["Weights"]["Passing"], entry.get("Distance"))


def in_turn(places: Sequence[Place]) -> Iterator[Address]:
    """All of them, each drawn from the rest as `Services.pick` draws with `near=True`."""
    left = list(places)
    while drawn := Lots(nearest(left, lambda each: each.distance), lambda each: each.weight).draw():
        left.remove(drawn)
        yield drawn.address


def ways(direct: Iterable[Address], gateways: Iterable[Address]) -> Iterator[Address]:
    """The instances, and gateways among them for a caller that cannot reach their network."""
    direct = iter(direct)
    yield from islice(direct, BEFORE_GATEWAYS)
    gateways = iter(gateways)
    yield from islice(gateways, 1)
    yield from direct
    yield from gateways


class Instances:
    """The instances of one service, from the answers of `/v1/health/`.

    A proxy works on while its agent restarts, though the catalogue then drops it or calls it
    failed. So such an instance stays the last resort for a while. One whose own check fails, or
    that is in maintenance, is not called.
    """

    def __init__(self) -> None:
        self._passing: list[Place] = []
        self._gone: dict[Address, float] = {}

    def take(self, entries: Iterable[Any]) -> None:
        """entries: the whole answer, also those that do not pass."""
        passing, ill, now = [], set(), monotonic()
        for entry in entries:
            failing = {each["CheckID"] for each in entry["Checks"] if each["Status"] != "passing"}
            if not failing:
                passing.append(Place.of(entry))
            elif failing != {OF_MEMBERS}:
                ill.add(Place.of(entry).address)
        known = self._gone | {each.address: now + MEMORY_SECONDS for each in self._passing}
        listed = ill | {each.address for each in passing}
        self._gone = {each: end for each, end in known.items() if end > now and each not in listed}
        self._passing = passing

    def __iter__(self) -> Iterator[Address]:
        yield from in_turn(self._passing)
        now = monotonic()
        yield from [each for each, end in self._gone.items() if end > now]
