"""The page at /ui, without a browser: its files, its stream, and who may open it."""

from __future__ import annotations

import asyncio
import json
import re
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from importlib.resources import files
from typing import Any

import gossip
from gossip._serf.coordinates import Coordinate
from gossip.catalog import TTL, Check, Health
from gossip.catalog.records import CHECK, write_check
from gossip.servers.http import Server, ui_handler
from gossip.servers.http.ui_feed import ITEMS_MAX, UIFeed
from gossip.servers.http.ui_state import UIState
from tests.support.catalog_nodes import SECONDS_MAX, services
from tests.support.dns_pool import Instance, Pool
from tests.support.http_client import ask, server
from tests.support.waiting import until

PAGE = files("gossip.servers.http") / "ui"


@asynccontextmanager
async def stream(address: gossip.Address) -> AsyncIterator[AsyncIterator[dict[str, Any]]]:
    reader, writer = await asyncio.open_connection(*address)
    head = f"GET /ui/stream HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n"
    writer.write(head.encode())

    async def messages() -> AsyncIterator[dict[str, Any]]:
        async with asyncio.timeout(SECONDS_MAX):
            while line := await reader.readline():
                if line.startswith(b"data: "):
                    yield json.loads(line[6:])

    try:
        yield messages()
    finally:
        writer.close()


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
        assert (await ask(a.address, "/ui/stream", method="HEAD")).status == 404
        assert (await ask(a.address, "/")).headers["location"] == "/ui"


async def test_a_link_may_open_the_page_and_nothing_else() -> None:
    link = {"Sec_Fetch_Site": "cross-site", "Sec_Fetch_Mode": "navigate"}
    async with server("a") as a:
        assert (await ask(a.address, "/ui", **link, Sec_Fetch_Dest="document")).status == 200
        assert (await ask(a.address, "/ui", **link, Sec_Fetch_Dest="iframe")).status == 403
        for path in ("/ui/stream", "/v1/agent/self"):
            assert (await ask(a.address, path, **link, Sec_Fetch_Dest="document")).status == 403
        for refused in ({"Host": "evil.example"}, {"Origin": "http://evil.example"}):
            answer = await ask(a.address, "/ui", **refused, Sec_Fetch_Dest="document")
            assert answer.status == 403


async def test_only_the_files_of_the_page_need_no_token() -> None:
    async with services("a") as a, Server(a, "127.0.0.1:0", read_token="let me") as served:
        for path, status in (("/ui", 200), ("/ui/page.js", 200), ("/", 302), ("/ui/stream", 403)):
            assert (await ask(served.address, path)).status == status
        for path in ("/ui/%73tream", "/ui/stream/", "/ui//stream", "//ui/stream"):
            assert (await ask(served.address, path)).status in (403, 404)


async def test_the_stream_has_measured_round_trips_and_no_estimates() -> None:
    async def distances() -> Any:
        async with stream(a.address) as messages:
            return (await anext(messages))["distances"]

    async with server("a", probe_interval=3600) as a, services("b", a.services.node):
        node = a.services.node
        await until(lambda: "b" in a.page.feed.names)
        assert await distances() == {}
        node._serf.coordinate = lambda _: Coordinate(height=0.5)
        node._serf.measured_rtt = {"b": 0.002}.get
        assert (node.distance("b") or 0) > 0.1
        assert await distances() == {"b": 2.0}


async def test_the_stream_has_everything_and_then_what_changes() -> None:
    async with server("a") as a, services("b", a.services.node) as b:
        await b.register("web", port=80, check=TTL(3600, status="passing"))
        async with stream(a.address) as messages:
            known: dict[str, Any] = {}
            async for message in messages:
                known |= message.get("services", {})
                if "web" in known:
                    break
            [web] = known["web"]["instances"].values()
            assert (web["node"], web["address"], web["status"]) == ("b", "127.0.0.1:80", "passing")
            b.report("web", "critical", "<b>full</b>")
            async for message in messages:
                if "services" in message:
                    break
            assert message["services"].keys() == {"web"}
            [web] = message["services"]["web"]["instances"].values()
            assert web["problems"][0]["output"] == "<b>full</b>"
            items = [item for item in message["news"].values() if item["kind"] == "critical"]
            assert [(item["name"], item["nodes"]) for item in items] == [("web", ["b"])]
            await b.deregister("web")
            async for message in messages:
                if "services" in message:
                    break
            assert message["services"] == {"web": None}
            await a.close()
            async for _ in messages:  # ends, so that the browser knows
                pass


async def test_a_node_without_an_agent_has_its_own_reason_not_to_work() -> None:
    check = {"Name": "up", "Status": "critical", "Output": "disk full"}
    told = {"Node": "x", "Address": "10.0.0.9", "Service": {"Service": "db"}, "Check": check}
    async with server("a") as a:
        await ask(a.address, "catalog/register", told)
        async with stream(a.address) as messages:
            async for message in messages:
                if "db" in message.get("services", {}):
                    break
            [db] = message["services"]["db"]["instances"].values()
            assert (db["own"], db["problems"][0]["output"]) == ("critical", "disk full")


def test_readers_get_the_last_form_of_what_changed() -> None:
    board, woken = UIState(), []
    board.put("members", "a", {"status": "alive"})
    reader = board.open(lambda: woken.append(1))
    assert reader.pop_changes() == {"members": {"a": {"status": "alive"}}}
    board.put("members", "a", {"status": "alive"})
    assert not woken
    board.put("members", "a", {"status": "suspect"})
    board.put("members", "a", None)
    assert reader.pop_changes() == {"members": {"a": None}}
    board.close(reader)
    board.put("members", "b", {})
    assert reader.pop_changes() == {}


def test_the_same_on_many_nodes_is_one_item_and_old_items_go() -> None:
    board = UIState()
    news = UIFeed(board)

    def happened(event: type[Any], name: str, now: float, *more: Any) -> None:
        member = gossip.Member(name, gossip.Address("127.0.0.1", 1))
        news.apply_event(event(member, *more), now, 0.0)

    for number in range(1000):
        happened(gossip.MemberJoined, f"n{number}", 1.0)
    [joined] = board.open(lambda: None).pop_changes()["news"].values()
    assert (joined["count"], joined["nodes"]) == (1000, ["n0", "n1", "n2", "n3", "n4"])
    for number in range(2 * ITEMS_MAX):
        happened(gossip.MemberLeft, "x", 10.0 * number)
    happened(gossip.MemberFailed, "y\udcff", 1e6, "a", 2, 1.5, "silent")
    items = list(board.open(lambda: None).pop_changes()["news"].values())
    assert len(items) == ITEMS_MAX
    assert (items[-1]["nodes"], items[-1]["why"]["confirmations"]) == ([r"y\xff"], 2)
    json.dumps(items).encode()


def test_what_happens_again_to_the_same_node_is_an_item_of_its_own() -> None:
    board = UIState()
    news, a = UIFeed(board), gossip.Member("a", gossip.Address("127.0.0.1", 1))
    for event in (gossip.MemberJoined, gossip.MemberLeft) * 2:
        news.apply_event(event(a), 1.0, 0.0)
    items = board.open(lambda: None).pop_changes()["news"].values()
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
    items = board.open(lambda: None).pop_changes()["news"].values()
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
    news, reader = UIFeed(board), board.open(lambda: None)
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
    row = reader.pop_changes()["members"]["a"]
    assert (row["status"], row["why"]["by"]) == ("failed", "b")
    news.apply_event(gossip.MemberReaped(failed), 8.0, 0.0)
    assert (reader.pop_changes()["members"], news.names) == ({"a": None}, set())


async def test_a_stream_ends_with_its_node(caplog, monkeypatch) -> None:
    monkeypatch.setattr(ui_handler, "KEEP_ALIVE_SECONDS", 0.05)
    async with server("a") as a, stream(a.address) as messages:
        await anext(messages)
        await a.services.node.close()
        async for _ in messages:
            pass
    assert not [each for each in caplog.records if each.levelname == "ERROR"]


async def test_a_server_that_was_never_started_can_be_closed() -> None:
    async with services("a") as a:
        await Server(a, "127.0.0.1:0").close()
