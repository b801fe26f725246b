"""Nodes that can never be one pool: both say so now and then, with the cause and what helps."""

from __future__ import annotations

import asyncio
import logging
from typing import Any

import pytest

import gossip
from gossip._io import limits
from gossip._runtime.diagnostics.config_mismatch import MismatchLog, with_ping_result, with_remedy
from gossip._runtime.diagnostics.event_log import EventLog
from gossip._runtime.diagnostics.problems import Problems
from tests.support.nodes import node, serf_node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


KEY, OTHER = bytes(range(32)), bytes(range(1, 33))
BARE = "use gossip.Node in all programs, or Memberlist in all"
THERE = gossip.Address("10.0.0.7", 7946)

PAIRS: dict[str, tuple[Any, dict[str, Any], Any, dict[str, Any], str, str]] = {
    "another key": (
        *(node, {"key": KEY}, node, {"key": OTHER}),
        *("that node uses a different encryption key", "that node uses a different encryption key"),
    ),
    "no key": (
        *(node, {"key": KEY}, node, {}),
        *("this node has a key, and that one has none", "that node has a key, and this one has"),
    ),
    "a key too many": (
        *(node, {}, node, {"key": KEY}),
        *("that node has a key, and this one has none", "this node has a key, and that one has"),
    ),
    "another label": (
        *(node, {"label": "blue"}, node, {"label": "green"}),
        *("that node uses a different label", "it may use a different label"),
    ),
    "no label": (
        *(node, {"label": "blue"}, node, {}),
        *("it has no label, and this node has one", "it may use a different label"),
    ),
    "a bare memberlist": (
        *(serf_node, {}, node, {}),
        *(f"b is a bare Memberlist: {BARE}", f"a is a Node, and this is a bare Memberlist: {BARE}"),
    ),
    "a node": (
        *(node, {}, serf_node, {}),
        *(f"b is a Node, and this is a bare Memberlist: {BARE}", f"a is a bare Memberlist: {BARE}"),
    ),
}


def lines_of(caplog: pytest.LogCaptureFixture, name: str) -> list[str]:
    return [
        record.getMessage()
        for record in caplog.records
        if record.levelno >= logging.WARNING
        and record.getMessage().startswith(f"{name}: cannot exchange")
    ]


@pytest.mark.parametrize("pair", PAIRS.values(), ids=PAIRS)
async def test_who_calls_a_misfit_is_told_why_and_the_other_logs_it_once(
    pair: tuple[Any, ...], caplog: pytest.LogCaptureFixture
) -> None:
    make_a, fields_a, make_b, fields_b, at_a, at_b = pair
    async with make_a("a", **fields_a) as a, make_b("b", **fields_b) as b:
        for _ in range(3):
            with pytest.raises(gossip.JoinError) as caught:
                await b.join(str(a.address))
        assert at_b in str(caught.value)
    (line,) = lines_of(caplog, "a")
    assert "the node at 127.0.0.1: " in line
    assert at_a in line
    assert lines_of(caplog, "b") == []


async def test_a_missed_rotation_is_named_at_both_ends(caplog: pytest.LogCaptureFixture) -> None:
    often = {"key": KEY, "push_pull_interval": 0.05}
    async with node("a", **often) as a, node("b", a, **often) as b:
        a.keyring.add(OTHER)
        a.keyring.use(OTHER)
        a.keyring.remove(KEY)
        await until(lambda: lines_of(caplog, "a") and lines_of(caplog, "b"))
        assert b.stats().dropped["decrypt"] > 0
    for name in ("a", "b"):
        (line,) = lines_of(caplog, name)
        assert "that node uses a different encryption key" in line


async def test_streams_count_among_what_no_key_opens() -> None:
    async with node("a", key=KEY) as a, node("b", key=OTHER) as b:
        with pytest.raises(gossip.JoinError):
            await b.join(str(a.address))
        assert (a.stats().dropped["decrypt"], b.stats().dropped["decrypt"]) == (1, 1)


@pytest.mark.parametrize("key", [None, KEY], ids=["plain", "sealed"])
@pytest.mark.parametrize(
    ("said", "shown"),
    [
        (b"HTTP/1.1 400 No\r\n", "'HTTP/1.1 400 No'"),
        (b"\x15\x03\x01\0\x02", "TLS"),
    ],
)
async def test_a_seed_that_speaks_another_protocol_is_told_by_its_words(
    key: bytes | None, said: bytes, shown: str, caplog: pytest.LogCaptureFixture
) -> None:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read(1)
        writer.write(said)
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    seed = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    async with server, node("a", key=key) as a:
        with pytest.raises(gossip.JoinError) as caught:
            await a.join(seed)
        expected = f"{seed}: another protocol is spoken there: {shown} (a seed must be the address"
        assert expected in str(caught.value)
        assert lines_of(caplog, "a") == []


async def test_who_takes_the_gossip_port_for_a_web_server_is_told_by_its_words(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async with node("a") as a:
        reader, writer = await asyncio.open_connection(a.address.host, a.address.port)
        writer.write(b"GET / HTTP/1.1\r\n\r\n")
        await reader.read()
        writer.close()
    (line,) = lines_of(caplog, "a")
    assert "at 127.0.0.1: another protocol is spoken there: 'GET / HTTP/1.1'" in line


@pytest.mark.parametrize("settings", [{}, {"key": KEY}, {"label": "blue"}], ids=str)
@pytest.mark.parametrize("probe", [b"\n", b"\r\n", b"\r\n\r\n", b"\n\n", b"\x00\x1e\x00\x06"])
async def test_a_blank_line_or_stray_bytes_are_no_sign_of_another_key_or_label(
    settings: dict[str, Any], probe: bytes
) -> None:
    async with node("a", **settings) as a:
        reader, writer = await asyncio.open_connection(a.address.host, a.address.port)
        writer.write(probe)
        writer.write_eof()
        await reader.read()
        writer.close()
        async with node("b", a, **settings):  # by now, `a` has handled the earlier stream
            assert [each.code for each in a.problems() if each.code != "late"] == []


def test_a_join_that_cannot_connect_to_a_seed_that_answers_pings_blames_tcp() -> None:
    text = with_ping_result("timed out while connecting")
    assert ("open its port for TCP" in text, "loop" in text) == (True, False)
    assert "look for a proxy" in with_ping_result("timed out")
    assert "event loop" not in with_remedy("timed out")


def test_a_start_outside_of_asyncio_says_what_to_use() -> None:
    with pytest.raises(gossip.StateError, match=r"needs asyncio\. Under trio .* gossip\.blocking"):
        node("a").start().send(None)  # as any other framework would run it


def test_each_host_and_cause_is_told_again_after_a_while(caplog: pytest.LogCaptureFixture) -> None:
    reminders = MismatchLog(EventLog("a"), Problems())
    label, lost = "label header missing", "connection reset"
    elsewhere = gossip.Address("10.0.0.8", 1)
    for now, address, error, count in (
        (0.0, THERE, label, 1),
        (1.0, THERE, label, 1),
        (1.0, elsewhere, label, 2),
        (1.0, THERE, "remote error: no installed keys could decrypt the message", 3),
        (2.0, THERE, lost, 3),
        (limits.REMINDER_SECONDS, THERE, label, 4),
    ):
        reminders.report_mismatch(address, error, now, called_us=False)
        assert len(lines_of(caplog, "a")) == count


def test_an_error_that_another_try_may_mend_is_left_as_it_is() -> None:
    assert with_remedy("connection refused") == "connection refused"
    assert "is this the port of a gossip node?" in with_remedy("timed out")


@pytest.mark.parametrize("first", ["e", "E"], ids=["memberlist of today", "earlier ones"])
def test_what_go_members_answer_has_its_remedy(first: str) -> None:
    said = f"remote error: {first}ncryption is configured but remote state is not encrypted"
    assert "that node has a key, and this one has none" in with_remedy(said)


async def test_a_node_that_reaches_no_seed_says_so_again(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "REMINDER_SECONDS", 0.0)
    said = asyncio.Event()

    class Listener(logging.Handler):
        def emit(self, record: logging.LogRecord) -> None:
            if "a: no seed has answered for" in record.getMessage():
                said.set()

    logger, listener = logging.getLogger("gossip"), Listener()
    logger.addHandler(listener)
    try:
        a = gossip.Memberlist("a", bind="127.0.0.1:0", seeds=["127.0.0.1:1"], retry_join=0.01)
        async with a, asyncio.timeout(20):
            await said.wait()
    finally:
        logger.removeHandler(listener)
    assert "connection refused" in caplog.text


async def close_unanswered(reader, writer):
    await reader.read(1 << 16)
    writer.close()


async def test_a_seed_that_joins_later_is_no_longer_suspected_of_another_label():
    """Its sidecar accepts connections before the seed listens."""
    async with node("a") as a:
        async with await asyncio.start_server(close_unanswered, "127.0.0.1", 0) as sidecar:
            seed = str(gossip.Address(*sidecar.sockets[0].getsockname()))
            with pytest.raises(gossip.JoinError, match="not listen yet"):
                await a.join(seed)
        assert "label" in {each.code for each in a.problems()}
        async with node("b", a, bind=seed):
            await a.wait_for(2)
            assert "label" not in {each.code for each in a.problems()}


async def test_a_sidecar_is_not_reported_as_a_label_mismatch():
    """The sidecar accepts and closes connections at the address of a former member."""
    async with node("a") as a:
        async with node("b", a) as b:
            await a.wait_for(2)
            address = b.address
        async with await asyncio.start_server(close_unanswered, *address):
            with pytest.raises(gossip.JoinError, match="the member at this address has ended"):
                await a.join(str(address))
        assert not [each for each in a.problems() if each.code == "label"]
