"""Services and checks that the files of an agent define, as Consul's users have them."""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeAlias, TypeVar

import gossip
from gossip._text import printable
from gossip.agent.config.files import ConfigFile
from gossip.agent.config.findings import Findings
from gossip.catalog import Service
from gossip.catalog import definitions as consul
from gossip.catalog.blocks import Dialect, Grade
from gossip.catalog.kinds import Kind
from gossip.catalog.proxies import sidecar_id
from gossip.catalog.records import CHECK, SERVICE, checked_service
from gossip.catalog.services import RECORD_BYTES_MAX, check_ids

KEYS: Mapping[str, str] = {
    "service": "service",
    "services": "service",
    "check": "check",
    "checks": "check",
}
"""Keys of files, and what they define one or several of."""

RECORDS_MAX, BYTES_MAX = 8192, 1 << 22
"""Services and checks of a node, and their bytes, as gossip/core/base/limits.pxi has it."""

T = TypeVar("T")
Sized: TypeAlias = tuple[str, int]
"""The key of a record, and the bytes of its value."""


@dataclass(frozen=True, slots=True)
class Written:
    """A service or a check as a file has it.

    what: `service` or `check`. id: empty if it has none. place: the file and the line.
    """

    what: str
    fields: object
    id: str
    place: str


@dataclass(frozen=True, slots=True)
class Defined:
    """What is to be registered, by ids.

    services: the arguments of `Services.register`. checks: those that stand beside their service,
    as the arguments of `Services.add_check`. broken: what cannot be used, and stays as it was.
    """

    services: Mapping[str, dict[str, Any]] = field(default_factory=dict)
    checks: Mapping[str, dict[str, Any]] = field(default_factory=dict)
    broken: Collection[str] = ()

    def __bool__(self) -> bool:
        return bool(self.services or self.checks or self.broken)

    def after(self, before: Defined) -> Defined:
        """With what is broken now as it was before."""

        def both(now: Mapping[str, T], old: Mapping[str, T]) -> dict[str, T]:
            return {**{id: one for id, one in old.items() if id in self.broken}, **now}

        services = both(self.services, before.services)
        return Defined(services, both(self.checks, before.checks), self.broken)


NOTHING = Defined()


def written_in(file: ConfigFile) -> Iterator[Written]:
    """The services and checks that a file defines."""
    for key, what in KEYS.items():
        found = file.values.get(key)
        found = [] if found is None else found
        for each in found if isinstance(found, list) else [found]:
            named = {"name": "", "id": ""}
            if isinstance(each, dict):
                named |= {name.lower(): str(value) for name, value in each.items() if value}
            name = named["name"]
            place = f"{file.place(key, name)}: {what} {printable(name)}".rstrip()
            yield Written(what, each, named["id"] or name, place)


def defined(written: Iterable[Written], scripts: bool, found: Findings) -> Defined:
    """Checks all definitions. A fault costs the field that has it or, where nothing can be without
    that, the whole service or check.

    scripts: whether their checks may run programs.
    """
    services: dict[str, dict[str, Any]] = {}
    checks: dict[str, dict[str, Any]] = {}
    broken: set[str] = set()
    room = _Room()
    for each in written:
        is_service = each.what == "service"
        read = consul.service if is_service else consul.check
        given, faults = read(each.fields, Dialect.FILE, scripts=scripts)
        harmless = [fault for fault in faults if fault.grade is Grade.HARMLESS]
        found.warnings += (f"{each.place}: {fault}" for fault in harmless)
        texts = [str(fault) for fault in faults if fault.grade is not Grade.HARMLESS]
        try:
            if given is None:
                raise gossip.ArgumentError("; ".join(texts))
            if is_service:
                both = [given, *filter(None, [given.pop("sidecar", None)])]
                room.take([record for one in both for record in _records_of(one)])
                services |= {one["id"]: one for one in both}
            else:
                room.take([_record_of(given["check"].id, given["check"])])
                checks[given["check"].id] = given
        except gossip.ArgumentError as error:
            broken |= {each.id, sidecar_id(each.id)}
            found.left_out.append(f"{each.place} is ignored: {error}")
        else:
            found.left_out += (f"{each.place}: {text}" for text in texts)
    return Defined(services, checks, broken)


def _records_of(given: Mapping[str, Any]) -> list[Sized]:
    """The records of a service. Raises ArgumentError if it is too long for one."""
    ids = check_ids(given["id"], given["check"])
    fields = {name: value for name, value in given.items() if name != "check"}
    service = Service(**{**fields, "tags": tuple(given["tags"])}, check_ids=tuple(ids))
    size = len(checked_service(service))
    if size > RECORD_BYTES_MAX:
        raise gossip.ArgumentError(f"a service has at most {RECORD_BYTES_MAX} bytes")
    return [(SERVICE + given["id"], size), *map(_record_of, ids, given["check"])]


def _record_of(id: str, check: Kind) -> Sized:
    """A check has at least these bytes; nobody knows its output yet."""
    return CHECK + id, len(check.name) + len(check.notes)


class _Room:
    """The records that a node would have."""

    def __init__(self) -> None:
        self._keys: set[str] = set()
        self._bytes = 0

    def take(self, records: list[Sized]) -> None:
        """Raises ArgumentError if a node cannot have them beside the others."""
        keys = Counter(key for key, _ in records)
        twice = next((key for key, count in keys.items() if count > 1 or key in self._keys), "")
        if twice:
            id = twice.partition("/")[2]
            raise gossip.ArgumentError(
                f"there are two with the id {id!r}: give each one of its own"
            )
        if len(self._keys) + len(keys) > RECORDS_MAX:
            raise gossip.ArgumentError(f"a node has at most {RECORDS_MAX} services and checks")
        size = self._bytes + sum(len(key) + size for key, size in records)
        if size > BYTES_MAX:
            text = f"the services and checks of a node have at most {BYTES_MAX} bytes together"
            raise gossip.ArgumentError(text)
        self._keys.update(keys)
        self._bytes = size
