"""Keeps the instance of a web worker that is being replaced, while its server's port stays open.

The worker marks its service record, and then leaves the pool, which deletes the record. So each
reader keeps a copy. A request to that instance waits for the next worker, so lookups list the copy
only if no other instance can take the request; see `Catalog.instances`.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import dataclass, replace

import gossip
from gossip import _internal
from gossip.catalog.records import SERVICE, Health, Instance, is_marked_replaced, worst
from gossip.catalog.table import Catalog, of_service
from gossip.records import Change, RecordChanged, RecordDeleted

REPLACEMENT_SECONDS = 30.0
"""How long a copy waits for a successor. By default, gunicorn gives a worker that long to start."""


@dataclass(frozen=True, slots=True)
class _Copy:
    instance: Instance
    generation: int
    timer: asyncio.TimerHandle


class ReplacedInstances:
    """Adds the copies to a catalog, and removes them.

    Args:
        generation_of: returns the id of a member's process.
        on_expiry: called when a timer has changed the catalog.
    """

    def __init__(
        self,
        node: gossip.Node,
        generation_of: Callable[[str], int],
        on_expiry: Callable[[Catalog], None],
    ) -> None:
        self._node = node
        self._generation_of = generation_of
        self._on_expiry = on_expiry
        self._copies: dict[tuple[str, str], _Copy] = {}  # by owner and id

    def after_change(self, catalog: Catalog, change: Change) -> None:
        """Call this when the catalog has applied a change of service records."""
        if isinstance(change, RecordDeleted):
            key = change.owner, change.key.removeprefix(SERVICE)
            if key in self._copies and self._still_runs(self._copies[key]):
                self._remove(catalog, key)  # it was deregistered, or its server stops after all
            return
        records = [change.record] if isinstance(change, RecordChanged) else change.records
        for record in records:
            if is_marked_replaced(record.value):
                self._add(catalog, (record.owner, record.key.removeprefix(SERVICE)))

    def remove_obsolete(self, catalog: Catalog) -> None:
        for key, copy in list(self._copies.items()):
            if _has_successor(catalog, copy.instance) or _has_failed(catalog, copy.instance):
                self._remove(catalog, key)

    def close(self) -> None:
        for copy in self._copies.values():
            copy.timer.cancel()

    def _add(self, catalog: Catalog, key: tuple[str, str]) -> None:
        instance = catalog.instance(*key) if catalog.service(*key) else None
        catalog.drop_service(*key)
        if instance is None:
            return
        if key in self._copies:
            self._remove(catalog, key)
        # The master has the port, so it does not matter whether the worker answers.
        host = replace(instance.host, silent=False, unstable=False)
        instance = Instance(instance.service, host, (*host.own_checks, *instance.checks[1:]))
        if instance.status is Health.CRITICAL:
            return
        loop = _internal.require_open(self._node).loop
        timer = loop.call_later(REPLACEMENT_SECONDS, self._expire, catalog, key)
        self._copies[key] = _Copy(instance, self._generation_of(instance.node), timer)
        catalog.add_replaced(instance)

    def _remove(self, catalog: Catalog, key: tuple[str, str]) -> None:
        copy = self._copies.pop(key)
        copy.timer.cancel()
        catalog.remove_replaced(copy.instance)

    def _expire(self, catalog: Catalog, key: tuple[str, str]) -> None:
        self._remove(catalog, key)
        self._on_expiry(catalog)

    def _still_runs(self, copy: _Copy) -> bool:
        """A successor often has the name of the worker that it replaces."""
        member = self._node.member(copy.instance.node)
        if member is None or member.status is gossip.Status.LEFT:
            return False
        return self._generation_of(member.name) == copy.generation


def _has_successor(catalog: Catalog, replaced: Instance) -> bool:
    """Any other worker of the same server counts, whatever its checks say."""
    if catalog.service(replaced.node, replaced.id) is not None:
        return True
    topic = of_service(replaced.name)
    if topic not in catalog.touched:
        return False
    running = [each for each in catalog.registered(topic) if not each.host.failed]
    return any((each.address, each.port) == (replaced.address, replaced.port) for each in running)


def _has_failed(catalog: Catalog, replaced: Instance) -> bool:
    """Whether the worker has crashed or become critical before it could leave."""
    host = catalog.host(replaced.node)
    if host is None:
        return False
    _, *checks = catalog.checks_on(host)  # the first one is `serfHealth`
    its_checks = [each for each in checks if each.service_id in ("", replaced.id)]
    return host.failed or worst(its_checks) is Health.CRITICAL
