"""Which address a node announces: on made machines, and where others reach it elsewhere."""

from __future__ import annotations

import asyncio
import dataclasses
import ipaddress
import logging
from collections.abc import Callable, Iterator
from pathlib import Path
from unittest.mock import AsyncMock

import pytest

import gossip
from gossip._io import addresses, limits
from gossip._runtime.address.choice import State
from gossip._runtime.address.route_to_pool import RouteToPool
from tests.support.nodes import QUICK, SECONDS_MAX, move, node, serf_node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets


EVERYWHERE, EVERYWHERE6 = gossip.Address("0.0.0.0", 5), gossip.Address("::", 5)


class Machine:
    """Interfaces with addresses, and the ways out of it.

    routes: the source address for packets to a network, the narrowest first; the last one is the
    default route.
    """

    def __init__(self, monkeypatch: pytest.MonkeyPatch, folder: Path) -> None:
        self.interfaces: list[tuple[str, str]] = [("lo", "127.0.0.1"), ("lo", "::1")]
        self.routes: dict[str, str] = {}
        self._folder = folder
        monkeypatch.setattr(addresses, "_INTERFACES", str(folder))
        monkeypatch.setattr(addresses, "interface_addresses", self._addresses)
        monkeypatch.setattr(addresses, "source_towards", self._source)
        monkeypatch.setattr(
            addresses, "is_local", lambda host: any(ip == host for _, ip in self.interfaces)
        )

    def bridge(self, name: str, address: str, *ports: str) -> None:
        """Adds a bridge. A port is a network card if it is called `eth...`."""
        self.interfaces.append((name, address))
        (self._folder / name / "brif").mkdir(parents=True)
        for port in ports:
            (self._folder / name / "brif" / port).mkdir(parents=True)
            (self._folder / port / ("device" if port.startswith("eth") else "mtu")).mkdir(
                parents=True
            )

    def _addresses(self) -> list[tuple[str, bytes]]:
        return [(name, ipaddress.ip_address(ip).packed) for name, ip in self.interfaces]

    def _source(self, address: gossip.Address) -> str:
        if any(ip == address.host for _, ip in self.interfaces):
            return address.host
        ip = ipaddress.ip_address(address.host)
        ways = (own for to, own in self.routes.items() if ip in ipaddress.ip_network(to))
        return next(ways, "")


@pytest.fixture
def machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Machine:
    return Machine(monkeypatch, tmp_path)


def test_a_configured_address_is_announced_and_else_the_bound_one() -> None:
    bound = gossip.Address("10.0.0.7", 7946)
    assert addresses.choose_advertised(bound, None) == bound
    public = gossip.Address("203.0.113.7", 0)
    assert addresses.choose_advertised(bound, public) == ("203.0.113.7", 7946)
    assert addresses.choose_advertised(bound, gossip.Address("203.0.113.7", 1)) == (
        "203.0.113.7",
        1,
    )


def test_without_seeds_a_private_address_is_announced_before_a_public_one(machine: Machine) -> None:
    machine.interfaces += [("eth0", "203.0.113.7"), ("eth1", "172.16.0.9"), ("eth2", "10.1.2.3")]
    machine.interfaces += [("eth2", "fd00::7")]
    machine.routes = {"0.0.0.0/0": "10.1.2.3"}
    assert addresses.choose_advertised(EVERYWHERE, None) == ("10.1.2.3", 5)
    machine.routes = {"0.0.0.0/0": "203.0.113.7"}
    assert addresses.choose_advertised(EVERYWHERE, None) == ("172.16.0.9", 5)
    machine.interfaces = [each for each in machine.interfaces if ":" in each[1]]
    assert addresses.choose_advertised(EVERYWHERE6, None) == ("fd00::7", 5)
    with pytest.raises(gossip.ConfigError, match="no IP address was found"):
        addresses.choose_advertised(EVERYWHERE, None)


def test_a_public_address_is_announced_before_that_of_a_bridge_of_containers(
    machine: Machine,
) -> None:
    machine.bridge("docker0", "172.17.0.1", "veth1", "veth2")
    machine.interfaces += [("eth1", "169.254.3.4")]
    assert addresses.choose_advertised(EVERYWHERE, None) == (
        "172.17.0.1",
        5,
    )  # there is no better one
    machine.interfaces += [("eth0", "203.0.113.7")]
    assert addresses.choose_advertised(EVERYWHERE, None) == ("203.0.113.7", 5)


def test_a_bridge_with_a_network_card_is_as_good_as_the_card(machine: Machine) -> None:
    machine.bridge("docker0", "172.17.0.1")
    machine.bridge("br0", "192.168.1.5", "eth0", "vnet0")
    assert addresses.choose_advertised(EVERYWHERE, None) == ("192.168.1.5", 5)


def test_the_address_that_packets_to_a_seed_carry_is_announced(machine: Machine) -> None:
    machine.interfaces += [("eth0", "192.168.1.5"), ("wg0", "10.8.0.2")]
    machine.routes = {"10.8.0.0/24": "10.8.0.2", "0.0.0.0/0": "192.168.1.5"}
    assert addresses.choose_advertised(EVERYWHERE, None, ["10.8.0.1:7946"]) == ("10.8.0.2", 5)
    assert (
        addresses.choose_advertised(EVERYWHERE, None, ["seed.example", "n/10.8.0.1"]).host
        == "10.8.0.2"
    )
    for useless in "seed.example", "127.0.0.1", "[fd00::1]:7946", "host:port:more":
        assert addresses.choose_advertised(EVERYWHERE, None, [useless]).host == "192.168.1.5"


def test_a_node_that_is_a_seed_itself_is_at_that_address(machine: Machine) -> None:
    machine.interfaces += [("eth0", "172.20.0.2"), ("eth1", "172.30.0.2")]
    machine.routes = {"172.30.0.0/24": "172.30.0.2", "0.0.0.0/0": "172.20.0.2"}
    seeds = ["172.20.0.9", "172.30.0.2"]
    assert addresses.choose_advertised(EVERYWHERE, None, seeds).host == "172.30.0.2"


def test_a_seed_in_a_container_of_this_machine_hides_no_better_address(machine: Machine) -> None:
    machine.bridge("docker0", "172.17.0.1", "veth1")
    machine.interfaces += [("eth0", "203.0.113.7")]
    machine.routes = {"172.17.0.0/16": "172.17.0.1", "0.0.0.0/0": "203.0.113.7"}
    assert addresses.choose_advertised(EVERYWHERE, None, ["172.17.0.2"]).host == "203.0.113.7"


async def test_a_lone_node_is_at_the_address_through_which_it_first_speaks(
    machine: Machine, monkeypatch: pytest.MonkeyPatch
) -> None:
    reachable = addresses.is_reachable  # b sends to this address, so it must be on loopback
    monkeypatch.setattr(addresses, "is_reachable", lambda ip: ip == "127.8.0.2" or reachable(ip))
    machine.interfaces += [("eth0", "192.168.1.5"), ("wg0", "127.8.0.2")]
    machine.bridge("docker0", "172.17.0.1")
    async with node("a", bind="0.0.0.0:0", plaintext=True) as a:
        assert a.address.host == "192.168.1.5"
        assert a._driver is not None
        through = a._driver.advertise_address.connected
        for useless in "127.0.0.1", "172.17.0.1", "fe80::1", "fd00::7":
            through(useless)
            assert a.address.host == "192.168.1.5"
        through("127.8.0.2")
        assert a.address.host == a.local_member.address.host == "127.8.0.2"
        async with node("b", bind="127.0.0.1:0") as b:
            await b.join(f"127.0.0.1:{a.address.port}")
            assert {each.address for each in b.members()} == {a.address, b.address}
            through("192.168.1.5")  # others know the address by now
            assert a.address.host == "127.8.0.2"


class Warnings(logging.Handler):
    """The warnings of nodes; `first` waits for one."""

    def __init__(self) -> None:
        super().__init__(logging.WARNING)
        self._lines: asyncio.Queue[str] = asyncio.Queue()
        self.all: list[str] = []

    def emit(self, record: logging.LogRecord) -> None:
        self.all.append(record.getMessage())
        self._lines.put_nowait(self.all[-1])

    async def first(self, *texts: str) -> None:
        """Waits until each of these texts was in a line."""
        async with asyncio.timeout(SECONDS_MAX):
            while not all(any(text in line for line in self.all) for text in texts):
                await self._lines.get()


@pytest.fixture
def warnings() -> Iterator[Warnings]:
    handler = Warnings()
    logging.getLogger("gossip").addHandler(handler)
    yield handler
    logging.getLogger("gossip").removeHandler(handler)


async def test_both_sides_name_a_wrong_address_the_right_one_and_the_setting(
    warnings: Warnings,
) -> None:
    quick = QUICK | {"bind": "127.0.0.1:0", "leave_timeout": 0.1}
    async with (
        node("lost", advertise="127.0.0.9:1", **quick) as lost,
        node("other", **quick | {"bind": "127.0.0.2:0"}) as other,
    ):
        assert lost._driver is not None
        await other.join(f"127.0.0.1:{lost._driver.sockets.address.port}")
        await warnings.first(
            "lost: no member reaches this node at 127.0.0.9:1, its advertised address; its "
            "packets come from 127.0.0.1: set `advertise`",
            "other: lost does not answer at 127.0.0.9:1, its advertised address; its packets "
            "come from 127.0.0.1: set `advertise` on that node",
        )
        assert [each.code for each in other.problems()] == ["advertise"]
    assert not any("firewall" in line for line in warnings.all)


async def hear_source(member, asked: str, source: str, **how) -> bool:
    """Makes a node ask the host `asked` for its source address, and get this answer."""
    advertised = member._driver.advertise_address
    reported = ipaddress.ip_address(source).packed if source else b""
    advertised._ask_source = AsyncMock(return_value=reported)
    return await advertised._check_source(gossip.Address(asked, 1), **how)


async def test_a_go_member_that_is_asked_for_the_address_does_not_know_it() -> None:
    async with node("a") as a:
        assert not await hear_source(a, a.address.host, "")


@pytest.mark.parametrize("is_lost", [True, False])
async def test_a_node_returns_to_a_former_source_only_if_its_address_is_lost(machine, is_lost):
    first, second = "10.9.0.3", "10.9.0.4"
    machine.interfaces = [("eth0", first)]
    async with node("a", bind="0.0.0.0:0", plaintext=True) as a:
        machine.interfaces = [("eth0", second)]
        await hear_source(a, "10.9.0.1", second)
        assert a.address.host == second
        machine.interfaces = [("eth0", first)] if is_lost else [("eth0", first), ("eth1", second)]
        await hear_source(a, "10.9.0.1", first)
        assert a.address.host == (first if is_lost else second)


async def test_a_second_wrong_address_is_reported_as_quickly_as_the_first():
    quick = QUICK | {"leave_timeout": 0.1}
    async with node("a", **quick) as a, node("b", a, **quick):
        reports = a._driver.advertise_address.explain_udp_failure = AsyncMock(return_value=True)
        for host in "127.0.0.8", "127.0.0.9":
            reports.reset_mock()
            move(a, host)
            await until(lambda: reports.called)


async def test_a_member_that_is_still_in_the_abandoned_network_casts_no_doubt_on_the_address(
    warnings: Warnings,
) -> None:
    async with node("a", bind="127.0.0.1:0") as a:
        assert a._driver is not None
        move(a, "127.0.0.7")
        await hear_source(a, "127.0.0.2", "127.0.0.1")
        assert (a.address.host, a.problems(), warnings.all) == ("127.0.0.7", (), [])


async def test_a_node_that_guessed_wrong_blames_only_the_members_that_keep_their_address(
    warnings: Warnings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ADDRESS_CORRECTION_SECONDS", 0.01)
    async with node("a") as a, node("moved") as moved, node("stays") as stays:
        assert a._driver is not None
        await a.join(str(moved.address), str(stays.address))
        advertised = a._driver.advertise_address
        monkeypatch.setattr(addresses, "source_towards", lambda _: "192.0.2.7")
        advertised._advertised.add("192.0.2.7")
        before = dataclasses.replace(a.member("moved"), address=gossip.Address("127.0.0.8", 1))
        advertised.report_wrong_address(before, "127.0.0.1")
        advertised.report_wrong_address(a.member("stays"), "127.0.0.9")
        assert warnings.all == []
        await warnings.first("stays does not answer")
        assert len(warnings.all) == len(a.problems()) == 1


async def test_a_node_that_guessed_wrong_blames_a_member_in_its_new_network_at_once(
    warnings: Warnings,
) -> None:
    async with node("a") as a, node("b") as b:
        assert a._driver is not None
        await a.join(str(b.address))
        a._driver.advertise_address._advertised.add("192.0.2.7")
        a._driver.advertise_address.report_wrong_address(a.member("b"), "127.0.0.9")
        assert len(warnings.all) == len(a.problems()) == 1


@pytest.mark.parametrize(
    ("case", "is_reported"),
    [
        ("the same guess", False),
        ("another port", True),
        ("another guess", True),
        ("another machine", True),
        ("a lost address", True),
        ("a fixed address", True),
        ("this node's name", True),
    ],
)
async def test_a_restarted_worker_that_repeats_a_wrong_guess_is_no_name_conflict(
    case: str, is_reported: bool, machine: Machine, warnings: Warnings
) -> None:
    machine.interfaces += [("eth0", "127.0.0.7"), ("eth1", "127.0.0.8"), ("eth2", "127.0.0.9")]
    bind = "127.0.0.9:0" if case == "another machine" else "127.0.0.1:0"
    async with node("a", bind="127.0.0.1:0") as a, node("b", a, bind=bind) as b:
        await a.wait_for(2)
        advertised = a._driver.advertise_address
        advertised.state = State.FIXED if case == "a fixed address" else State.TESTED
        advertised._advertised |= {"127.0.0.7", "192.0.2.7"}
        host = {"another guess": "127.0.0.8", "a lost address": "192.0.2.7"}.get(case, "127.0.0.7")
        known = a if case == "this node's name" else b
        port = known.address.port + (case == "another port")
        row = a._driver.core.member(known.name.encode())
        a._driver.dispatcher.dispatch(
            ("conflict", row, ipaddress.ip_address(host).packed, port, b"")
        )
        assert [each.code for each in a.problems()] == ["name"] * is_reported
        assert any("used twice" in line for line in warnings.all) == is_reported


@pytest.mark.parametrize(("source", "is_blamed"), [("127.0.0.7", False), ("127.0.0.8", True)])
async def test_a_worker_that_still_sends_to_this_nodes_wrong_guess_is_not_blamed(
    source: str, is_blamed: bool, machine: Machine, warnings: Warnings
) -> None:
    machine.interfaces += [("eth0", "127.0.0.7"), ("eth1", "127.0.0.8")]
    async with node("a") as a, node("b", a):
        await a.wait_for(2)
        advertised = a._driver.advertise_address
        advertised.state = State.TESTED
        advertised._advertised.add("127.0.0.7")
        advertised.report_wrong_address(a.member("b"), source)
        assert len(warnings.all) == len(a.problems()) == is_blamed


@pytest.mark.parametrize("outcome", ["moves", "is reached", "stays unreached"])
async def test_a_guessed_address_is_blamed_only_if_it_stays_unreached(
    outcome: str, warnings: Warnings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(limits, "ADDRESS_CORRECTION_SECONDS", 0.01)
    async with node("a", bind="127.0.0.1:0") as a:
        assert a._driver is not None
        advertised, loop = a._driver.advertise_address, asyncio.get_running_loop()
        advertised.state = State.GUESSED
        await hear_source(a, "127.0.0.2", "127.0.0.7", is_doubtful=True)
        if outcome == "moves":
            move(a, "127.0.0.7")
        elif outcome == "is reached":
            advertised.confirm()
        is_due = asyncio.Event()
        loop.call_later(limits.ADDRESS_CORRECTION_SECONDS, is_due.set)
        await is_due.wait()
        assert len(warnings.all) == len(a.problems()) == (outcome == "stays unreached")


async def test_the_address_of_a_sidecar_is_not_taken_for_the_source(machine: Machine) -> None:
    machine.interfaces += [("eth0", "192.168.1.5")]
    machine.routes = {"0.0.0.0/0": "192.168.1.5"}
    async with node("a", bind="0.0.0.0:0", plaintext=True) as a:
        assert a._driver is not None
        await hear_source(a, "192.168.1.6", "127.0.0.6")
        assert a.address.host == "192.168.1.5"


async def test_a_node_behind_a_published_port_ignores_the_source_that_its_own_machine_sees(
    machine: Machine,
) -> None:
    machine.interfaces += [("eth0", "172.17.0.2")]
    machine.routes = {"0.0.0.0/0": "172.17.0.2"}
    async with node("a", bind="0.0.0.0:0", plaintext=True) as a:
        assert a._driver is not None
        host = gossip.Address("192.0.2.12", a.address.port)
        other_host = gossip.Address("192.0.2.11", a.address.port)
        answers = [
            (other_host, host.host),
            (host, "172.17.0.1"),  # the node itself, through the gateway
            (gossip.Address(host.host, 1), "172.17.0.1"),  # another worker, through the gateway
            (gossip.Address("172.17.0.2", 1), "172.17.0.2"),  # another worker, directly
        ]
        for asked, source in answers:
            await hear_source(a, asked.host, source)
        assert (a.address, a.problems()) == (host, ())


@pytest.mark.parametrize(
    ("hosts", "kept"),
    [
        (["10.0.0.5", "10.0.0.6"], True),
        (["10.0.0.6"], False),  # only this machine
        (["10.0.0.5", "172.18.0.9"], False),  # one member is in the network of the guess
    ],
)
async def test_joining_a_local_node_does_not_undo_an_address_that_leads_to_other_machines(
    machine: Machine, hosts: list[str], kept: bool
) -> None:
    guess, overlay = "172.18.0.2", "10.0.0.6"
    machine.interfaces += [("eth0", guess), ("eth1", overlay)]
    machine.routes = {"10.0.0.0/24": overlay, "0.0.0.0/0": guess}
    async with node("a", bind="0.0.0.0:0", plaintext=True) as a:
        assert a._driver is not None
        advertised = a._driver.advertise_address
        members = [
            dataclasses.replace(a.member("a"), name=host, address=gossip.Address(host, 7946))
            for host in hosts
        ]
        route = RouteToPool(a._driver, a._config, None)
        route._probe.members_at = AsyncMock(return_value=members)
        route._decide = AsyncMock()  # the test of the guess would send packets
        advertised.connected(overlay)  # a member dials the port of the crashed predecessor
        await route.ask_local_nodes([gossip.Address(guess, 7946)])
        advertised.connected(guess)
        assert a.address.host == (overlay if kept else guess)


async def test_two_members_with_one_address_are_told_so(warnings: Warnings) -> None:
    async with (
        node("one", advertise="127.0.0.9:1") as one,
        node("two", advertise="127.0.0.9:1") as two,
    ):
        assert one._driver is not None
        await two.join(f"127.0.0.1:{one._driver.sockets.address.port}")
        await warnings.first(
            "advertises 127.0.0.9:1, the same address as this node: set `advertise`"
        )


async def test_a_local_seed_is_not_asked_whether_a_duplicate_address_is_right() -> None:
    """In Swarm all machines guess the same address, and each corrects it at its first seed."""
    async with node("first") as first, node("second") as second:
        assert second._driver is not None
        advertised = second._driver.advertise_address
        advertised.state = State.GUESSED
        asked = advertised._ask_source = AsyncMock()
        await second.join(str(first.address))
        own = second.member("second")
        other = dataclasses.replace(own, name="other")
        advertised.handle_event(gossip.MemberJoined(other))
        await asyncio.sleep(0)
        assert (asked.called, second.problems()) == (False, ())
        advertised.handle_event(gossip.MemberJoined(other))  # the duplicate has not gone away
        assert ["the same address" in each.text for each in second.problems()] == [True]


@pytest.mark.parametrize(
    ("seed", "is_asked"), [("10.255.0.6", False), ("127.0.1.1", False), ("10.255.0.7", True)]
)
async def test_a_seed_at_another_interface_of_this_machine_is_not_asked_for_the_source(
    machine: Machine, seed: str, is_asked: bool
) -> None:
    guess, ingress = "172.18.0.2", "10.255.0.6"
    machine.interfaces += [("eth0", guess), ("eth1", ingress)]
    machine.routes = {"10.255.0.0/24": ingress, "0.0.0.0/0": guess}
    async with node("a", bind="0.0.0.0:0", plaintext=True) as a:
        assert a._driver is not None
        advertised = a._driver.advertise_address
        asked = []
        advertised._ask_source = AsyncMock(side_effect=lambda other: asked.append(other.host))
        advertised.after_join(gossip.Address(seed, 7946))
        duplicate = dataclasses.replace(a.member("a"), name="other")
        advertised.handle_event(gossip.MemberJoined(duplicate))
        await asyncio.sleep(0)
        assert asked == ([seed] if is_asked else [])


async def test_a_node_on_loopback_is_told_which_bind_reaches_another_machine(
    machine: Machine, warnings: Warnings
) -> None:
    machine.interfaces += [("eth0", "192.168.1.5")]
    machine.routes = {"192.0.2.0/24": "192.168.1.5"}
    async with node("a", bind="127.0.0.1:0") as a:
        assert a._driver is not None
        calls = a._driver.advertise_address.before_dial
        calls(gossip.Address("127.0.0.1", 7946))
        calls(gossip.Address("192.168.1.5", 7946))  # the same machine
        assert not warnings.all
        calls(gossip.Address("192.0.2.1", 7946))
        await warnings.first("192.0.2.1:7946 it needs bind='192.168.1.5:0'")


async def test_a_node_on_loopback_is_told_a_bind_with_which_its_variable_applies(
    machine: Machine, warnings: Warnings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GOSSIP_ADVERTISE", "192.0.2.7")
    async with node("a", bind="127.0.0.1:0") as a:
        a._driver.advertise_address.before_dial(gossip.Address("192.0.2.1", 7946))
        await warnings.first("it needs GOSSIP_BIND=0.0.0.0:7946-7977")


@pytest.mark.parametrize("kind", [node, serf_node])
async def test_a_node_that_moves_is_soon_known_at_its_new_address(
    kind: Callable[..., gossip.Memberlist], warnings: Warnings
) -> None:
    everywhere = {"bind": "0.0.0.0:0", "advertise": "127.0.0.1", "plaintext": True}
    async with kind("a", **everywhere) as a, kind("b", a) as b, kind("c", a) as c:
        await asyncio.gather(*(each.wait_for(3) for each in (a, b, c)))
        seen = [each.events(gossip.MemberJoined, gossip.MemberUpdated) for each in (b, c)]
        assert a._driver is not None
        move(a, "127.0.0.7")
        for events in seen:
            async for event in events:
                if getattr(event, "member", b.local_member).address == a.address:
                    break
        assert a.address.host == "127.0.0.7"
        assert await b.ping("a") > 0
    assert not any("used twice" in line or "failed" in line for line in warnings.all)
