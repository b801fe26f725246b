"""Sends each peer its status, if that has changed."""

from __future__ import annotations

from xxhash import xxh3_64_intdigest

from gossip._app.messages import Message, Peer
from gossip._app.ownership.legacy import Legacy
from gossip._app.ownership.members import Member, Members
from gossip._app.ownership.status import Fields, Status
from gossip._app.ownership.view import Role
from gossip._app.ownership.vouches import Vouches


class Announcer:
    """A change of the view alone causes no message. So a join or a leave costs a few messages for
    each member. The list of members goes with a status, unless the peer has the same one."""

    def __init__(
        self, members: Members, message: Message[[Fields, int, bytes, bytes], None], legacy: Legacy
    ) -> None:
        self._members, self._message, self._legacy = members, message, legacy
        self._list, self._digest = b"", 0

    def announce(
        self, role: Role, common: Status, may_release: bool, vouch: bytes, vouches: Vouches
    ) -> None:
        """Completes the status for each peer, and sends it.

        Args:
            role: of the local member.
            common: `synced` is the ID of the view, and `held` has all moved keys that are held.
            may_release: False if only syncs count.
            vouch: empty if the local member cannot vouch.
            vouches: those of the local member. They say which members are settled, and need none.
        """
        self._list = b""
        for member in self._members.known.values():
            if (peer := member.peer) is None:
                continue
            session, given = member.session, member.given
            theirs, sent = session.status, session.sent
            is_awaited = member.legacy or theirs.syncs or member.role.phase == "draining"
            if role.version == 0 and not is_awaited:
                continue  # `hello` has said all, and the next term begins soon
            member.gets_held = theirs.syncs or (member.gets_held and bool(common.held))
            status = common._replace(
                seen=theirs.term,
                epoch=member.epoch,
                released=may_release and given.release == (theirs.term, role.phase == "draining"),
                acknowledged=member.done,
                synced=common.synced if theirs.syncs and given.sync == common.synced else 0,
                held=common.held if member.gets_held else b"",
            )
            if member.legacy:
                self._legacy.send(member, peer, status, common.synced)
            elif vouch and _lacks(member, vouch) and not vouches.is_settled(theirs.term):
                session.sent_vouch = theirs.term, vouch
                self._send(member, peer, role, status, vouch)
            elif status != sent:
                self._send(member, peer, role, status, b"")
            if session.sent is not sent:
                session.sent_view = common.synced

    def _send(self, member: Member, peer: Peer, role: Role, status: Status, vouch: bytes) -> None:
        if not self._list:
            self._list = self._members.encode(role)
            self._digest = xxh3_64_intdigest(self._list)
        has_list = self._digest in (member.list_digest, member.session.sent_list)
        member.session.sent, member.session.sent_list = status, self._digest
        self._message.send(peer, (*status,), self._digest, b"" if has_list else self._list, vouch)


def _lacks(member: Member, vouch: bytes) -> bool:
    is_active = member.epoch and member.role.phase == "active"
    return bool(is_active) and member.session.sent_vouch != (member.session.status.term, vouch)
