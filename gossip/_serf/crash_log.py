"""What a node knows of the failed workers of apps, and of what became of each failure. No I/O.

The member table cannot keep that: a new process takes over the row of its name, and a node that
starts later never gets the row. So each node logs the failures that it sees, and its report has the
log. Logs can be merged in any order, because the outcome of a crash only rises.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from enum import IntEnum
from math import inf
from typing import NamedTuple

from gossip._serf.channel_tag import channel_digest, may_have_channels, served_channels
from gossip._serf.limits import (
    CRASHED_APPS_MAX,
    CRASHES_MAX,
    CRASHES_REPORTED_MAX,
    WATCHED_WORKERS_MAX,
)
from gossip.members import Address, Member, Status

NOTICE_SECONDS = 5.0
"""A replacement may start this long before the pool notices the crash."""

TOGETHER_SECONDS = 2.0
"""Workers that start within this time are siblings, and do not replace each other."""

SAME_SECONDS = 30.0
"""Two accounts of a worker's failure are of the same one if their times are this close, and one of
them has no incarnation."""


def app_digest(name: str) -> str:
    return channel_digest(f"app/{name}")


class Outcome(IntEnum):
    """What has become of a crash. These numbers are sent and stored."""

    OPEN = 0
    OUTLIVED = 1
    """Another worker of the app has stopped on purpose since. So the app may be meant to be off."""
    SETTLED = 2
    """The worker is back or was replaced, or an operator has dismissed the crash."""


class Crash(NamedTuple):
    """The failure of one worker, for one of its apps. Times are those of `Member.since`.

    Attributes:
        app: the digest of the app.
        incarnation: the worker's; it tells apart the processes that had this name. 0 if unknown.
        at: when the failure was noticed.
        began: when the worker was first seen; None if that is unknown.
        has_ended: its process is known to be gone. Otherwise it may hang, or be cut off.
    """

    app: str
    name: str
    address: Address
    incarnation: int
    at: float
    began: float | None = None
    has_ended: bool = False
    pid: int | None = None
    outcome: Outcome = Outcome.OPEN

    def is_same(self, other: Crash) -> bool:
        if self.incarnation and other.incarnation:
            return self.incarnation == other.incarnation
        return abs(self.at - other.at) < SAME_SECONDS

    def merged(self, other: Crash) -> Crash:
        return self._replace(
            at=other.at if other.at < self.at - 1 else self.at,  # an age is a little off each time
            incarnation=self.incarnation or other.incarnation,
            began=other.began if self.began is None else self.began,
            has_ended=self.has_ended or other.has_ended,
            pid=self.pid or other.pid,
            outcome=max(self.outcome, other.outcome),
        )

    def precedes(self, began: float) -> bool:
        """Whether a worker that began at this time is newer than the crash."""
        if began > self.at or self.began is None:
            return began > self.at
        return began > max(self.at - NOTICE_SECONDS, self.began + TOGETHER_SECONDS)


def crashes_of(member: Member, at: float) -> Iterator[Crash]:
    """One for each app that a failed member has served. No app misses a client."""
    for app in served_channels(member.meta):
        yield Crash(app, member.name, member.address, member.incarnation, at)


class _Worker(NamedTuple):
    apps: frozenset[str]
    began: float
    pid: int | None = None


class _AppCrashes:
    """The crashes of one app, by worker. `forgotten_at` is the time of the last one dropped."""

    def __init__(self) -> None:
        self.by_name: dict[str, list[Crash]] = {}
        self.names_at: dict[str, set[str]] = {}  # by host
        self.count = 0
        self.forgotten_at = -inf
        self.dismissed_at: float | None = None

    def all(self) -> list[Crash]:
        crashes = [it for each in self.by_name.values() for it in each]
        return sorted(crashes, key=lambda each: each.at)

    def put(self, crash: Crash) -> bool:
        """Returns whether that is news."""
        known = self.by_name.get(crash.name, [])
        for at, each in enumerate(known):
            if each.is_same(crash):
                known[at] = each.merged(crash)
                return known[at] != each
        if crash.at <= self.forgotten_at:
            return False
        self._insert(crash)
        if self.count > CRASHES_MAX:
            self._forget_some()
        return True

    def _insert(self, crash: Crash) -> None:
        self.by_name.setdefault(crash.name, []).append(crash)
        self.names_at.setdefault(crash.address.host, set()).add(crash.name)
        self.count += 1

    def _forget_some(self) -> None:
        """Drops a quarter, so that the sorting is rare. Open crashes go last."""
        crashes, dropped = sorted(self.all(), key=lambda it: -it.outcome), CRASHES_MAX // 4
        self.forgotten_at = max(self.forgotten_at, *(each.at for each in crashes[:dropped]))
        self.by_name, self.names_at, self.count = {}, {}, 0
        for each in crashes[dropped:]:
            self._insert(each)


class CrashLog:
    """The crashes that a node has seen, or has heard of.

    Attributes:
        reconnect_timeout: for how long its node misses a failed member.
        names: the names of apps, by digest, as far as they are known.
        has_lost_others: its node is isolated, and has reaped a failed member that was no worker.
        version: grows with each change.
        on_change: is called after each change.
    """

    def __init__(self, started: float = inf, reconnect_timeout: float = inf) -> None:
        """started: from when on the log gets the events of members."""
        self.reconnect_timeout = reconnect_timeout
        self.names: dict[str, str] = {}
        self.has_lost_others = False
        self.version = 0
        self.on_change: Callable[[], object] = lambda: None
        self._started = started
        self._apps: dict[str, _AppCrashes] = {}
        self._workers: dict[str, _Worker] = {}  # the live ones

    # Events of members.

    def concerns(self, member: Member) -> bool:
        """A quick test whether an event about this member can change anything."""
        return may_have_channels(member.meta) or member.name in self._workers

    def on_alive(self, member: Member, now: float) -> None:
        """A worker removes an app from its tags when it stops it."""
        apps, before = served_channels(member.meta), self._workers.get(member.name)
        if before is not None:
            self._on_stopped(member, before.apps - apps, before.began)
        if not apps:
            self._workers.pop(member.name, None)
        elif before is None or before.apps != apps:
            if len(self._workers) >= WATCHED_WORKERS_MAX and before is None:
                del self._workers[next(iter(self._workers))]  # its leave may have been missed
            self._workers[member.name] = (before or _Worker(apps, now))._replace(apps=apps)
            for app in apps:
                for each in self.of_worker(app, member.name):
                    if not each.has_ended and 0 < each.incarnation < member.incarnation:
                        self.settle(each)

    def on_failed(self, member: Member, now: float, *, has_ended: bool) -> None:
        worker = self._workers.pop(member.name, None)
        began, pid = (None, None) if worker is None else (worker.began, worker.pid)
        for crash in crashes_of(member, now):
            if began is not None:
                self._settle_replaced(crash.app, member, began)
            self.add(crash._replace(began=began, has_ended=has_ended, pid=pid))

    def on_left(self, member: Member) -> None:
        """A failed member leaves only by `force_leave`, which dismisses its crash."""
        if (worker := self._workers.pop(member.name, None)) is not None:
            self._on_stopped(member, worker.apps, worker.began)
        for app in served_channels(member.meta):
            for each in self.of_worker(app, member.name):
                self.settle(each)

    def on_reaped_in_isolation(self, member: Member) -> None:
        if member.status is not Status.LEFT and not served_channels(member.meta):
            self.has_lost_others = True

    def _on_stopped(self, member: Member, apps: Iterable[str], began: float) -> None:
        for app in apps:
            self._settle_replaced(app, member, began)
            for each in self.of_app(app):
                if each.outcome is Outcome.OPEN:
                    self.add(each._replace(outcome=Outcome.OUTLIVED))

    def _settle_replaced(self, app: str, member: Member, began: float) -> None:
        """A worker that ends can no longer say that it has replaced others. To a node that has
        started after a crash, every worker looks newer than that. A process that may only hang is
        left to those who can ask it."""
        host = member.address.host
        names = self._apps[app].names_at.get(host, ()) if app in self._apps else ()
        for each in [it for name in names for it in self.of_worker(app, name)]:
            if each.has_ended and each.address.host == host and self._started < each.at < began:
                self.settle(each)

    # What others say.

    def add(self, crash: Crash) -> None:
        if crash.app not in self._apps:
            if len(self._apps) >= CRASHED_APPS_MAX:
                del self._apps[min(self._apps, key=self.has_open)]
            self._apps[crash.app] = _AppCrashes()
        if self._apps[crash.app].put(crash):
            self._changed()

    def settle(self, crash: Crash) -> None:
        if crash.outcome is not Outcome.SETTLED:
            self.add(crash._replace(outcome=Outcome.SETTLED))

    def dismiss(self, crashes: Iterable[Crash], now: float) -> None:
        """Takes the crashes that an operator has settled."""
        for crash in crashes:
            known = [it for it in self.of_worker(crash.app, crash.name) if it.is_same(crash)]
            if any(each.outcome is not Outcome.SETTLED for each in known):
                self._apps[crash.app].dismissed_at = now
            self.add(crash)

    def add_names(self, names: Iterable[str]) -> None:
        for name in names:
            if (app := app_digest(name)) not in self.names:
                if len(self.names) >= 2 * CRASHED_APPS_MAX:
                    del self.names[next(it for it in self.names if it not in self._apps)]
                self.names[app] = name
                self._changed()

    def note_pid(self, name: str, pid: int) -> None:
        if (worker := self._workers.get(name)) is not None and worker.pid != pid:
            self._workers[name] = worker._replace(pid=pid)

    def _changed(self) -> None:
        self.version += 1
        self.on_change()

    # Reading.

    def apps(self) -> list[str]:
        """The digests of those that have had a crash."""
        return [*self._apps]

    def of_app(self, app: str) -> list[Crash]:
        """The oldest first."""
        return self._apps[app].all() if app in self._apps else []

    def of_worker(self, app: str, name: str) -> list[Crash]:
        return [*self._apps[app].by_name.get(name, ())] if app in self._apps else []

    def unlogged(self, member: Member, now: float) -> Iterator[Crash]:
        """Those of a failed member's crashes for which no event has come. An earlier process may
        have had its name."""
        for crash in crashes_of(member, member.since or now):
            known = self.of_worker(crash.app, crash.name)
            is_forgotten = (
                crash.app in self._apps and crash.at <= self._apps[crash.app].forgotten_at
            )
            if not is_forgotten and all(0 < it.incarnation < crash.incarnation for it in known):
                yield crash

    def dismissals(self) -> dict[str, float]:
        """The time of the last one, by app."""
        return {app: it.dismissed_at for app, it in self._apps.items() if it.dismissed_at}

    def has_open(self, app: str) -> bool:
        return any(each.outcome is Outcome.OPEN for each in self.of_app(app))

    def pid_of(self, name: str) -> int | None:
        """That of a live worker, from its last report."""
        return self._workers[name].pid if name in self._workers else None

    def latest(self) -> list[Crash]:
        """Those that are reported and stored: of each app the last ones, and the last that are not
        settled, with open ones first."""
        found: dict[Crash, None] = {}
        for crashes in map(self.of_app, self._apps):
            unsettled = [each for each in crashes if each.outcome is not Outcome.SETTLED]
            for some in sorted(unsettled, key=lambda each: -each.outcome), crashes:
                found |= dict.fromkeys(some[-CRASHES_REPORTED_MAX:])
        return [*found]
