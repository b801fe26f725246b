"""Decides when the listeners of this node may have missed messages of another member.

A listener has all messages of a process if their link was ready before the first message, and ended
with the sender's goodbye. In every other case it needs `on_gap`, and needs it after the last missed
message. A member that is marked as failed may only be cut off, and go on publishing. So the call at
its failure is not the last one: each sign that the network is back leads to another.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from gossip._topics import bounds
from gossip.members import Status


@dataclass(slots=True)
class _Unlinked:
    """A member without a ready link, whose messages do not arrive here.

    Attributes:
        run: the number of its process; 0 if that is not known.
        reported_at: when this began, or when the listeners were last told.
        interrupted: a new link cannot prove that nothing was missed: an earlier link broke, or
            an earlier process of this name had no link.
        failed: the listeners were told of its failure.
        crashed: its process is known to have ended, so its failure is no sign of a partition.
    """

    run: int
    reported_at: float
    interrupted: bool = False
    failed: bool = False
    crashed: bool = False


class Gaps:
    """Tracks the members whose messages may be missing.

    Args:
        report: calls `on_gap` of all listeners.
        clock: returns the time in seconds.
    """

    def __init__(self, report: Callable[[], None], clock: Callable[[], float]) -> None:
        self._report, self._clock = report, clock
        self._unlinked: dict[str, _Unlinked] = {}
        self._finished: dict[str, int] = {}  # the process of each name that has said goodbye

    def expect(self, name: str, run: int) -> None:
        """The pool knows a member with topics, and this node has no link with that member."""
        if name in self._finished and run in (0, self._finished[name]):
            return
        member = self._unlinked.setdefault(name, _Unlinked(run, self._clock()))
        if run and member.run not in (0, run):
            member.interrupted = True
        member.run = run or member.run

    def link_ready(self, name: str, run: int, *, missed: bool) -> None:
        """The member knows the listeners here. Only now can they make up for a gap for good.

        missed: the member says that they may have missed messages.
        """
        member = self._unlinked.pop(name, None)
        interrupted = member is not None and (member.interrupted or member.run not in (0, run))
        # The first member from beyond a partition can be a new process with a new name.
        partitioned = any(each.failed and not each.crashed for each in self._unlinked.values())
        if missed or interrupted or partitioned:
            self._report()

    def link_ended(self, name: str, run: int, *, complete: bool) -> None:
        """complete: all messages of the member's process have arrived."""
        if complete:
            self._finished[name] = run
        else:
            self._unlinked[name] = _Unlinked(run, self._clock(), interrupted=True)

    def crashed(self, name: str) -> None:
        if name in self._unlinked:
            self._unlinked[name].crashed = True

    def check(self, status_of: Callable[[str], Status | None]) -> None:
        """Reports the members that have gone, and those that stay without a link for long.

        status_of: returns None for a member that the pool has forgotten.
        """
        now, gap = self._clock(), False
        for name, member in list(self._unlinked.items()):
            status = status_of(name)
            if status in (None, Status.LEFT):
                del self._unlinked[name]
                gap = gap or not (member.failed and member.crashed)
            elif status == Status.FAILED:
                gap = gap or not member.failed
                member.failed = member.interrupted = True
            elif member.failed:
                member.failed = member.crashed = False
                member.reported_at = now
            elif now - member.reported_at >= bounds.UNREACHED_SECONDS:
                gap, member.reported_at = True, now
        if gap:
            self._report()

    def forget(self, status_of: Callable[[str], Status | None]) -> None:
        """Frees the entries of members that the pool has forgotten."""
        self._finished = {name: run for name, run in self._finished.items() if status_of(name)}
