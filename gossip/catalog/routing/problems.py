"""Reports the services and instances whose requests keep failing, in the log and `problems()`."""

from __future__ import annotations

import logging
import time
from dataclasses import dataclass

import gossip
from gossip._io import clock
from gossip._util.text import printable
from gossip.catalog.routing.endpoints import Endpoint
from gossip.catalog.routing.targets import Query

FAILURES_MIN, LASTING_SECONDS = 5, 10.0
"""Failures are a problem once there are this many in a row, over at least this time."""

EXPIRY_SECONDS = 300.0
"""A problem ends with the first success, or after this time without a failure."""

TRACKED_MAX, REPORTED_MAX = 1024, 16

_log = logging.getLogger("gossip.catalog")

_Key = tuple[Query, Endpoint | None]  # None for the whole service


@dataclass(slots=True)
class _Failures:
    first_at: float
    last_at: float
    count: int = 0
    last: str = ""
    is_logged: bool = False

    def is_problem(self, now: float) -> bool:
        is_lasting = self.count >= FAILURES_MIN and self.last_at - self.first_at >= LASTING_SECONDS
        return is_lasting and not self.has_expired(now)

    def has_expired(self, now: float) -> bool:
        return now - self.last_at > EXPIRY_SECONDS


class ServiceProblems:
    """Any thread may use it. It has no lock, because a race can only lose one count."""

    def __init__(self) -> None:
        self._failures: dict[_Key, _Failures] = {}

    def on_success(self, query: Query, endpoint: Endpoint) -> None:
        if self._failures:
            self._failures.pop((query, None), None)
            self._failures.pop((query, endpoint), None)

    def on_failure(self, query: Query, endpoint: Endpoint | None, reason: str) -> None:
        """endpoint: None if there was no instance. reason: must not quote the request."""
        if endpoint is None:
            self._count((query, None), reason)
        else:
            self._count((query, None), f"{reason} at {endpoint.target.address}")
            self._count((query, endpoint), reason)

    def current(self) -> list[gossip.Problem]:
        now = clock.monotonic()
        found = [
            _problem(key, failures, now)
            for key, failures in self._failures.copy().items()
            if failures.is_problem(now) and self._is_reported(key, now)
        ]
        return found[:REPORTED_MAX]

    def _count(self, key: _Key, reason: str) -> None:
        now = clock.monotonic()
        failures = self._failures.pop(key, None)
        if failures is None or failures.has_expired(now):
            failures = _Failures(now, now)
        if len(self._failures) >= TRACKED_MAX:
            least_recent = next(iter(self._failures.copy()))
            self._failures.pop(least_recent, None)
        self._failures[key] = failures
        failures.count += 1
        failures.last_at = now
        failures.last = reason
        if not failures.is_logged and failures.is_problem(now) and self._is_reported(key, now):
            failures.is_logged = True
            _log.warning("%s", _problem(key, failures, now).text)

    def _is_reported(self, key: _Key, now: float) -> bool:
        """An instance is left out if it gets no more requests, or if its whole service fails."""
        query, endpoint = key
        if endpoint is None:
            return True
        of_service = self._failures.get((query, None))
        return endpoint.target.weight > 0 and not (of_service and of_service.is_problem(now))


def _problem(key: _Key, failures: _Failures, now: float) -> gossip.Problem:
    query, endpoint = key
    place = "" if endpoint is None else f" at {endpoint.target.address}"
    advice = "See `gossip services`, the server's log, and the firewall for its port"
    text = f"requests to {query}{place} keep failing; the last: {failures.last}. {advice}"
    at = time.time() - (now - failures.last_at)
    return gossip.Problem(at, "service", printable(query.name + place), text, failures.count)
