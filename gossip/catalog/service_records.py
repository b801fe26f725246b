"""Decides which of this node's services have a record, and so appear in lookups.

A service can be registered and yet be unfit for lookups. If the record store has no room for its
health, it is hidden until there is room. If its web worker stops, it is withdrawn for good.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping

import gossip
from gossip._host.master import may_have_master
from gossip._io.log_guard import guarded_logger
from gossip._util.text import printable
from gossip.catalog.records import (
    CHECK,
    SERVICE,
    Check,
    Service,
    is_marked_replaced,
    mark_replaced,
    mark_standalone,
    with_generation,
    write_check,
    write_service,
)
from gossip.catalog.tracker import CatalogTracker

RECORD_BYTES_MAX = 65536
"""Maximum size of a service or check record. The limit keeps queries fast, as they read these
records."""

REPUBLISH_SECONDS = 10.0
"""Interval for retrying to publish a service that was hidden because the record store was full."""

_log = guarded_logger("gossip.catalog")


def write_all(node: gossip.Node, records: Mapping[str, bytes]) -> None:
    """Writes all records, or changes nothing."""
    state = node.state
    if any(len(value) > RECORD_BYTES_MAX for value in records.values()):
        text = f"a service, and each of its checks, has at most {RECORD_BYTES_MAX} bytes"
        raise gossip.ArgumentError(text)
    before = {key: state.get(key) for key in records}
    try:
        for key, value in records.items():
            state[key] = value
    except gossip.GossipError:
        # Undo in reverse order, so that no intermediate state exceeds the record limits.
        for key, old in reversed(before.items()):
            if old is None:
                state.pop(key, None)
            else:
                state[key] = old
        raise


class ServiceRecords:
    """Hides, withdraws and republishes the services of one `Services`."""

    def __init__(
        self,
        tracker: CatalogTracker,
        services: Mapping[str, Service],
        checks_of: Callable[[str], list[Check]],
        *,
        is_agent: bool,
    ) -> None:
        """
        Args:
            tracker: the node's view of the catalog.
            services: the registered services by id, which the caller keeps up to date.
            checks_of: returns the checks of a service, or those of the node if the id is empty.
            is_agent: whether the services are other processes.
        """
        self._node = tracker.node
        self._tracker = tracker
        self._services = services
        self._checks_of = checks_of
        self._is_agent = is_agent
        self._hidden: set[str] = set()
        self._withdrawn: set[str] = set()

    def mark(self, value: bytes) -> bytes:
        """Adds this process's generation to a service record, so that other members drop the
        service when this member restarts. An agent adds none, because its services outlive it."""
        if self._is_agent:
            return value
        generation = self._tracker.generation(self._node.name)
        if not (is_marked_replaced(value) or may_have_master()):
            standalone = with_generation(mark_standalone(value), generation)
            if len(standalone) <= RECORD_BYTES_MAX:  # the field is optional
                return standalone
        return with_generation(value, generation)

    def is_withdrawn(self, id: str) -> bool:
        return id in self._withdrawn

    def update(self, service: Service) -> None:
        """Rewrites the record of a service, unless the service is hidden or withdrawn."""
        if service.id not in self._hidden and service.id not in self._withdrawn:
            self._node.state[SERVICE + service.id] = self.mark(write_service(service))

    def hide_services_of(self, check: Check) -> None:
        """Unpublishes the services of a check that cannot be written, so that they do not appear
        healthy."""
        for id in [check.service_id] if check.service_id else self._services:
            self._hide(id)

    def _hide(self, id: str) -> None:
        self._node.state.pop(SERVICE + id, None)
        if id not in self._hidden:
            text = (
                "service %s is hidden from all nodes, because there is no room for its health "
                "record: delete records"
            )
            _log.error(text, printable(id))
            if not self._hidden:
                asyncio.get_running_loop().call_later(REPUBLISH_SECONDS, self._republish_hidden)
            self._hidden.add(id)

    def _republish_hidden(self) -> None:
        """Republishes hidden services if the record store has capacity again."""
        if self._tracker.ended:
            return
        for id in (self._hidden - self._withdrawn) & self._services.keys():
            checks = self._checks_of("") + self._checks_of(id)
            records = {CHECK + each.id: write_check(each) for each in checks}
            try:
                value = self.mark(write_service(self._services[id]))
                write_all(self._node, {**records, SERVICE + id: value})
            except gossip.NoRoomError:
                self._hide(id)
            except gossip.StateError:  # the node was closed just now
                return
            else:
                self._hidden.remove(id)
        self._hidden &= self._services.keys() - self._withdrawn
        if self._hidden:
            asyncio.get_running_loop().call_later(REPUBLISH_SECONDS, self._republish_hidden)

    def withdraw(self, ports: Collection[int], is_replaced: bool = False) -> int:
        """Unpublishes the services of a web worker that stops, and returns their number. They stay
        registered, because the program may still report or deregister them.

        ports: the ports on which the worker listens. A service that has an explicit address and a
        different port describes some other server, so it stays published.
        is_replaced: these ports stay open, so their services are marked; see `ReplacedInstances`.
        """
        ids = {id for id, each in self._services.items() if each.port in ports or not each.address}
        self._withdrawn |= ids
        published = sorted(id for id in ids if SERVICE + id in self._node.state)
        if is_replaced:
            published = [id for id in published if not self.is_marked_replaced(id)]
        for id in published:
            if is_replaced and self._services[id].port in ports:
                self._mark_replaced(id)
            else:
                del self._node.state[SERVICE + id]
        return len(published)

    def _mark_replaced(self, id: str) -> None:
        value = mark_replaced(write_service(self._services[id]))
        try:
            self._node.state[SERVICE + id] = self.mark(value)
        except gossip.NoRoomError:
            del self._node.state[SERVICE + id]

    def is_marked_replaced(self, id: str) -> bool:
        return id in self._withdrawn and is_marked_replaced(self._node.state.get(SERVICE + id, b""))
