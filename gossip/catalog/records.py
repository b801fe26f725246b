"""Services, checks and nodes as values, and the JSON of their records. No I/O, no clock.

The fields of the JSON have Consul's names. Fields with their default values are left out.
"""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any, ClassVar, TypeVar

from gossip._pickles import added_fields
from gossip._plain import Plain
from gossip.catalog.blocks import Dialect, Grade, read
from gossip.catalog.fields import PROXY
from gossip.errors import ArgumentError
from gossip.members import Member, Status

T = TypeVar("T")

SERVICE = "service/"
CHECK = "check/"
NODE = "node/"
"""Only of nodes without an agent."""

GATEWAY = "gateway"
"""At which port a node takes questions to other datacentres."""

OUTPUT_BYTES_SENT = 512
"""How much of the output of a check other nodes get."""


class Health(StrEnum):
    """How a check, an instance or a node is: `passing`, `warning` or `critical`."""

    PASSING = "passing"
    WARNING = "warning"
    CRITICAL = "critical"


_WORSE = (Health.PASSING, Health.WARNING, Health.CRITICAL)


@added_fields({3: "kind proxy native"})
@dataclass(frozen=True, slots=True)
class Service(Plain):
    """A service as it was registered.

    Attributes:
        name: what clients ask for.
        id: unique on its node.
        port: 0 if it has none.
        address: where it listens; empty: at the address of its node.
        tags: words by which clients choose.
        meta: more about it.
        weights: its share of the clients while it is passing, and while it is warning.
        check_ids: the checks that were registered with it.
        grace: for how many seconds it keeps its health after its node has crashed, because it is
            another process.
        kind: `connect-proxy` for one that takes calls for another service by mutual TLS,
            `mesh-gateway` for one that passes them on; else empty.
        proxy: what Consul's `Proxy` says of such a one, as `DestinationServiceName`.
        native: whether it takes calls by mutual TLS itself.
    """

    name: str
    id: str
    port: int = 0
    address: str = ""
    tags: tuple[str, ...] = ()
    meta: Mapping[str, str] = field(default_factory=dict, hash=False)
    weights: tuple[int, int] = (1, 1)
    check_ids: tuple[str, ...] = ()
    grace: int = 0
    kind: str = ""
    proxy: Mapping[str, Any] = field(default_factory=dict, hash=False)
    native: bool = False

    @property
    def stands_for(self) -> str:
        """The service whose calls it takes by mutual TLS; empty if it takes none."""
        if self.kind == "connect-proxy":
            return str(self.proxy.get("DestinationServiceName", ""))
        return self.name if self.native else ""


@dataclass(frozen=True, slots=True)
class Check(Plain):
    """A health check, and what it found last.

    Attributes:
        id: unique on its node.
        name: for people.
        status: what it found.
        output: why; other nodes get its first 512 bytes.
        notes: for people.
        type: `ttl`, `pid` and so on; empty if the pool itself checks it.
        service_id: the service that it checks; empty: the whole node.
    """

    id: str
    name: str
    status: Health = Health.CRITICAL
    output: str = ""
    notes: str = ""
    type: str = ""
    service_id: str = ""


# What the pool says of a node, as Consul does.
_ALIVE = Check("serfHealth", "Serf Health Status", Health.PASSING, "Agent alive and reachable")
_FAILED = replace(_ALIVE, status=Health.CRITICAL, output="Agent not live or unreachable")
_SILENT = replace(_FAILED, output="Agent does not answer")


@added_fields({3: "silent"})
@dataclass(frozen=True, slots=True)
class Host(Plain):
    """A member of the pool, as the place of services.

    Attributes:
        name: its name.
        address: its IP address.
        port: its port for gossip; 0 if it is no member, but was registered by others.
        meta: its tags.
        failed: whether it is marked as failed.
        silent: whether it answers nobody just now.
    """

    name: str
    address: str
    port: int = 0
    meta: Mapping[str, str] = field(default_factory=dict, hash=False)
    failed: bool = False
    silent: bool = False

    _only_if_true: ClassVar[frozenset[str]] = frozenset({"silent"})

    @classmethod
    def of(cls, member: Member) -> Host:
        failed = member.status is Status.FAILED
        return cls(member.name, *member.address, dict(member.tags), failed, member.silent)

    @property
    def own_checks(self) -> tuple[Check, ...]:
        """The check that the pool itself makes, of a member."""
        check = _FAILED if self.failed else _SILENT if self.silent else _ALIVE
        return (check,) if self.port else ()


@dataclass(frozen=True, slots=True)
class Instance(Plain):
    """A service that runs on one node, with its checks and those of the node.

    Attributes:
        service: the service as registered.
        host: the node that runs it.
        checks: all its checks, those of the node first.
    """

    service: Service
    host: Host
    checks: tuple[Check, ...]

    @property
    def name(self) -> str:
        """The name of the service."""
        return self.service.name

    @property
    def id(self) -> str:
        """Its id, unique on its node."""
        return self.service.id

    @property
    def node(self) -> str:
        """The name of its node."""
        return self.host.name

    @property
    def address(self) -> str:
        """Where clients reach it."""
        return self.service.address or self.host.address

    @property
    def port(self) -> int:
        """Its port; 0 if it has none."""
        return self.service.port

    @property
    def tags(self) -> tuple[str, ...]:
        """Its tags."""
        return self.service.tags

    @property
    def meta(self) -> Mapping[str, str]:
        """What was registered about it."""
        return self.service.meta

    @property
    def status(self) -> Health:
        """The worst of its checks."""
        return worst(self.checks)


def unless_alone(instances: list[Instance], *usable: Health) -> list[Instance]:
    """Silence counts against instances only while another one has a `usable` status. Otherwise the
    check of their nodes passes: an instance that may only stand still is better than none.
    """
    if not any(each.host.silent for each in instances) or any(
        each.status in usable for each in instances
    ):
        return instances
    return [
        replace(each, checks=(_ALIVE, *each.checks[1:])) if each.host.silent else each
        for each in instances
    ]


def worst(checks: Sequence[Check]) -> Health:
    """Passing if there is none."""
    return max((check.status for check in checks), key=_WORSE.index, default=Health.PASSING)


class Misfit(ValueError):
    """The value of a record is no service or check."""


def write_service(service: Service) -> bytes:
    passing, warning = service.weights
    return _written(
        Name=service.name,
        Port=service.port,
        Address=service.address,
        Tags=service.tags,
        Meta=service.meta,
        Weights={} if service.weights == (1, 1) else {"Passing": passing, "Warning": warning},
        Checks=service.check_ids,
        Grace=service.grace,
        Kind=service.kind,
        Proxy=service.proxy,
        Native=service.native,
    )


def checked_service(service: Service) -> bytes:
    """The value of its record. Raises ArgumentError if it cannot be registered."""
    if not service.name:
        raise ArgumentError("a service needs a name")
    try:
        value = write_service(service)
        if read_service(service.id, value) != service:
            raise Misfit("a field has the wrong type")
    except (TypeError, ValueError) as error:
        text = f"service {service.name!r} cannot be registered: {error}"
        raise ArgumentError(text) from None
    return value


def write_check(check: Check) -> bytes:
    return _written(
        Name=check.name,
        Status=str(check.status),
        Output=cut(check.output, OUTPUT_BYTES_SENT),
        Notes=check.notes,
        Type=check.type,
        ServiceID=check.service_id,
    )


def cut(text: str, size: int) -> str:
    """The first bytes of a text, without half a letter at the end."""
    return text.encode("utf-8", "replace")[:size].decode("utf-8", "ignore")


def _written(**fields: object) -> bytes:
    kept = {name: value for name, value in fields.items() if value}
    return json.dumps(kept, ensure_ascii=False, separators=(",", ":")).encode()


def write_host(host: Host) -> bytes:
    """Of one without an agent."""
    return _written(Address=host.address, Meta=host.meta)


def read_host(name: str, value: bytes) -> Host:
    """Raises Misfit."""
    body = _read(value)
    address = _text(_field(body, "Address", ""))
    meta: dict[str, Any] = _field(body, "Meta", {})
    if not address:
        raise Misfit("it has no Address")
    return Host(_text(name), address, 0, {_text(key): _text(each) for key, each in meta.items()})


def read_service(id: str, value: bytes) -> Service:
    """Raises Misfit."""
    body = _read(value)
    weights: dict[str, Any] = _field(body, "Weights", {})
    meta: dict[str, Any] = _field(body, "Meta", {})
    return Service(
        _name(body),
        _text(id),
        _number(body, "Port", 0, 65535),
        _text(_field(body, "Address", "")),
        _texts(_field(body, "Tags", [])),
        {_text(key): _text(each) for key, each in meta.items()},
        (_number(weights, "Passing", 1, 65535), _number(weights, "Warning", 1, 65535)),
        _texts(_field(body, "Checks", [])),
        _number(body, "Grace", 0, 3600),
        _text(_field(body, "Kind", "")),
        _proxy(_field(body, "Proxy", {})),
        _field(body, "Native", False),
    )


def _proxy(given: dict[str, Any]) -> dict[str, Any]:
    """With one value of the wrong type, clients could read no instance of the service."""
    if given:
        _field(given, "Upstreams", [])
        for fault in read(PROXY, given, Dialect.REQUEST, "Proxy")[1]:
            if fault.grade is Grade.WRONG:
                raise Misfit(fault.text)
        try:
            json.dumps(given, allow_nan=False, ensure_ascii=False).encode()
        except (ValueError, RecursionError):
            raise Misfit("Proxy has a value that JSON cannot represent") from None
    return given


def read_check(id: str, value: bytes) -> Check:
    """Raises Misfit."""
    body = _read(value)
    status = _field(body, "Status", "")
    if status not in _WORSE:
        raise Misfit(f"Status is {status!r}")
    texts = (_text(_field(body, name, "")) for name in ("Output", "Notes", "Type", "ServiceID"))
    return Check(_text(id), _name(body), Health(status), *texts)


def _read(value: bytes) -> dict[str, Any]:
    try:
        body = json.loads(value)
    except (ValueError, RecursionError):
        raise Misfit("it is not JSON") from None
    if not isinstance(body, dict):
        raise Misfit("it is not a JSON object")
    return body


def _field(body: Mapping[str, Any], name: str, usual: T) -> T:
    value = body.get(name, usual)
    if type(value) is not type(usual):
        raise Misfit(f"{name} is {value!r}")
    return value


def _number(body: Mapping[str, Any], name: str, usual: int, most: int) -> int:
    value = _field(body, name, usual)
    if not 0 <= value <= most:
        raise Misfit(f"{name} is {value}")
    return value


def _name(body: Mapping[str, Any]) -> str:
    name = _text(_field(body, "Name", ""))
    if not name:
        raise Misfit("it has no Name")
    return name


def _texts(values: list[Any]) -> tuple[str, ...]:
    return tuple(map(_text, values))


def _text(value: object) -> str:
    """Only what every JSON parser takes."""
    if isinstance(value, str):
        try:
            value.encode()
            return value
        except UnicodeEncodeError:
            pass
    raise Misfit(f"{value!r} is not a string")
