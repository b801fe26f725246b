"""With whom a member starts a push/pull after its sessions have broken, and for how long."""

import asyncio
from types import SimpleNamespace

import pytest

import gossip.sim
from gossip._app import limits
from gossip._app.peers.rejoin import Rejoin


def rejoin_with_log(*, connected="", running="abc"):
    """Returns a `Rejoin`, and the list of the members with which it starts a push/pull."""
    asked = []
    layer = SimpleNamespace(member=lambda name: SimpleNamespace(address=name))
    driver = SimpleNamespace(layer=layer, push_pull=asked.append)
    app = SimpleNamespace(
        loop=asyncio.get_running_loop(),
        spawn=asyncio.create_task,
        peers=connected,
        runs_at=running.__contains__,
        node=SimpleNamespace(_require_open=lambda: driver),
    )
    return Rejoin(app), asked


@pytest.mark.parametrize(
    ("connected", "running", "expected"),
    [("", "abc", "abcabc"), ("a", "abc", "bcbcbc"), ("", "b", "bbbbbb"), ("a", "a", "")],
)
@gossip.sim.test(seeds=1)
async def test_members_that_run_the_app_without_a_session_are_asked_in_turn_for_10_seconds(
    world, connected, running, expected
):
    rejoin, asked = rejoin_with_log(connected=connected, running=running)
    for _ in range(2):
        asked.clear()
        for name in "abc":
            rejoin.on_broken_session(name)
        await asyncio.sleep(2.5 * limits.REJOIN_SECONDS)
        assert asked == [*expected[:2]]
        await asyncio.sleep(limits.RECONNECT_SECONDS)
        assert asked == [*expected]
