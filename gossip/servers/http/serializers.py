"""Serializes services, checks and nodes to Consul's JSON, and declares their schemas for filters.
No I/O."""

from __future__ import annotations

from typing import Any

from gossip._util.jsonable import to_jsonable
from gossip.catalog import Check, Host, Instance, Service
from gossip.catalog.records import tagged_addresses_to_json
from gossip.members import Member, Status
from gossip.servers.http.filters import ANY, MAP, Fields

NODE: Fields = {
    **dict.fromkeys(("ID", "Node", "Address", "Datacenter"), str),
    **dict.fromkeys(("TaggedAddresses", "Meta"), MAP),
}
SERVICE: Fields = {
    **dict.fromkeys(("ID", "Service", "Address", "Kind"), str),
    "Tags": (str,),
    "Meta": MAP,
    "Port": int,
    "TaggedAddresses": {ANY: {"Address": str, "Port": int}},
    "Weights": {"Passing": int, "Warning": int},
    "EnableTagOverride": bool,
    "Proxy": {"DestinationServiceName": str, "DestinationServiceID": str, "LocalServicePort": int},
    "Connect": {"Native": bool},
}
ROW: Fields = {
    **{"NodeMeta" if name == "Meta" else name: kind for name, kind in NODE.items()},
    "ServiceName": str,
    **{f"Service{name}": kind for name, kind in SERVICE.items() if name != "Service"},
}
_OF_SERVICE = {"ServiceName" if name == "Service" else f"Service{name}": name for name in SERVICE}
CHECK: Fields = {
    **dict.fromkeys(("Node", "CheckID", "Name", "Status", "Notes", "Output", "Type"), str),
    **dict.fromkeys(("ServiceID", "ServiceName"), str),
    "ServiceTags": (str,),
}
ENTRY: Fields = {"Node": NODE, "Service": SERVICE, "Checks": (CHECK,)}

_STATUSES = {
    Status.ALIVE: 1,
    Status.SUSPECT: 1,
    Status.LEAVING: 2,
    Status.LEFT: 3,
    Status.FAILED: 4,
}


def json_text(value: str) -> Any:
    """Like `to_jsonable`, but much faster for ASCII."""
    return value if value.isascii() else to_jsonable(value)


def member(one: Member) -> dict[str, Any]:
    protocols = dict(zip(_PROTOCOLS, one.versions, strict=True))
    return {
        "Name": to_jsonable(one.name),
        "Addr": one.address.host,
        "Port": one.address.port,
        "Tags": to_jsonable(one.tags),
        "Status": _STATUSES[one.status],
        **protocols,
    }


_PROTOCOLS = (
    *("ProtocolMin", "ProtocolMax", "ProtocolCur"),
    *("DelegateMin", "DelegateMax", "DelegateCur"),
)


def node(host: Host, datacenter: str, index: int) -> dict[str, Any]:
    names = ["lan", "wan"]
    if host.port:  # a member has an IP address; an external node may have a host name
        names += ["lan_ipv6", "wan_ipv6"] if ":" in host.address else ["lan_ipv4", "wan_ipv4"]
    return {
        "ID": "",
        "Node": json_text(host.name),
        "Address": host.address,
        "Datacenter": datacenter,
        "TaggedAddresses": dict.fromkeys(names, host.address),
        "Meta": to_jsonable(host.meta) if host.meta else {},
        "CreateIndex": index,
        "ModifyIndex": index,
    }


def service(one: Service) -> dict[str, Any]:
    passing, warning = one.weights
    found = {
        "ID": one.id,
        "Service": one.name,
        "Tags": list(one.tags),
        "Meta": dict(one.meta),
        "Port": one.port,
        "Address": one.address,
        "Weights": {"Passing": passing, "Warning": warning},
        "EnableTagOverride": False,
    }
    if one.tagged_addresses:
        found["TaggedAddresses"] = tagged_addresses_to_json(one.tagged_addresses)
    if one.kind or one.native:
        found |= _connect_fields(one)
    return found


def _connect_fields(one: Service) -> dict[str, Any]:
    """Returns the Connect fields. Consul's clients require `Proxy`, even for a native service."""
    return {
        "Kind": one.kind,
        "Proxy": {**one.proxy, "MeshGateway": {}, "Expose": {}},
        "Connect": {"Native": True} if one.native else {},
    }


def row(instance: Instance, datacenter: str, index: int) -> dict[str, Any]:
    """Serializes an instance as a flat object, for `catalog/service`."""
    of_node = node(instance.host, datacenter, index)
    of_service = service(instance.service)
    del of_service["Service"]
    return {
        "NodeMeta": of_node.pop("Meta"),
        **of_node,
        "ServiceName": instance.name,
        **{f"Service{name}": value for name, value in of_service.items()},
    }


class LazyRow:
    """Gives a filter the fields of `row`, but serializes the node or the service only if the filter
    reads one of its fields."""

    __slots__ = ("_datacenter", "_instance", "_node", "_service")

    def __init__(self, instance: Instance, datacenter: str) -> None:
        self._instance = instance
        self._datacenter = datacenter
        self._node: dict[str, Any] | None = None
        self._service: dict[str, Any] | None = None

    def get(self, name: str) -> Any:
        if name in _OF_SERVICE:
            self._service = self._service or service(self._instance.service)
            return self._service.get(_OF_SERVICE[name])
        self._node = self._node or node(self._instance.host, self._datacenter, 0)
        return self._node["Meta" if name == "NodeMeta" else name]


def entry(instance: Instance, datacenter: str, index: int) -> dict[str, Any]:
    """Serializes an instance with its node and checks, for `health/service`."""
    of_service = {**service(instance.service), "CreateIndex": index, "ModifyIndex": index}
    checks = [check(each, instance.host, instance.service) for each in instance.checks]
    return {
        "Node": node(instance.host, datacenter, index),
        "Service": of_service,
        "Checks": checks,
    }


def check(one: Check, host: Host, of: Service | None) -> dict[str, Any]:
    """Serializes a check. of: the service that it belongs to."""
    of = of if one.service_id else None
    return {
        "Node": json_text(host.name),
        "CheckID": one.id,
        "Name": one.name,
        "Status": str(one.status),
        "Notes": one.notes,
        "Output": one.output,
        "ServiceID": one.service_id,
        "ServiceName": of.name if of else "",
        "ServiceTags": list(of.tags) if of else [],
        "Type": one.type,
        "Definition": dict(one.definition),
    }
