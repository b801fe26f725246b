"""Makes a small app behave as a large one, and checks that its refreshes skip no work."""

from gossip._app import limits
from gossip._app.ownership.feature import Ownership
from gossip._app.ownership.status import ROLE
from gossip._app.ownership.view import View


def treat_as_large(patch):
    """`patch` is a `setattr` that is undone later."""
    refresh = Ownership.refresh

    def checked(owners):
        was_outdated = owners._outdated
        refresh(owners)
        if was_outdated and not owners._outdated:
            _check_view(owners)
            for member in owners.members.known.values():
                if member not in owners.members.dirty:
                    _check_skipped(owners, member)

    patch(limits, "FEW_MEMBERS", 0)
    patch(limits, "JOB_SUCCESSORS", 1)
    patch(Ownership, "refresh", checked)


def _check_view(owners):
    """The view and the subsets of members equal those that are computed from all members."""
    members, view = owners.members, owners.view
    servers = [each for each in members.known.values() if each.role.phase != "client"]
    assert all(each.epoch or each.dropped for each in servers), "a refresh skipped a member"
    roles = {each.name: each.role for each in members}
    if owners._state.takes_part:
        roles[owners._name] = owners._state.role
    assert _facts(view) == _facts(View(roles)), "a refresh skipped a role"
    answers = owners._prober.is_responsive if owners._prober else bool
    reachable = {each for each in members if each.peer and answers(each.name)}
    assert reachable == {*owners.reachable}, "a refresh skipped a session"
    active = {each: (each.peer, each.epoch) for each in reachable if each.role.phase == "active"}
    assert active == members.active_sessions, "a refresh skipped a session"
    connected = sorted(name for name, each in members.known.items() if each.peer)
    assert connected == sorted(members.connected_rows.values())
    assert {*members.unreleased} <= {*members}


def _facts(view):
    owners = {name: (each.names, each.seeds) for name, each in view._servers.items()}
    return view.roles, view.active, view.versions, owners


def _check_skipped(owners, member):
    """A look at this member would change no wait, start no release, and send no status."""
    assert member.is_at_rest(owners.phase), "a refresh skipped a change"
    if not owners._state.takes_part:
        return
    has_released = member.received.synced or (
        member.received.released and not owners._state.syncs.replace_releases
    )
    is_awaited = bool(member.epoch and not has_released)
    assert is_awaited == (member in owners.members.unreleased), "a refresh skipped a release"
    if not owners._state.role.version:
        return
    session, term = member.session, member.session.status.term
    vouch = owners._state.vouch(owners._refreshed_at)
    if not (session.sent or term) and member.role.phase == "starting" and vouch:
        return
    assert session.sent, "a refresh skipped the first status"
    assert not session.is_list_due, "a refresh skipped a list"
    expected = session.sent._replace(
        role=ROLE.encode(owners._state.role),
        term=owners._state.term,
        seen=term,
        epoch=member.epoch,
        released=owners._state.syncs.is_ordered
        and member.given.release == (term, owners.phase == "draining"),
        acknowledged=member.done,
        syncs=owners._state.syncs.are_needed,
        synced=0,
        held=b"",
    )
    assert session.sent == expected, "a refresh skipped a status"
    if vouch and member.epoch and member.role.phase == "active":
        has_it = session.sent_vouch == (term, vouch)
        assert has_it or owners._state.vouches.is_settled(term), "a refresh skipped a vouch"
