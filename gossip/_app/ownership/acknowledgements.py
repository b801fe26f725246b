"""A leaver's wait until the other members have its release.

A member that misses the release takes the leaver for lost, as after a crash. But a member that
hangs must not hold up the stop. So the leaver waits for a limited time, and only once, although it
may drain several times: rule 7 (Leave) of docs/internals/protocol/app.md.
"""

from __future__ import annotations

from gossip._app import limits
from gossip._app.context import AppContext
from gossip._app.ownership.members import Member, Members
from gossip._app.ownership.state import OwnerState


class Acknowledgements:
    def __init__(self, app: AppContext, members: Members, state: OwnerState) -> None:
        self._app = app
        self._members = members
        self._state = state
        self._is_patient = True  # until a wait has been in vain

    async def wait(self) -> None:
        """Without a limit if only syncs count, because then no key moves without this member."""
        app = self._app
        if self._is_patient and not await app.until(self._have_come, limits.FLUSH_CHECK_SECONDS):
            self._is_patient = self._check_late_members()
        only_syncs_count = self._state.syncs.replace_releases
        if self._is_patient or only_syncs_count:
            seconds = None if only_syncs_count else limits.FLUSH_SECONDS
            self._is_patient = await app.until(self._have_come, seconds)
            if not self._is_patient:
                await self._wait_for_reconnections()

    def _have_come(self) -> bool:
        if self._state.syncs.are_needed:
            return self._state.syncs.is_synced(self._state.view)
        return all(each.session.status.acknowledged for each in self._members)

    def _late(self) -> list[Member]:
        return [each for each in self._members if not each.session.status.acknowledged]

    def _check_late_members(self) -> bool:
        """Pings the members that have not acknowledged the release. Returns False if an earlier
        step of the stop has waited long enough for them all; see `Health.flush`."""
        health = self._app.health
        peers = [each.peer for each in self._late()]
        for peer in filter(None, peers):
            health.check(peer)
        waited = (health.unanswered_seconds(peer) if peer else 0 for peer in peers)
        return min(waited, default=0) < limits.FLUSH_SECONDS

    async def _wait_for_reconnections(self) -> None:
        """A member that misses the release needs a sync, which a blocked member would hold up. So
        while one is blocked, the members without a session get more time."""
        disconnected = {each for each in self._late() if not each.peer}
        if any(each.peer for each in self._late()):
            await self._app.until(
                lambda: disconnected.isdisjoint(self._late()), limits.FLUSH_SECONDS
            )
