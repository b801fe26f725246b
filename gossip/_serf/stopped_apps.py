"""Tells an app that was stopped on purpose from one that is down.

Both have no live worker, and may have failed ones, which are listed for a day. The member table
cannot tell them apart, because a worker removes its apps from its tags before it leaves. So each
node notes whether a worker has outlived the failed ones. If one did and is gone without failing,
it has stopped.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from math import inf

from gossip._serf.channel_tag import may_have_channels, served_channels
from gossip.members import UP, Member, Status


class StoppedApps:
    """An app is named by the digest of its channel. Times are those of `Member.since`.

    Events lag behind the table, so only the table counts as evidence of a live worker. A node that
    misses events knows of fewer stops, and invents none.
    """

    def __init__(self) -> None:
        self._workers: dict[str, str | None] = {}  # one of each app, to save a search
        self._served_at: dict[str, float] = {}

    def on_alive(self, member: Member, find: Callable[[str], Member | None], now: float) -> None:
        for app in served_channels(member.meta):
            if self._workers.get(app) is None:
                self._note(app, [find(member.name)], now)

    def on_failed(
        self,
        member: Member,
        find: Callable[[str], Member | None],
        members: Callable[[], Iterable[Member]],
        now: float,
    ) -> None:
        for app in served_channels(member.meta):
            worker = self._workers.get(app)
            if worker is None or self._note(app, [find(worker)], now):
                continue
            if not self._note(app, members(), now):
                # Workers that die together fail one by one, and the last may be removed later.
                self._served_at.pop(app, None)

    def _note(self, app: str, members: Iterable[Member | None], now: float) -> bool:
        """Returns whether one of these members serves the app."""
        for each in members:
            if each is not None and each.status in UP and app in served_channels(each.meta):
                self._workers[app] = each.name
                self._served_at[app] = now
                return True
        self._workers[app] = None
        return False

    def among(self, members: Sequence[Member]) -> set[str]:
        """The apps that have failed workers, but whose last worker has stopped."""
        failed = [each for each in members if each.status is Status.FAILED]
        workers = (each for each in failed if may_have_channels(each.meta))
        failures = [(app, each.since) for each in workers for app in served_channels(each.meta)]
        down = {app for app, at in failures if at > self._served_at.get(app, -inf)}
        if not (stopped := {app for app, _ in failures} - down):
            return stopped
        metas = {each.meta for each in members if each.status in UP}
        return stopped.difference(*map(served_channels, filter(may_have_channels, metas)))
