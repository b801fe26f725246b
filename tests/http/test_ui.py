"""The page at /ui, without a browser: its files, its data, and who may open it."""

from __future__ import annotations

import asyncio
import json
import re
from importlib.resources import files
from typing import Any
from unittest.mock import Mock

import pytest

import gossip
from gossip._serf.coordinates import Coordinate
from gossip.catalog import TTL, Check, Health
from gossip.catalog.kv import KEY, encode_entry
from gossip.catalog.records import CHECK, write_check
from gossip.servers.http import Server, ui_json, ui_readings, ui_state
from gossip.servers.http.ui_feed import ITEMS_MAX, UIFeed
from gossip.servers.http.ui_readings import Report
from gossip.servers.http.ui_reports import REPORTS
from gossip.servers.http.ui_state import UIState
from tests.support.catalog_nodes import services
from tests.support.dns_pool import Instance, Pool
from tests.support.http_client import ask, server
from tests.support.page_data import Page
from tests.support.waiting import until

PAGE = files("gossip.servers.http") / "ui"


async def test_the_page_loads_only_files_of_its_own_and_runs_no_text_from_outside() -> None:
    async with server("a") as a:
        index = await ask(a.address, "/ui")
        assert (index.status, index.headers["content-type"]) == (200, "text/html; charset=utf-8")
        rules = index.headers["content-security-policy"]
        assert "default-src 'none'" in rules
        assert "unsafe" not in rules
        text = "".join(each.read_text() for each in PAGE.iterdir())
        assert not re.findall(r"innerHTML|outerHTML|insertAdjacent|document\.write|eval\(", text)
        assert not re.findall(r"""\b(?:src|href|url|import)\W{1,3}(?:https?:)?//""", text)
        assert not re.findall(r"<[^>]+ (?:style|on\w+)=", index.text)
        for name in re.findall(r'"(/ui/[^"]+)"', index.text):
            assert (await ask(a.address, name)).status == 200
        for name in (
            "/ui/../page.py",
            "/ui/%2e%2e/page.py",
            "/ui/x.js",
            f"/ui/{'x' * 300}.js",
            "/ui/a/page.js",
            "/ui/%ff",
        ):
            assert (await ask(a.address, name)).status == 404
        assert (await ask(a.address, "/ui", b"", method="POST")).status == 405
        assert (await ask(a.address, "/")).headers["location"] == "/ui"


async def test_a_link_may_open_the_page_and_nothing_else() -> None:
    link = {"Sec_Fetch_Site": "cross-site", "Sec_Fetch_Mode": "navigate"}
    async with server("a") as a:
        assert (await ask(a.address, "/ui", **link, Sec_Fetch_Dest="document")).status == 200
        assert (await ask(a.address, "/ui", **link, Sec_Fetch_Dest="iframe")).status == 403
        for path in ("/v1/gossip/page", "/v1/agent/self"):
            assert (await ask(a.address, path, **link, Sec_Fetch_Dest="document")).status == 403
        for refused in ({"Host": "evil.example"}, {"Origin": "http://evil.example"}):
            answer = await ask(a.address, "/ui", **refused, Sec_Fetch_Dest="document")
            assert answer.status == 403


async def test_only_the_files_of_the_page_need_no_token() -> None:
    async with services("a") as a, Server(a, "127.0.0.1:0", read_token="let me") as served:
        for path, status in (("/ui", 200), ("/ui/page.js", 200), ("/", 302), ("gossip/page", 403)):
            assert (await ask(served.address, path)).status == status


async def test_the_page_gets_measured_round_trips_and_no_estimates() -> None:
    async with server("a", probe_interval=3600) as a, services("b", a.services.node):
        node = a.services.node
        await until(lambda: "b" in a.page.feed.names)
        node._serf.coordinate = lambda _: Coordinate(height=0.5)
        node._serf.measured_rtt = {"b": 0.002}.get
        assert (node.distance("b") or 0) > 0.1
        assert await Page(a).value("distances") == {"b": 2.0}


async def test_a_page_gets_everything_and_then_what_changes() -> None:
    async with server("a") as a, services("b", a.services.node) as b:
        await b.register("web", port=80, check=TTL(3600, status="passing"))
        page = Page(a)
        [web] = (await page.changes("services"))["services"]["web"]["instances"].values()
        assert (web["node"], web["address"], web["status"]) == ("b", "127.0.0.1:80", "passing")
        b.report("web", "critical", "<b>full</b>")
        tables = await page.changes("services")
        assert "members" not in tables
        [web] = tables["services"]["web"]["instances"].values()
        assert web["problems"][0]["output"] == "<b>full</b>"
        items = [item for item in tables["news"].values() if item["kind"] == "critical"]
        assert [(item["name"], item["nodes"]) for item in items] == [("web", ["b"])]
        await b.deregister("web")
        assert (await page.changes("services"))["services"] == {"web": None}
        async with Server(a.services, "127.0.0.1:0") as restarted:
            page.address, page.since = restarted.address, page.since.partition("-")[0] + "-0"
            assert (await page.ask())["complete"]


async def test_a_node_without_an_agent_has_its_own_reason_not_to_work() -> None:
    check = {"Name": "up", "Status": "critical", "Output": "disk full"}
    told = {"Node": "x", "Address": "10.0.0.9", "Service": {"Service": "db"}, "Check": check}
    async with server("a") as a:
        await ask(a.address, "catalog/register", told)
        [db] = (await Page(a).changes("services"))["services"]["db"]["instances"].values()
        assert (db["own"], db["problems"][0]["output"]) == ("critical", "disk full")


def test_a_page_gets_the_last_form_of_what_changed_or_else_everything(monkeypatch) -> None:
    monkeypatch.setattr(ui_state, "CHANGES_MAX", 2)
    board = UIState()
    for status in "alive", "alive":
        board.put("members", "a", {"status": status})
    assert (board.version, board.changes(1), board.changes(2)) == (1, {}, None)
    board.put("members", "b", {})
    board.put("members", "a", {"status": "suspect"})
    board.put("members", "a", None)
    assert board.changes(2) == {"members": {"a": None}}
    board.put("members", "c", {})
    assert (board.changes(1), board.changes(2)) == (None, {"members": {"a": None, "c": {}}})


@pytest.mark.parametrize("query", ["read=x::", "read=keys", "read=keys::&" * 20])
async def test_a_request_for_unknown_or_too_many_reports_is_refused(query) -> None:
    async with server("a") as a:
        refusal = await ask(a.address, f"gossip/page?{query}")
        assert (refusal.status, "reload it" in refusal.text) == (400, True)


async def test_a_slow_read_holds_no_request_and_serves_all_pages(monkeypatch) -> None:
    reads, may_end = [], asyncio.Event()

    async def slow(reading):
        reads.append(reading.argument)
        await may_end.wait()
        return "done"

    monkeypatch.setitem(REPORTS, "doctor", Report(slow, lambda _: 3600))
    async with server("a") as a:
        for _ in range(3):
            assert (await Page(a).ask("doctor::"))["reports"] == [
                {"version": "", "at": None, "took": 0}
            ]
        may_end.set()
        assert (await Page(a).value("doctor"), reads) == ("done", [""])
        [report] = (await Page(a).ask("doctor::"))["reports"]
        [again] = (await Page(a).ask(f"doctor:{report['version']}:"))["reports"]
        assert (report["value"], "value" in again) == ("done", False)


@pytest.mark.parametrize(("limit", "value"), [("KEEP_SECONDS", 0.2), ("READINGS_MAX", 1)])
async def test_a_read_that_no_page_waits_for_is_ended(monkeypatch, limit, value) -> None:
    ended = asyncio.Event()

    async def endless(reading):
        try:
            await asyncio.Event().wait()
        finally:
            ended.set()

    monkeypatch.setattr(ui_readings, "KEEP_SECONDS", 3600)
    monkeypatch.setattr(ui_readings, limit, value)
    monkeypatch.setitem(REPORTS, "doctor", Report(endless, lambda _: 0))
    async with server("a") as a:
        await Page(a).ask("doctor::")
        await Page(a).ask("keys::")
        await until(ended.is_set)


async def test_a_key_that_is_not_utf_8_is_read_by_the_name_that_the_page_lists() -> None:
    async with server("a") as a:
        a.services.node.state.shared[KEY + "a\udcff"] = encode_entry(b"1")
        [key] = await Page(a).value("keys")
        assert (key, await Page(a).value("value", key)) == (r"a\xff", "MQ==")


def test_the_same_on_many_nodes_is_one_item_and_old_items_go() -> None:
    board = UIState()
    news = UIFeed(board)

    def happened(event: type[Any], name: str, now: float, *more: Any) -> None:
        member = gossip.Member(name, gossip.Address("127.0.0.1", 1))
        news.apply_event(event(member, *more), now, 0.0)

    for number in range(1000):
        happened(gossip.MemberJoined, f"n{number}", 1.0)
    [joined] = board.all()["news"].values()
    assert (joined["count"], joined["nodes"]) == (1000, ["n0", "n1", "n2", "n3", "n4"])
    for number in range(2 * ITEMS_MAX):
        happened(gossip.MemberLeft, "x", 10.0 * number)
    happened(gossip.MemberFailed, "y\udcff", 1e6, "a", 2, 1.5, "silent")
    items = list(board.all()["news"].values())
    assert len(items) == ITEMS_MAX
    assert (items[-1]["nodes"], items[-1]["why"]["confirmations"]) == ([r"y\xff"], 2)
    json.dumps(items).encode()


def test_what_happens_again_to_the_same_node_is_an_item_of_its_own() -> None:
    board = UIState()
    news, a = UIFeed(board), gossip.Member("a", gossip.Address("127.0.0.1", 1))
    for event in (gossip.MemberJoined, gossip.MemberLeft) * 2:
        news.apply_event(event(a), 1.0, 0.0)
    items = board.all()["news"].values()
    assert [(each["kind"], each["nodes"]) for each in items] == [
        ("joined", ["a"]),
        ("left", ["a"]),
    ] * 2


def test_only_what_has_the_same_reason_is_one_item_also_of_many_services() -> None:
    board, pool = UIState(), Pool()
    news, names = UIFeed(board), [f"s{number}" for number in range(400)]

    def told(now: float, name: str, status: str, output: str = "") -> None:
        check = Check(f"{name}0", "up", Health(status), output, service_id=f"{name}0")
        record = gossip.Record("a", CHECK + check.id, write_check(check))
        pool.catalog.learn(CHECK, gossip.RecordChanged(record))
        news.apply_catalog(pool.catalog, now)

    for name in names:
        pool.register(name, [Instance(status="critical")])
    news.apply_catalog(pool.catalog, 0.0)
    for number, name in enumerate(names):
        told(number / 20, name, "passing")
    told(21.0, "s0", "critical", "disk full")
    told(21.0, "s1", "critical", "refused")
    told(22.0, "s2", "critical", "disk full")
    told(22.0, "s0", "passing")
    told(28.0, "s1", "passing")
    items = board.all()["news"].values()
    assert [
        (each["kind"], each["services"], each["names"][:2], each["text"]) for each in items
    ] == [
        ("passing", 400, ["s0", "s1"], ""),
        ("critical", 2, ["s0", "s2"], "disk full"),
        ("critical", 1, ["s1"], "refused"),
        ("passing", 1, ["s0"], ""),
        ("passing", 1, ["s1"], ""),
    ]


def test_a_member_keeps_why_it_failed() -> None:
    board = UIState()
    news = UIFeed(board)
    a, failed = (
        gossip.Member("a", gossip.Address("127.0.0.1", 1), status=status)
        for status in (gossip.Status.ALIVE, gossip.Status.FAILED)
    )
    for event in (
        gossip.MembersSnapshot((a,)),
        gossip.MemberSuspected(a, "b"),
        gossip.MemberFailed(failed, "b", 0, 1.5),
        gossip.MembersSnapshot((failed,)),  # as after lost events
    ):
        news.apply_event(event, 7.0, 0.0)
    row = board.get("members", "a")
    assert (row["status"], row["why"]["by"]) == ("failed", "b")
    news.apply_event(gossip.MemberReaped(failed), 8.0, 0.0)
    assert (board.all()["members"], news.names) == ({}, set())


async def test_a_closed_node_is_an_error_for_the_page_and_none_for_the_log(caplog) -> None:
    async with server("a") as a:
        await a.services.node.close()
        assert (await ask(a.address, "gossip/page?read=doctor::&read=apps::")).status >= 500
    assert not [each for each in caplog.records if each.levelname == "ERROR"]


async def test_a_server_that_was_never_started_can_be_closed() -> None:
    async with services("a") as a:
        await Server(a, "127.0.0.1:0").close()


async def test_a_large_response_is_encoded_in_small_parts(monkeypatch) -> None:
    rows = [{"name": f'"{number}', "tags": (1, None, {})} for number in range(1000)]
    value = {
        "tables": {"members": dict(zip(map(str, range(1000)), rows, strict=True))},
        "all": rows,
    }
    monkeypatch.setattr(ui_json, "encode_json", encode := Mock(wraps=ui_json.encode_json))
    assert json.loads(await ui_json.encode_in_slices(value)) == json.loads(json.dumps(value))
    assert max(len(json.dumps(each.args[0])) for each in encode.call_args_list) < 100
