"""The roots and certificates that an agent hands out."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Protocol

from gossip.catalog import Services
from gossip.desk.calls.index import Index

if TYPE_CHECKING:
    from cryptography.x509 import Certificate

    from gossip._tls.authority import Leaf

FETCHING = 3.0
"""Seconds that a client waits for the roots of other datacentres."""


class Issuer(Protocol):
    """Where they come from; `gossip._tls.signer.Signer` says what each name means."""

    edition: int
    version: int

    def look(self) -> None: ...
    def roots(self) -> list[Certificate]: ...
    def leaf(self, service: str) -> Leaf: ...


class Certificates:
    """Of this datacentre, and the roots of others.

    Attributes:
        elsewhere: the roots of other datacentres in PEM, by their names in lower case.
        wanted: set when somebody has asked for roots. Until then nobody fetches those of others.
        fetched: clear while the first fetch of them is still to come.
        roots_index: rises when any root changes.
        leaves_index: rises when certificates must be replaced.
    """

    def __init__(self, issuer: Issuer, services: Services) -> None:
        self.issuer, self._services = issuer, services
        self.elsewhere: Mapping[str, Sequence[str]] = {}
        self.wanted, self.fetched = asyncio.Event(), asyncio.Event()
        self.fetched.set()
        self.roots_index = Index(lambda: (issuer.version, self.elsewhere))
        self.leaves_index = Index(lambda: issuer.edition)
        self._kept: dict[str, Leaf] = {}
        self._edition = issuer.edition

    def look(self) -> None:
        """Takes note of new keys and of the time, and wakes those who wait."""
        self.issuer.look()
        self.roots_index.look()
        self.leaves_index.look()

    async def of_others(self) -> Mapping[str, Sequence[str]]:
        """The roots of other datacentres. It waits for the first fetch: else a proxy would drop
        them when its agent restarts."""
        self.wanted.set()
        with suppress(TimeoutError):
            async with asyncio.timeout(FETCHING):
                await self.fetched.wait()
        return self.elsewhere

    def leaf(self, service: str) -> Leaf:
        """The certificate of a service. Raises ArgumentError and StateError.

        Only those of registered services are kept, as clients can ask for any name.
        """
        own = self._services.own.values()
        names = {name.lower() for each in own for name in (each.name, each.stands_for)}
        is_old = self._edition != self.issuer.edition
        self._edition = self.issuer.edition
        self._kept = {} if is_old else {name: self._kept[name] for name in names & {*self._kept}}
        kept = self._kept.get(service.lower()) if service.isascii() else None
        leaf = kept or self.issuer.leaf(service)
        if leaf.name.service in names:
            self._kept[leaf.name.service] = leaf
        return leaf
