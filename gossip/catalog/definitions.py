"""Services and checks as Consul's users define them, in requests and in files. Pure.

`service` and `check` name all faults of a definition. A request that has any is refused; of a file
an agent uses what is left.
"""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_address
from typing import Any

from gossip.catalog.blocks import Dialect, Fault, Grade, read
from gossip.catalog.fields import CHECK, SERVICE
from gossip.catalog.kinds import (
    GRPC,
    HTTP,
    PID,
    TCP,
    TTL,
    UDP,
    Alias,
    H2Ping,
    Kind,
    Script,
    check_kind,
)
from gossip.catalog.proxies import problems, sidecar_of, spelt
from gossip.catalog.records import Health, Service, checked_service
from gossip.errors import ArgumentError

INTERVAL_MIN = 1.0

_PLACES = "HTTP", "TCP", "UDP", "GRPC", "Args", "H2PING"
"""Fields that say where a check looks. Of several the first counts."""


def service(
    given: object, dialect: Dialect = Dialect.REQUEST, *, scripts: bool = False
) -> tuple[dict[str, Any] | None, list[Fault]]:
    """The arguments of `Services.register`, or None if it cannot be registered; and all faults.

    If it has a sidecar, the arguments for that are among them, as `sidecar`.

    scripts: whether its checks may run programs.
    """
    path = "service" if dialect is Dialect.FILE else ""
    found, faults = read(SERVICE, given, dialect, path)
    if any(fault.path == path for fault in faults):  # it is no object
        return None, faults
    given = _service(found, path, dialect, scripts, faults)
    inner = found.get("connect", {}).get("sidecar_service")
    if given is not None and inner is not None:
        sidecar = _service(sidecar_of(given, inner), path, dialect, scripts, faults)
        if sidecar is not None and "kind" in sidecar:
            given["sidecar"] = sidecar
    return given, faults


def _service(
    found: dict[str, Any], path: str, dialect: Dialect, scripts: bool, faults: list[Fault]
) -> dict[str, Any] | None:
    """A service as it was declared, or None if there can be none."""
    faults += without_address(found, path)
    weights = found.get("weights", {})
    if weights.get("passing") == 0:
        faults.append(_fault(Grade.MISTAKE, path, "Weights.Passing must be above 0"))
    arguments = {
        "name": found.get("name", ""),
        "id": found.get("id") or found.get("name", ""),
        "port": found.get("port", 0),
        "address": found.get("address", ""),
        "tags": found.get("tags", []),
        "meta": found.get("meta", {}),
        "weights": (weights.get("passing", 1), weights.get("warning", 1)),
    }
    of_calls: dict[str, Any] = {
        "kind": found.get("kind"),
        "proxy": spelt(found.get("proxy", {})),
        "native": found.get("connect", {}).get("native"),
    }
    of_calls = {name: value for name, value in of_calls.items() if value}
    mistakes = [*problems(Service(arguments["name"], arguments["id"], **of_calls))]
    faults += (_fault(Grade.MISTAKE, path, text) for text in mistakes)
    if not mistakes:  # else it is a plain service, which takes no calls
        arguments |= of_calls
    try:
        checked_service(Service(**{**arguments, "tags": tuple(arguments["tags"])}))
    except ArgumentError as error:
        faults.append(_fault(Grade.WRONG, path, str(error)))
    checks, spoilt = {**found.get("checks", {}), **found.get("check", {})}, _spoilt(faults)
    kinds = [
        _kind(each, at, dialect, scripts, faults) for at, each in checks.items() if at not in spoilt
    ]
    unchecked = bool(checks) and checks.keys() <= spoilt  # it would always pass
    if unchecked or any(fault.grade is Grade.WRONG for fault in faults):
        return None
    return {**arguments, "check": [kind for kind in kinds if kind is not None]}


def check(
    given: object, dialect: Dialect = Dialect.REQUEST, *, scripts: bool = False
) -> tuple[dict[str, Any] | None, list[Fault]]:
    """The arguments of `Services.add_check`, or None if it cannot be added; and all faults.

    scripts: whether it may run a program.
    """
    path = "check" if dialect is Dialect.FILE else ""
    found, faults = read(CHECK, given, dialect, path)
    if any(fault.path == path for fault in faults):
        return None, faults
    found["id"] = found.get("check_id") or found.get("id") or found.get("name", "")
    if not found["id"]:
        text = "a check that is not in a service needs an id or a name"
        faults.append(_fault(Grade.WRONG, path, text))
    spoilt = path in _spoilt(faults)
    kind = None if spoilt else _kind(found, path, dialect, scripts, faults)
    if kind is None:
        return None, faults
    return {"check": kind, "service_id": found.get("service_id", "")}, faults


def without_address(found: dict[str, Any], path: str) -> Iterator[Fault]:
    """Removes the address of a service if it is that of no machine."""
    try:
        is_any = ip_address(found.get("address", "").strip("[]")).is_unspecified
    except ValueError:  # a host name
        return
    if is_any:
        text = f"Invalid service address: clients cannot call {found.pop('address')}"
        yield _fault(Grade.MISTAKE, path, text)


def _fault(grade: Grade, path: str, text: str) -> Fault:
    return Fault(grade, path, f"{path}: {text}" if path else text)


def _spoilt(faults: list[Fault]) -> set[str]:
    """The paths of objects that are none, or lack a field: without it a check would be another."""
    costly = [fault.path for fault in faults if fault.grade in (Grade.MISSING, Grade.WRONG)]
    return {*costly, *(path.rpartition(".")[0] for path in costly)}


def _kind(
    found: dict[str, Any], path: str, dialect: Dialect, scripts: bool, faults: list[Fault]
) -> Kind | None:
    """A check as it was declared, or None if there can be none."""
    found["args"] = found.get("args") or found.get("script_args")
    faults += _contradictions(found, path)
    try:
        if found["args"] and not scripts:
            switch = "local_script" if dialect is Dialect.FILE else "script"
            raise ArgumentError(f"checks may not run programs here: see enable_{switch}_checks")
        kind = _made(found)
        check_kind(kind)
    except ArgumentError as error:
        faults.append(_fault(Grade.WRONG, path, str(error)))
        return None
    return kind


def _contradictions(found: dict[str, Any], path: str) -> Iterator[Fault]:
    places = [name for name in _PLACES if found.get(name.lower())]
    ways = [name for name in ("PID", "TTL") if found.get(name.lower())]
    if found.get("alias_service") or found.get("alias_node"):
        ways.append("AliasService")
    ways += places[:1]
    if len(ways) > 1:
        text = f"{' and '.join(ways)} exclude each other: make a check for each"
        yield _fault(Grade.MISTAKE, path, text)
    elif len(places) > 1:
        yield _fault(Grade.HARMLESS, path, f"only {places[0]} is used, not {places[1]}")
    if ways == ["TTL"] and found.get("interval"):
        yield _fault(Grade.MISTAKE, path, "Interval and TTL exclude each other")
    if places and found.get("interval", 1) <= 0:
        yield _fault(Grade.MISTAKE, path, "Interval must be above 0")
    if found.get("failures_before_warning", 0) > found.get("failures_before_critical", 0):
        text = "FailuresBeforeWarning must not be above FailuresBeforeCritical"
        yield _fault(Grade.MISTAKE, path, text)


def _made(found: dict[str, Any]) -> Kind:
    """Raises ArgumentError."""
    status = found.get("status")
    if status and status not in list(Health):
        raise ArgumentError(f"Status is passing, warning or critical, not {status!a}")
    common: dict[str, Any] = {
        "id": found.get("check_id") or found.get("id", ""),
        "name": found.get("name", ""),
        "notes": found.get("notes", ""),
        "deregister_after": max(found.get("deregister_critical_service_after", 0), 0) or None,
    }
    if "pid" in found:
        return PID(found["pid"], **common)
    common["status"] = Health(status or "critical")
    if found.get("ttl"):
        return TTL(found["ttl"], **common)
    if found.get("alias_service") or found.get("alias_node"):
        return Alias(found.get("alias_service", ""), node=found.get("alias_node", ""), **common)
    if not any(found.get(name.lower()) for name in _PLACES):
        raise ArgumentError(f"a check needs {', '.join(_PLACES)}, TTL, PID, or AliasService")
    if "interval" not in found:
        raise ArgumentError("a periodic check needs an Interval, such as 10s")
    common["interval"] = max(found["interval"], INTERVAL_MIN)
    if found.get("timeout", 0) > 0:
        common["timeout"] = found["timeout"]
    common["success_before_passing"] = found.get("success_before_passing", 0)
    common["failures_before_warning"] = found.get("failures_before_warning") or None
    common["failures_before_critical"] = found.get("failures_before_critical", 0)
    return _looked(found, common)


def _looked(found: dict[str, Any], common: dict[str, Any]) -> Kind:
    tls = {
        "verify": not found.get("tls_skip_verify"),
        "server_name": found.get("tls_server_name", ""),
    }
    if found.get("http"):
        headers = found.get("header", {})
        return HTTP(
            found["http"],
            method=found.get("method") or "GET",
            headers={name: ", ".join(map(str, each)) for name, each in headers.items()},
            body=found.get("body", ""),
            redirects=not found.get("disable_redirects"),
            **common,
            **tls,
        )
    if found.get("tcp"):
        return TCP(found["tcp"], **common)
    if found.get("udp"):
        return UDP(found["udp"], **common)
    if found.get("grpc"):
        address, _, name = found["grpc"].partition("/")
        is_tls = found.get("grpc_use_tls", False)
        return GRPC(address, service=name, tls=is_tls, **common, **tls)
    if found["args"]:
        return Script(found["args"], **common)
    is_tls = found.get("h2ping_use_tls", True)
    return H2Ping(found["h2ping"], tls=is_tls, **common, **tls)
