"""Proxies, which take calls for a service by mutual TLS, as Consul's users define them. Pure."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any

from gossip.catalog.blocks import Block, in_files
from gossip.catalog.fields import PROXY, UPSTREAM
from gossip.catalog.kinds import TCP, Alias
from gossip.catalog.records import Service
from gossip.errors import ArgumentError
from gossip.members import Address

SIDECAR_PORTS = range(21000, 21256)


def sidecar_id(service_id: str) -> str:
    """The id of the proxy that is registered with a service, and goes with it."""
    return f"{service_id}-sidecar-proxy"


def spelt(found: Mapping[str, Any]) -> dict[str, Any]:
    """A proxy that was read by its table, with the names that Consul's answers have."""
    proxy = _spelt(found, PROXY)
    if "Upstreams" in proxy:
        upstreams = (_spelt(each, UPSTREAM) for each in proxy["Upstreams"].values())
        proxy["Upstreams"] = [{"DestinationType": "service", **each} for each in upstreams]
    return proxy


def _spelt(found: Mapping[str, Any], block: Block) -> dict[str, Any]:
    names = (field.name for field in block.values())
    return {name: found[in_files(name)] for name in names if found.get(in_files(name))}


def problems(service: Service) -> Iterator[str]:
    """Why a proxy could not work as it is defined."""
    if service.kind not in ("", "connect-proxy", "mesh-gateway"):
        yield f"Kind is connect-proxy or mesh-gateway, not {service.kind[:100]!a}"
    if service.kind and service.native:
        yield "a proxy cannot also be Connect.Native"
    if service.kind == "connect-proxy" and not service.stands_for:
        yield "a connect-proxy needs Proxy.DestinationServiceName"
    upstreams = service.proxy.get("Upstreams", [])
    for each in upstreams:
        if each.get("DestinationType", "service") != "service":
            yield "there are no prepared queries: the DestinationType of an upstream is service"
        if not each.get("DestinationName") or not 0 < each.get("LocalBindPort", 0) <= 65535:
            yield "an upstream needs a DestinationName and a LocalBindPort"
    for fields in ("DestinationName", "Datacenter"), ("LocalBindAddress", "LocalBindPort"):
        if len({tuple(map(each.get, fields)) for each in upstreams}) < len(upstreams):
            yield f"two upstreams have the same {' and '.join(fields)}"


def sidecar_of(service: Mapping[str, Any], found: Mapping[str, Any]) -> dict[str, Any]:
    """A `SidecarService` as it was read, with what it takes over from its service."""
    proxy = {
        "destination_service_name": service["name"],
        "destination_service_id": service["id"],
        "local_service_address": "127.0.0.1",
        "local_service_port": service["port"],
    }
    return {
        "name": f"{service['name']}-sidecar-proxy",
        **{name: service[name] for name in ("address", "tags", "meta")},
        **{name: value for name, value in found.items() if value},
        "id": sidecar_id(service["id"]),
        "kind": "connect-proxy",
        "proxy": proxy | {name: value for name, value in found.get("proxy", {}).items() if value},
    }


def placed(given: Mapping[str, Any], own: Mapping[str, Service]) -> dict[str, Any]:
    """The arguments of `Services.register`. A sidecar gets a port and checks if it has none.

    own: the services of the node. Raises ArgumentError.
    """
    of = given.get("proxy", {}).get("DestinationServiceID", "")
    if given["id"] != sidecar_id(of):
        return dict(given)
    taken = {each.port for each in own.values()}
    before = [own[given["id"]].port] if given["id"] in own else []
    ports = given["port"], *before, *(port for port in SIDECAR_PORTS if port not in taken)
    port = next(filter(None, ports), 0)
    if not port:
        raise ArgumentError("the ports 21000 to 21255 are taken: give the sidecar a Port")
    place = Address(given["address"] or "127.0.0.1", port)
    usual = [
        TCP(str(place), interval=10, name="Connect Sidecar Listening"),
        Alias(of, name=f"Connect Sidecar Aliasing {of}"),
    ]
    return {**given, "port": port, "check": given["check"] or usual}
