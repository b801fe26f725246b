"""Reports members that gossip shows as alive, but with which no connection can be opened."""

from __future__ import annotations

import logging
import math
from dataclasses import dataclass
from typing import TYPE_CHECKING

from gossip._io import clock
from gossip._link import limits
from gossip._util.text import printable
from gossip.members import Address, Status

if TYPE_CHECKING:
    from gossip._runtime.drivers.driver import Driver

OPEN_THE_PORT = "let TCP pass to that port, in all firewalls and port mappings"
NO_ANSWER = "it does not complete the handshake, and may be overloaded; see its log"


@dataclass(slots=True)
class _Failures:
    first: float
    last: float
    logged: bool = False
    inbound: bool = False  # the member's own dial is missing


class UnreachableMembers:
    """Logs such a member once, and keeps it in `problems()` until it is connected or gone.

    Attributes:
        local_error_at: when a connection last failed because of this node itself.
        peer_count: how many connections this node needs. Its peers need about as many.
    """

    def __init__(self, driver: Driver) -> None:
        self._driver = driver
        self.failures: dict[str, _Failures] = {}
        self.local_error_at = -math.inf
        self.peer_count = 0

    @property
    def busy_seconds(self) -> float:
        """How long a busy newcomer may need to connect to all its peers."""
        return self.peer_count * limits.BUSY_SECONDS_PER_PEER

    def dial_failed(self, name: str, address: Address, reason: str) -> None:
        port = f"TCP port {address.port} of {address.host}"
        text = f"it does not accept connections at {port}, although it is alive: {reason}"
        self._record(name, text, inbound=False, may_be_busy=reason == NO_ANSWER)

    def dial_succeeded(self, name: str) -> None:
        if name in self.failures and not self.failures[name].inbound:
            self.forget(name)

    def not_dialed(self, name: str) -> None:
        """Called repeatedly while this node waits for a member's dial."""
        if clock.monotonic() - self.local_error_at < limits.UNREACHED_SECONDS:
            return
        port = f"TCP port {self._driver.address.port} of this node"
        text = f"it is alive, but has not connected to {port}: it may be overloaded. "
        text += f"If its log says that its dials fail, {OPEN_THE_PORT}"
        self._record(name, text, inbound=True, may_be_busy=True)

    def forget(self, name: str) -> None:
        self.failures.pop(name, None)
        self._driver.problems.resolve("tcp", name)

    def _record(self, name: str, text: str, *, inbound: bool, may_be_busy: bool) -> None:
        driver, now = self._driver, clock.monotonic()
        member = driver.layer.member(name)
        if member is None or member.status != Status.ALIVE or member.silent:
            self.forget(name)  # failure detection reports this member
            return
        failures = self.failures.setdefault(name, _Failures(now, now))
        busy_seconds = self.busy_seconds if may_be_busy else 0.0
        if now - failures.last > limits.UNREACHED_SECONDS + busy_seconds:
            failures.first = now
        failures.last, failures.inbound = now, failures.inbound or inbound
        if now - failures.first < max(limits.DIAL_PROBLEM_SECONDS, busy_seconds):
            return
        text = printable(f"no connection with {name}: {text}")
        driver.problems.note("tcp", name, text)
        if not failures.logged:
            failures.logged = True
            driver.reporter.write(logging.WARNING, "topics", now, "%s", text)
