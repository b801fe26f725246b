"""Finds nodes and services by their address, and node names by their end, for DNS. No I/O."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from ipaddress import IPv6Address
from socket import AF_INET6, inet_pton
from typing import TypeAlias

from gossip.catalog.records import Host, Service

_Key: TypeAlias = str | bytes


def address_key(text: str) -> _Key:
    """Equal for all spellings of an IP address. An IPv4 address has only one."""
    if ":" in text:
        with suppress(OSError, ValueError):
            # `inet_pton` is several times as fast, but knows no zones.
            return IPv6Address(text).packed if "%" in text else inet_pton(AF_INET6, text)
    return text


class ReverseIndex:
    """Counts what is added, so each removal needs an earlier addition of an equal value."""

    def __init__(self) -> None:
        self._hosts: defaultdict[_Key, dict[str, int]] = defaultdict(dict)
        self._services: defaultdict[_Key, dict[str, int]] = defaultdict(dict)
        self._parents: dict[str, int] = {}

    def hosts_at(self, address: str) -> list[str]:
        return sorted(self._hosts.get(address_key(address), ()))

    def services_at(self, address: str) -> list[str]:
        """The names of the services that are registered with this address as their own."""
        return [*self._services.get(address_key(address), ())]

    def is_parent(self, name: str) -> bool:
        """Whether a node's name ends with a dot and this lowercase name."""
        return name in self._parents

    def count_host(self, host: Host | None, step: int) -> None:
        """Adds a node with a `step` of 1, or removes it with -1."""
        if host is not None:
            _count_at(self._hosts, host.address, host.name, step)
            for parent in _parents(host.name.lower()):
                _count(self._parents, parent, step)

    def count_service(self, service: Service | None, step: int) -> None:
        """Likewise for a service."""
        if service is not None and service.address:
            _count_at(self._services, service.address, service.name, step)


def _parents(name: str) -> Iterator[str]:
    while name := name.partition(".")[2]:
        yield name


def _count_at(names: defaultdict[_Key, dict[str, int]], address: str, name: str, step: int) -> None:
    key = address_key(address)
    _count(names[key], name, step)
    if not names[key]:
        del names[key]


def _count(counts: dict[str, int], name: str, step: int) -> None:
    counts[name] = counts.get(name, 0) + step
    if not counts[name]:
        del counts[name]
