"""Serves the members of version 0.4.0, which know only syncs.

Such a member sends no state until all members have announced the same view. It then says that it
has released, and takes its new keys when all have said so. It sends no lists, vouches or votes, and
answers no asks. So while one is in the view, all members take keys only after a sync.
"""

from __future__ import annotations

from collections.abc import Callable

from gossip._app.context import AppContext
from gossip._app.messages import Peer
from gossip._app.ownership.members import Member
from gossip._app.ownership.status import Status


class Legacy:
    """Translates between a `Status` and the message of 0.4.0.

    Args:
        term: returns the local term, which such a member does not repeat.
    """

    def __init__(
        self,
        app: AppContext,
        kind: str,
        on_status: Callable[[Peer, Status], object],
        term: Callable[[], int],
    ) -> None:
        self._on_status, self._term = on_status, term
        self._message = app.message(kind, self._on_message)

    def send(self, member: Member, peer: Peer, status: Status, view: int) -> None:
        """Unlike other members, this one needs the ID of each view before the sync has ended."""
        sent = Status(status.role, view, epoch=status.epoch, synced=status.synced, held=status.held)
        if sent != member.session.sent:
            member.session.sent = sent
            self._message.send(peer, sent.role, view, sent.synced == view, sent.held, sent.epoch)

    def _on_message(
        self, peer: Peer, role: bytes, view: int, released: bool, held: bytes, epoch: int
    ) -> None:
        synced = view if released and epoch else 0
        self._on_status(
            peer, Status(role, 1, self._term(), epoch, syncs=True, synced=synced, held=held)
        )
