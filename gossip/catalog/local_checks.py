"""Runs the health checks of this node, and publishes their results as records.

Other nodes see only the records, so a record must never look healthier than its check. A blocked
loop cannot expire a TTL, so a watchdog thread does. A full record store may not take a new status,
so the caller is told, and hides the service.
"""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import count

import gossip
from gossip._io.virtual_loop_marker import VirtualTimeLoop
from gossip.catalog.alias_check import watch_alias
from gossip.catalog.check_runner import CONCURRENT_CHECKS_MAX, TTL_EXPIRED, CheckRunner, GracePeriod
from gossip.catalog.check_types import TTL, Alias, Kind, Maintenance, validate_check
from gossip.catalog.discovery import Discovery
from gossip.catalog.output_pacer import OutputPacer
from gossip.catalog.records import (
    CHECK,
    Check,
    Health,
    InvalidRecordError,
    Service,
    read_check,
    truncate_utf8,
    write_check,
)
from gossip.catalog.service_records import write_all
from gossip.catalog.tracker import CatalogTracker
from gossip.catalog.ttl_watchdog import TTLWatchdog

OUTPUT_BYTES_MAX = 4096


def check_ids(service_id: str, checks: Sequence[Kind]) -> list[str]:
    """Returns the ids of a service's checks, generating those that are missing."""
    default_id = f"service:{service_id}"
    numbered = (f"{default_id}:{number}" if len(checks) > 1 else default_id for number in count(1))
    return [kind.id or id for kind, id in zip(checks, numbered, strict=False)]


class LocalChecks:
    """The running checks of one `Services`.

    Attributes:
        results: the latest result of each check, by id. Only this class changes it.
        grace: the time in which a failed periodic check does not count.
        watchdog: expires TTL checks while the loop is blocked; None if that is not needed.
    """

    def __init__(
        self,
        discovery: Discovery,
        tracker: CatalogTracker,
        watchdog: TTLWatchdog | None,
        *,
        on_new_status: Callable[[Check], None],
        on_no_room: Callable[[Check], None],
        reap: Callable[[str], None],
    ) -> None:
        """
        Args:
            discovery: where alias checks look up their targets.
            tracker: the tracker of `discovery`.
            watchdog: see the attribute.
            on_new_status: called with a check whose status has changed, before it is published.
            on_no_room: called with a check whose record does not fit into the record store.
            reap: called with the service id of a check that has been critical for too long.
        """
        self.results: dict[str, Check] = {}
        self.grace = GracePeriod()
        self.watchdog = watchdog
        self._discovery = discovery
        self._node = discovery.node
        self._tracker = tracker
        self._on_new_status = on_new_status
        self._on_no_room = on_no_room
        self._reap = reap
        self._ids: defaultdict[str, dict[str, None]] = defaultdict(dict)  # check ids by service
        self._runners: dict[str, CheckRunner] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._semaphore = asyncio.Semaphore(CONCURRENT_CHECKS_MAX)
        self._pacer = OutputPacer(self._replicate)

    def of_service(self, service_id: str) -> list[Check]:
        """Returns the checks of a service, or those of the node if the id is empty."""
        return [self.results[id] for id in self._ids.get(service_id, ())]

    def kind(self, id: str) -> Kind:
        """Returns the definition of a running check."""
        return self._runners[id].kind

    def is_running(self, id: str) -> bool:
        return id in self._runners

    def require_runnable(self, kind: Kind) -> None:
        """Raises ArgumentError if the check is invalid, or its process has ended."""
        validate_check(kind)
        self._create_runner(kind.id, kind).stop()

    def build(
        self,
        service: Service | None,
        kinds: Sequence[Kind],
        first_status: Callable[[str, str, Kind], Health] | None,
    ) -> dict[str, Check]:
        """Builds the checks, keyed by id, without starting them. An existing check keeps its last
        result.

        first_status: returns the status of a new check, given its service's id, its own id and its
        definition; None: the status in the definition.
        """
        checks: dict[str, Check] = {}
        of_service = "" if service is None else service.id
        for kind in kinds:
            validate_check(kind)
        for id, kind in zip(check_ids(of_service, kinds), kinds, strict=True):
            if id in checks:
                raise gossip.ArgumentError(f"two checks have the id {id!r}: give each its own")
            name = kind.name or (kind.id if service is None else f"Service '{service.name}' check")
            status = kind.status
            output = ""
            before = self.results.get(id)
            if before is not None and before.service_id != of_service:
                raise gossip.ArgumentError(f"check {id!r} exists, and belongs to another service")
            if before is not None and before.type == Maintenance.type != kind.type:
                raise gossip.ArgumentError(f"check {id!r} stays until the maintenance ends")
            if before is not None and before.type == kind.type != "pid":
                status = before.status
                output = before.output
            elif before is None and first_status is not None:
                status = first_status(of_service, id, kind)
            check = Check(id, name, Health(status), output, kind.notes, kind.type, of_service)
            try:
                if read_check(id, write_check(replace(check, output=""))) != replace(
                    check, output=""
                ):
                    raise InvalidRecordError("a field has the wrong type")
            except (TypeError, ValueError) as error:
                raise gossip.ArgumentError(f"check {id!r} cannot be used: {error}") from None
            checks[id] = check
        return checks

    def start(
        self,
        checks: Mapping[str, Check],
        kinds: Sequence[Kind],
        other_records: Mapping[str, bytes],
        ttl_left: Callable[[Check, Kind], float | None] | None,
    ) -> None:
        """Writes the records and runs the checks, or changes nothing.

        other_records: written after those of the checks.
        ttl_left: called before a check starts; returns the seconds in which it must report, or
        None for its whole TTL.
        """
        self._tracker.current()
        runners: dict[str, CheckRunner] = {}
        try:
            for id, kind in zip(checks, kinds, strict=True):
                runners[id] = self._create_runner(id, kind)
            records = {CHECK + id: write_check(check) for id, check in checks.items()}
            write_all(self._node, {**records, **other_records})
        except gossip.GossipError:
            for each in runners.values():
                each.stop()
            raise
        for id, each in runners.items():
            self.results[id] = checks[id]
            if (running := self._runners.get(id)) is not None:
                if running.may_be_failing and running.kind == each.kind:
                    continue  # otherwise, repeated registrations would keep it from ever failing
                running.stop()
            seconds = None if ttl_left is None else ttl_left(checks[id], each.kind)
            self._runners[id] = each
            self._ids[checks[id].service_id][id] = None
            each.start(checks[id].status, seconds)
            self._watch_ttl(id)
            if each.task is not None:
                self._tasks.add(each.task)
                each.task.add_done_callback(self._tasks.discard)

    def remember(self, results: Mapping[str, Check]) -> None:
        """Sets the results from before a restart, so that `build` continues from them."""
        self.results.update(results)

    def forget_unstarted(self, ids: Collection[str]) -> None:
        """Undoes `remember` for those of the checks that have not been started."""
        for id in ids:
            if id not in self._runners:
                del self.results[id]

    def report(self, id: str, status: Health, output: str) -> None:
        """Takes the result of a TTL check, and restarts its TTL."""
        self._runners[id].renew_ttl()
        self._on_result(id, status, output)
        self._watch_ttl(id)

    def remove(self, id: str) -> None:
        """Stops a check, and deletes its record."""
        self._unwatch_ttl(id)
        self._node.state.pop(CHECK + id, None)
        service_id = self.results.pop(id).service_id
        del self._ids[service_id][id]
        if not self._ids[service_id]:
            del self._ids[service_id]
        self._pacer.forget(id)
        self._runners.pop(id).stop()

    def stop(self) -> list[asyncio.Task[None]]:
        """Stops all checks, and leaves their records. Returns the tasks that have yet to end."""
        for id, running in self._runners.items():
            running.stop()
            self._unwatch_ttl(id)
            self._pacer.forget(id)
        self._runners.clear()
        return [*self._tasks]

    def _create_runner(self, id: str, kind: Kind) -> CheckRunner:
        def on_result(status: Health, output: str) -> None:
            with suppress(gossip.StateError):  # the node was closed just now
                self._on_result(id, status, output)

        def reap() -> None:
            self._reap(self.results[id].service_id)

        work = None
        if isinstance(kind, Alias):
            work = partial(watch_alias, self._discovery, kind, on_result)
        return CheckRunner(kind, on_result, reap, self._semaphore, work, self.grace)

    def _on_result(self, id: str, status: Health, output: str) -> None:
        """Stores a check's result, and has it replicated."""
        before = self.results[id]
        check = replace(before, status=status, output=truncate_utf8(output, OUTPUT_BYTES_MAX))
        self.results[id] = check
        self._runners[id].update_reap_timer(status)
        if status != before.status:
            self._on_new_status(check)
        self._pacer.on_result(before, check)

    def _replicate(self, id: str) -> None:
        if not self._tracker.ended:
            with suppress(gossip.ClosedError):  # the pacer's timer may outlast the node
                self._publish(self.results[id])

    def _publish(self, check: Check) -> None:
        """Writes the record of a check that has changed."""
        # If the record store is full, retry without the texts: the status matters most.
        for variant in (check, replace(check, output="", notes="")):
            with suppress(gossip.NoRoomError):
                self._node.state[CHECK + check.id] = write_check(variant)
                return
        self._on_no_room(check)

    def _watch_ttl(self, id: str) -> None:
        """Restarts the watchdog's deadline for a TTL check. If the watchdog has published an expiry
        meanwhile, publishes the check's current status again.

        Call this whenever `report` or a registration has written the check's record.
        """
        kind = self._runners[id].kind
        check = self.results[id]
        if self.watchdog is None or isinstance(asyncio.get_running_loop(), VirtualTimeLoop):
            return
        if not isinstance(kind, TTL):
            if self.watchdog.cancel(id):  # this check replaces a TTL check that had expired
                self._publish(check)
        elif self.watchdog.renew(id, kind.seconds, partial(_publish_expiry, self._node, check)):
            self._publish(check)

    def _unwatch_ttl(self, id: str) -> None:
        if self.watchdog is not None:
            self.watchdog.cancel(id)


def _publish_expiry(node: gossip.Node, check: Check) -> None:
    """Publishes a TTL check as critical. This runs on the watchdog's thread, so it changes only the
    replicated record, and not the state of `LocalChecks`."""
    expired = replace(check, status=Health.CRITICAL, output=TTL_EXPIRED)
    with suppress(gossip.StateError):  # the node is closed
        try:
            node.state[CHECK + check.id] = write_check(expired)
        except gossip.NoRoomError:
            # The critical record does not fit, so delete the check's record instead. Lookups omit
            # a service if the record of one of its checks is missing.
            node.state.pop(CHECK + check.id, None)
