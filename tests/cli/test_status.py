"""`members`, `top`, `monitor`, `why` and the web page show one status for a member."""

from __future__ import annotations

import pytest

import gossip
from gossip._admin.event_format import event_to_line
from gossip._admin.reports import PoolMember, Why, member_to_json
from gossip.cli import members, why
from gossip.cli.top.view_model import View
from gossip.servers.http.ui_feed import UIFeed
from gossip.servers.http.ui_state import UIState


@pytest.mark.parametrize(
    ("status", "marks", "shown"),
    [
        ("alive", "", "alive"),
        ("suspect", "", "suspect"),
        ("alive", "silent", "silent"),
        ("suspect", "silent", "silent"),
        ("alive", "unstable", "unstable"),
        ("suspect", "unstable", "unstable"),
        ("alive", "silent unstable", "silent"),
        ("leaving", "unstable", "leaving"),
        ("failed", "unstable", "failed"),
    ],
)
def test_all_views_agree_and_json_keeps_its_status(status, marks, shown):
    address, marked = gossip.Address("127.0.0.1", 1), dict.fromkeys(marks.split(), True)
    member = gossip.Member("m", address, status=gossip.Status(status), **marked)
    row, snapshot = PoolMember(member), gossip.MembersSnapshot((member,))
    assert member.answering == (shown in ("alive", "suspect"))

    assert members.summary([row], complete=True) == f"1 member: 1 {shown}"
    assert member_to_json(row)["status"] == member.as_dict()["status"] == status
    assert event_to_line(snapshot).endswith(f"m ({shown})")
    assert why.report("m", Why(row, (), (), ""), 0) == [f"m (127.0.0.1:1) is {shown}"]

    loaded, updated = View(), View()
    loaded.load([row])
    updated.apply_event(0, gossip.StabilityChanged(member).as_dict())
    assert loaded.rows["m"].status == updated.rows["m"].status == shown
    assert shown in members.ORDER

    state = UIState()
    UIFeed(state).apply_event(snapshot, 0, 0)
    assert state.get("members", "m")["status"] == shown
