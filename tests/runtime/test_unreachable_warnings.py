"""What a running node says when packets do not get through: in its log, and to its user."""

from __future__ import annotations

import pytest

import gossip
from tests.support.nodes import QUICK, SECONDS_MAX, SLOW_ENOUGH, next_of, node

pytestmark = pytest.mark.sockets


async def test_a_node_whose_peers_are_silent_is_isolated_until_one_is_back(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with node("a", **QUICK) as a:
        events = a.events(gossip.Isolated, gossip.IsolationEnded)
        async with node("b", a, **QUICK) as b, node("c", a, **QUICK) as c:
            joined = a.events(gossip.MemberJoined)
            while len(a.members()) < 3:
                await joined.get(timeout=20)
            assert not a.isolated
            await b.close()
            await c.close()
        isolated = await next_of(events, gossip.Isolated)
        assert a.isolated
        assert isolated.silent_for >= 0.5
        async with node("d", a, **QUICK):
            await next_of(events, gossip.IsolationEnded)
            assert not a.isolated
    assert "a: no member has answered for " in caplog.text
    assert "a: members answer again, after " in caplog.text


@pytest.mark.slow
async def test_where_only_tcp_gets_through_one_line_says_so_and_why(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with (
        node("a", bind="[::1]:0", **SLOW_ENOUGH) as a,
        node("b", a, **SLOW_ENOUGH, report_pings=True) as b,
    ):
        joined = b.events(gossip.MemberJoined)
        while len(b.members()) < 2:
            await joined.get(timeout=SECONDS_MAX)
        while b.stats().core["probes_saved_by_tcp"] < 4:
            with pytest.raises(gossip.TimeoutExpired):  # no UDP gets through: this takes its time
                await b.ping("a")
        assert {b.member("a").status, a.member("b").status} == {gossip.Status.ALIVE}
    (line,) = [line for line in caplog.messages if line.startswith("b: UDP packets to a at [::1]")]
    assert "while TCP works" in line
    assert "bound to IPv4 and that one to IPv6" in line
