"""The root and leaf certificates that an agent serves."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Protocol

from gossip._admin.connect.watch_index import WatchIndex
from gossip._io.timeouts import wait_at_most
from gossip.catalog import Services

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

    from gossip._tls.ca import Leaf

FETCH_SECONDS = 3.0
"""Seconds that a client waits for the roots of other datacenters."""


class Issuer(Protocol):
    """A source of certificates. See `gossip._tls.ca_rotation.RotatingCA` for the meaning of these
    attributes and methods."""

    edition: int
    version: int

    def refresh(self) -> None: ...
    def roots(self) -> list[Certificate]: ...
    def leaf(self, service: str) -> Leaf: ...


class Certificates:
    """The certificates of this datacenter, and the roots of others.

    Attributes:
        remote_roots: PEM roots of other datacenters, by lowercase datacenter name.
        wanted: set once a client has requested roots. Remote roots are not fetched before.
        fetched: clear while the first fetch of remote roots is pending.
        roots_index: increases when any root changes.
        leaves_index: increases when certificates must be replaced.
    """

    def __init__(self, issuer: Issuer, services: Services) -> None:
        self.issuer, self._services = issuer, services
        self.remote_roots: Mapping[str, Sequence[str]] = {}
        self.wanted, self.fetched = asyncio.Event(), asyncio.Event()
        self.fetched.set()
        self.roots_index = WatchIndex(lambda: (issuer.version, self.remote_roots))
        self.leaves_index = WatchIndex(lambda: issuer.edition)
        self._cache: dict[str, Leaf] = {}
        self._edition = issuer.edition

    def refresh(self) -> None:
        """Refreshes the issuer, and wakes blocking queries if anything has changed."""
        self.issuer.refresh()
        self.roots_index.refresh()
        self.leaves_index.refresh()

    async def wait_remote_roots(self) -> Mapping[str, Sequence[str]]:
        """Returns the roots of other datacenters. Waits for the first fetch: after a restart of the
        agent, an empty answer would make proxies stop trusting those datacenters."""
        self.wanted.set()
        await wait_at_most(FETCH_SECONDS, self.fetched.wait())
        return self.remote_roots

    def leaf(self, service: str) -> Leaf:
        """Returns the certificate of a service. Raises ArgumentError and StateError.

        Only certificates of registered services are cached, as clients can request any name.
        """
        local = self._services.own.values()
        names = {name.lower() for each in local for name in (each.name, each.stands_for)}
        is_old = self._edition != self.issuer.edition
        self._edition = self.issuer.edition
        self._cache = {} if is_old else {name: self._cache[name] for name in names & {*self._cache}}
        cached = self._cache.get(service.lower()) if service.isascii() else None
        leaf = cached or self.issuer.leaf(service)
        if leaf.name.service in names:
            self._cache[leaf.name.service] = leaf
        return leaf
