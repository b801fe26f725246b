"""Joining: seeds become addresses, a report says what came of each, and a lonely node goes on."""

from __future__ import annotations

import asyncio
import logging
import socket
from contextlib import suppress

import pytest

import gossip
from gossip._io import limits
from gossip._io.seed_resolver import Seed, SeedError, parse_seed, resolve
from gossip._runtime.diagnostics.problems import Problems
from gossip._runtime.join.joiner import Joiner
from gossip._runtime.join.other_machines import OtherMachines
from tests.support.nodes import DRIVER, next_of, node, serf_node
from tests.support.waiting import nothing_happens

from .helpers import names

pytestmark = pytest.mark.sockets


SEEDS: list[tuple[str, Seed]] = [
    ("10.0.0.5", Seed("", "10.0.0.5", 7946)),
    ("10.0.0.5:1", Seed("", "10.0.0.5", 1)),
    ("web-1/10.0.0.5:1", Seed("web-1", "10.0.0.5", 1)),
    ("web-1/host.example", Seed("web-1", "host.example", 7946)),
    ("2001:db8::7", Seed("", "2001:db8::7", 7946)),
    ("[2001:db8::7]", Seed("", "2001:db8::7", 7946)),
    ("[2001:db8::7]:1", Seed("", "2001:db8::7", 1)),
    ("fd00::1%eth0", Seed("", "fd00::1", 7946)),
    ("web/[fd00::1%eth0]:1", Seed("web", "fd00::1", 1)),
]


@pytest.mark.parametrize(("text", "seed"), SEEDS)
def test_a_seed_is_a_name_a_host_and_a_port(text: str, seed: Seed) -> None:
    assert parse_seed(text, 7946) == seed


@pytest.mark.parametrize(
    "text", ["/10.0.0.5", "host:port", "host:70000", "[::1", "[::1]7946", ":1", "fe80::1%eth0"]
)
def test_a_seed_that_is_none_is_refused(text: str) -> None:
    with pytest.raises(SeedError):
        parse_seed(text, 7946)


async def test_a_name_stands_for_all_its_addresses(monkeypatch: pytest.MonkeyPatch) -> None:
    table = {"pool.example": ["10.0.0.1", "fe80::1%eth0", "10.0.0.1", "10.0.0.2"]}
    with names(monkeypatch, table):
        assert await resolve(Seed("", "pool.example", 5)) == [
            gossip.Address("10.0.0.1", 5),
            gossip.Address("fe80::1", 5),
            gossip.Address("10.0.0.2", 5),
        ]


async def test_an_unknown_name_says_so() -> None:
    with pytest.raises(SeedError, match=r"no such name\.invalid cannot be resolved"):
        await resolve(Seed("", "no such name.invalid", 5))
    with pytest.raises(SeedError, match="cannot be resolved"):
        await resolve(Seed("", "x" * 300 + ".example", 5))


async def test_a_seed_without_a_port_is_at_the_usual_one_where_this_node_took_a_free_one() -> None:
    async with node("a", bind="127.0.0.1:0") as a:
        with pytest.raises(gossip.JoinError, match=r"127\.9\.9\.9:7946: "):
            await a.join("127.9.9.9")


async def test_a_join_reports_each_seed_and_address(monkeypatch: pytest.MonkeyPatch) -> None:
    async with node("a", bind="127.0.0.1:0") as a, node("b", bind="127.0.0.2:0") as b:
        port = a.address.port
        table = {"pool.example": ["127.0.0.1", "127.0.0.9"]}
        with names(monkeypatch, table):
            report = await b.join(f"pool.example:{port}", "nobody.example", "host:port")
        assert report.reached == 1
        assert [str(seed) for seed in report.seeds] == [
            f"pool.example:{port}: 127.0.0.1:{port}: reached; 127.0.0.9:{port}: connection refused",
            "nobody.example: nobody.example cannot be resolved: Name or service not known",
            "host:port: the port must be a number from 0 to 65535, not 'port'",
        ]
        assert len(report.failed) == 3
        assert {member.name for member in b.members()} == {"a", "b"}


async def test_a_join_that_reaches_nobody_raises_with_the_report() -> None:
    async with node("a") as a:
        with pytest.raises(gossip.JoinError, match="connection refused") as caught:
            await a.join("127.0.0.1:1", str(a.address))
        (first,), (second,) = (seed.contacts for seed in caught.value.report.seeds)
        assert first.error == "connection refused"
        assert second.itself
        assert not second.reached


async def test_joining_only_oneself_reaches_nobody_and_is_no_error() -> None:
    async with node("a") as a:
        report = await a.join(str(a.address))
        assert report.reached == 0
        assert report.failed == ()


async def test_a_join_ends_in_time_and_keeps_what_was_reached() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        deaf = f"127.0.0.1:{silent.getsockname()[1]}"
        async with node("a") as a, node("b") as b:
            for seconds in (0.25, 1.0, 4.0, 16.0):  # more where the machine is busy
                with suppress(gossip.JoinError):
                    report = await b.join(deaf, str(a.address), timeout=seconds)
                    break
            assert report.reached == 1
            assert report.seeds[0].contacts[0].error == f"not done within {seconds:g} s"
            with pytest.raises(gossip.JoinError, match=r"not done within 0\.1 s"):
                await b.join(deaf, timeout=0.1)


async def test_a_silent_peer_costs_the_tcp_timeout_at_most() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        async with node("a", tcp_timeout=0.1) as a:
            with pytest.raises(gossip.JoinError, match="timed out"):
                await a.join(f"127.0.0.1:{silent.getsockname()[1]}")


async def test_node_names_may_be_required() -> None:
    async with node("a") as a, node("b", require_node_names=True) as b:
        with pytest.raises(gossip.JoinError, match="node names are required by configuration"):
            await b.join(str(a.address))
        assert (await b.join(f"a/{a.address}")).reached == 1


async def test_a_lonely_node_starts_and_joins_when_its_seed_comes(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        place = f"127.0.0.1:{taken.getsockname()[1]}"
    async with gossip.Memberlist("b", bind="127.0.0.1:0", seeds=[place], retry_join=0.05) as b:
        assert [member.name for member in b.members()] == ["b"]
        assert (
            "b: no seed answered; it starts alone, and tries them again every 0.05 s" in caplog.text
        )
        assert "connection refused" in caplog.text
        events = b.events(gossip.MemberJoined)
        async with node("a", bind=place):
            await next_of(events, gossip.MemberJoined, member="a")


async def test_each_try_resolves_the_names_anew(monkeypatch: pytest.MonkeyPatch) -> None:
    async with node("a", bind="127.0.0.1:0") as a:
        table: dict[str, list[str]] = {"pool.example": ["127.0.0.9"]}
        seeds = [f"pool.example:{a.address.port}"]
        with names(monkeypatch, table):
            b = gossip.Memberlist("b", bind="127.0.0.2:0", seeds=seeds, retry_join=0.05)
            async with b:
                events = b.events(gossip.MemberJoined)
                table["pool.example"] = ["127.0.0.1"]
                await next_of(events, gossip.MemberJoined, member="a")


async def test_without_retries_a_start_that_reaches_nobody_raises_and_leaves_nothing() -> None:
    a = gossip.Memberlist("a", bind="127.0.0.1:0", seeds=["127.0.0.1:1"], retry_join=0)
    with pytest.raises(gossip.JoinError):
        await a.start()
    with pytest.raises(gossip.ClosedError):
        a.members()


async def test_a_seed_that_is_the_node_itself_is_no_reason_to_warn(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        place = f"127.0.0.1:{taken.getsockname()[1]}"
    async with gossip.Memberlist("a", bind=place, seeds=[place]) as a:
        assert [member.name for member in a.members()] == ["a"]
    assert [each for each in caplog.records if each.levelno >= logging.WARNING] == []


async def test_one_seed_that_answers_is_enough_to_start(caplog: pytest.LogCaptureFixture) -> None:
    """A host that is down says nothing; the others do not wait for it."""
    caplog.set_level(logging.INFO)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        gone = f"127.0.0.1:{silent.getsockname()[1]}"
        async with serf_node("a") as a:
            fields = {"tcp_timeout": 1.0, "leave_propagate_delay": 0.02, "driver": DRIVER.get()}
            seeds = [gone, str(a.address)]
            async with gossip.Node("b", bind="127.0.0.1:0", seeds=seeds, **fields) as b:
                assert "timed out" not in caplog.text
                assert {member.name for member in b.members()} == {"a", "b"}
                assert b._retry_join.retrying is not None
                await b._retry_join.retrying
                assert "b: joined, but some seeds did not answer" in caplog.text
                assert f"{gone}: timed out" in caplog.text


async def test_a_new_worker_waits_for_a_seed_beyond_its_own_machine(monkeypatch) -> None:
    """The name of a Kubernetes service also lists the new pod, whose workers answer first."""
    monkeypatch.setattr(limits, "LOCAL_JOIN_SECONDS", 60)
    far_answers = asyncio.Event()

    async def dial(address, _):
        if address.host == "127.0.0.2":
            await far_answers.wait()
        return False

    joiner = Joiner("me", 7946, frozenset([gossip.Address("127.0.0.1", 40000)]), False, dial)
    seeds, machines = ["127.0.0.1", "127.0.0.2"], OtherMachines(joiner.local_hosts, Problems())
    starting = asyncio.create_task(joiner.begin_attempt(seeds, None, machines, joined=True))
    await nothing_happens(starting, seconds=0.05)
    far_answers.set()
    await (await starting)


class Mapping:
    """A port that leads to a node, as a router or a balancer has it."""

    def __init__(self) -> None:
        self.to = 0
        self.calls = 0

    async def __aenter__(self) -> str:
        self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        return f"127.0.0.1:{self._server.sockets[0].getsockname()[1]}"

    async def __aexit__(self, *_: object) -> None:
        self._server.close()

    async def _serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.calls += 1
        there, here = await asyncio.open_connection("127.0.0.1", self.to)
        await asyncio.gather(self._copy(reader, here), self._copy(there, writer))

    async def _copy(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with suppress(ConnectionError):
            while data := await reader.read(65536):
                writer.write(data)
        writer.close()


async def test_a_node_that_reaches_only_itself_keeps_trying() -> None:
    mapping = Mapping()
    async with mapping as seed, node("a") as a:
        b = gossip.Memberlist("b", bind="127.0.0.1:0", seeds=[seed], retry_join=0.05)
        starting = asyncio.create_task(b.start())
        while b._driver is None:
            await asyncio.sleep(0)
        mapping.to = b._driver.sockets.address.port
        await starting
        try:
            assert (await b.join(seed)).seeds[0].contacts[0].itself
            events = b.events(gossip.MemberJoined)
            mapping.to = a.address.port
            await next_of(events, gossip.MemberJoined, member="a")
        finally:
            await b.close()


async def test_behind_a_port_mapping_a_seed_without_a_port_has_the_bound_one() -> None:
    async with node("a", bind="127.0.0.1:0", advertise="127.0.0.1:1") as a:
        b = node(
            "b",
            bind=f"127.0.0.2:{a._require_loop_thread().sockets.address.port}",
            advertise="127.0.0.2:2",
        )
        async with b:
            assert (await b.join("127.0.0.1")).reached == 1


async def test_a_start_may_be_cancelled_while_it_joins() -> None:
    with socket.create_server(("127.0.0.1", 0)) as silent:
        seeds = [f"127.0.0.1:{silent.getsockname()[1]}"]
        a = gossip.Memberlist("a", bind="127.0.0.1:0", seeds=seeds)
        with pytest.raises(TimeoutError):
            async with asyncio.timeout(0.05):
                await a.start()
        with pytest.raises(gossip.ClosedError):
            a.members()
