"""Why a member failed: what a node remembers of it, and what `gossip why` makes of that."""

from __future__ import annotations

import socket
import time
from dataclasses import replace

import pytest

import gossip
from gossip import Fact
from gossip._admin.why import conclude, explain, timeline
from gossip._core import encode_message
from gossip._runtime.remote import remote_probe
from gossip.cli.why import is_healthy, report
from gossip.rpc import Client, PoolMember, Why
from tests.support import nodes
from tests.support import rpc_agents as agents

NOW = 1_800_000_000.0


def claim(kind: str, node: gossip.Node, by: str) -> bytes:
    """The packet in which somebody accuses a member."""
    body = {"Incarnation": node.local_member.incarnation, "Node": node.name, "From": by}
    return encode_message(kind, body)


async def test_who_suspected_whom_is_remembered_and_told() -> None:
    async with agents.agent() as server, agents.node("db-1", server.node) as db:
        own = server.node
        await own.wait_for(2)
        events = own.events()
        with nodes.stranger() as bare:
            bare.sendto(claim("suspect", db, "web-7"), own.address)
            await nodes.next_of(events, gossip.MemberRefuted, member="db-1")
        assert [(fact.kind, fact.by) for fact in own.why("db-1").facts] == [
            ("suspected", "web-7"),
            ("refuted", ""),
        ]
        async with Client(str(server.address)) as client:
            found = await client.why("db-1")
        assert found.silent == ("web-7",)  # as of a Go member
        rows = timeline("db-1", found, now=0.0)
        assert [at for at, by, _ in rows if by == "web-7"] == [found.facts[0].at] * 2
        assert own.why("web-1").facts == ()
        assert own.why("nobody") == gossip.Evidence(None, ())


async def test_an_agent_calls_a_failed_member_again() -> None:
    # Or the agent might find the crash by itself, before the claim arrives.
    async with agents.agent(crash_evidence=False) as server, Client(str(server.address)) as client:
        db = agents.node("db-1", server.node)
        await db.start()
        await server.node.wait_for(2)
        events, dead = server.node.events(), claim("dead", db, "web-7")
        await db.close()
        with nodes.stranger() as bare:
            bare.sendto(dead, server.node.address)
            await nodes.next_of(events, gossip.MemberFailed, member="db-1")
        why = await client.why("db-1")
        assert why.member is not None
        assert why.member.member.status == "failed"
        assert [(fact.kind, fact.by, fact.detail) for fact in why.facts] == [
            ("failed", "web-7", "announced")
        ]
        assert (why.called, why.together) == ("refused", ("db-1",))


async def failed_member(own: gossip.Node) -> gossip.Address:
    """Where db-1 was, which has just failed."""
    db = agents.node("db-1", own)
    await db.start()
    await own.wait_for(2)
    events, dead, address = own.events(), claim("dead", db, "web-7"), db.address
    await db.close()
    with nodes.stranger() as bare:
        bare.sendto(dead, own.address)
        await nodes.next_of(events, gossip.MemberFailed, member="db-1")
    return address


async def verdict(client: Client) -> str:
    found = await client.why("db-1")
    assert found.called == "connected"
    return explain("db-1", found, time.time())


async def test_who_is_at_the_address_now_is_named_before_udp_is_blamed(monkeypatch) -> None:
    async with agents.agent() as server, Client(str(server.address)) as client:
        place = str(await failed_member(server.node))
        async with agents.node("db-9", server.node, bind=place):
            await server.node.wait_for(2)
            text = "db-9 is at its address now. If that is its new name: gossip force-leave db-1"
            assert await verdict(client) == text
        async with agents.node("db-1", bind=place, key=gossip.generate_key()):
            assert await verdict(client) == (
                "It runs, but that node has a key, and this one has none: "
                "give both nodes the same key."
            )
        monkeypatch.setattr(remote_probe, "TIMEOUT_SECONDS", 0.1)
        host, port = place.split(":")
        with socket.create_server((host, int(port))):
            assert (await verdict(client)).startswith("Its process hangs: it accepts")


async def test_who_accused_a_member_is_asked_for_its_reasons() -> None:
    async with agents.agent(crash_evidence=False) as server, Client(str(server.address)) as client:
        own = server.node
        prober = agents.node("db-2", own, probe_interval=0.2, probe_timeout=0.1)
        db = agents.node("db-1", own)
        async with prober:
            await db.start()
            events = own.events()
            await own.wait_for(3)
            await prober.wait_for(3)
            await db.close()
            await nodes.next_of(events, gossip.MemberSuspected, member="db-1")
            why = await client.why("db-1")
            (reason,) = (fact for fact in why.facts if fact.kind == "unreached")
            assert (reason.by, why.silent) == ("db-2", ())
            assert reason.detail.startswith("no answer, nor to 1 other; TCP ")


def why(
    status: str | None, *kinds: str, together: int = 1, called: str = "", health: int = 0
) -> Why:
    member = gossip.Member("db-3", gossip.Address("10.0.0.23", 7946), status=gossip.Status(status))
    facts = tuple(
        Fact(
            NOW - 900 + turn,
            kind,
            "" if kind in ("refuted", "left", "joined") else "web-7",
            health=health,
        )
        for turn, kind in enumerate(kinds)
    )
    names = tuple(f"db-{number}" for number in range(together))
    return Why(PoolMember(member, 870.0, None), facts, names, called)


@pytest.mark.parametrize(
    ("known", "verdict"),
    [
        (why("left", "left"), "It said goodbye."),
        (why("left", "suspected", "failed", "left"), "Somebody forced it out"),
        (why("alive", *["suspected", "refuted"] * 3), "It answers, but late"),
        (why("alive", "suspected", "refuted"), "It is alive. It refuted"),
        (why("alive", "blocked"), "It runs, but web-7 finds that"),
        (why("failed", "elsewhere", "failed", called="connected"), "It runs, but "),
        (why("failed", "failed", "isolated", called="no answer in 3 s"), "The cause is unknown: "),
        (why("failed", "failed", health=3), "web-7, who accuses it, is itself in trouble"),
        (why("failed", "failed", health=3, called="no answer in 3 s"), "Its host, or the network"),
        (why("failed", "failed", health=3, together=4, called="refused"), "Its process is gone"),
        (why("failed", "failed", together=4), "4 members failed at once"),
        (why("failed", "failed", called="connected"), "It runs, and TCP reaches it"),
        (why("failed", "failed", called="refused"), "Its process is gone, its host answers."),
        (why("failed", "failed", called="no answer in 3 s"), "Its host, or the network to it"),
    ],
)
def test_the_first_explanation_that_fits_is_given(known: Why, verdict: str) -> None:
    text, suggests = conclude("db-3", known, NOW)
    assert text.startswith(verdict)
    assert [*suggests] == [it for it in ("force-leave", "doctor") if f"gossip {it}" in text]


def test_the_name_of_a_member_suggests_no_command() -> None:
    assert conclude("gossip force-leave", Why(None, (), (), ""), NOW).suggests == ()


def test_a_member_that_nothing_reaches_may_still_run() -> None:
    verdict = explain("db-3", why("failed", "failed", called="no answer in 3 s"), NOW)
    assert verdict.index("gossip doctor there") < verdict.index("gossip force-leave db-3")


def test_what_the_agent_finds_lost_now_explains_more_than_what_is_remembered() -> None:
    lost = "UDP from here to db-3 is lost"
    assert explain("db-3", why("alive", "blocked"), NOW, lost) == (
        "It runs, but UDP from here to db-3 is lost: gossip doctor db-3"
    )


def test_a_member_is_well_when_nobody_doubted_it_for_an_hour() -> None:
    doubted = why("alive", "suspected", "refuted")
    assert not is_healthy(doubted, NOW)
    assert is_healthy(doubted, NOW + 3600)
    assert is_healthy(why("alive"), NOW)
    assert not is_healthy(why("failed"), NOW)


def test_the_report_is_a_line_for_each_fact(monkeypatch) -> None:
    monkeypatch.setenv("TZ", "UTC")
    time.tzset()
    known = why("failed", "suspected", "confirmed", "failed", called="refused")
    assert report("db-3", known, NOW) == [
        "db-3 (10.0.0.23:7946) failed at 07:45:30, 14 min ago",
        "",
        "07:45:00.0  web-7  suspects it",
        "07:45:01.0  web-7  confirms",
        "07:45:02.0  web-7  failed",
        "08:00:00.0  now    TCP: connection refused",
        "",
    ]


def test_a_path_that_carries_packets_over_tcp_is_not_called_udp() -> None:
    known = why("alive", "blocked")
    fact = replace(
        known.facts[0], detail="packets over TCP between them fail, while others reach it"
    )
    verdict = explain("db-3", replace(known, facts=(fact,)), NOW)
    assert verdict.startswith("It runs, but web-7 finds that packets over TCP between them")
