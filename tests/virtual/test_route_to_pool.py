"""When a machine with a LAN and a VPN changes its address. The pings are answered by a model."""

import asyncio
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

import gossip
import gossip.sim
from gossip._io import addresses
from gossip._runtime.address.advertised import AdvertiseAddress
from gossip._runtime.address.probes import PathProbe
from gossip._runtime.address.route_to_pool import RouteToPool
from gossip._runtime.join.joiner import Joiner
from gossip._runtime.remote import remote_probe

LAN, VPN = "10.1.0.2", "100.64.0.2"


def source_towards(address):
    return VPN if address.host.startswith("100.") else LAN


class Site:
    """A node at `LAN`. `reaches` has the addresses of that node that each member reaches."""

    def __init__(self, monkeypatch):
        self.members, self.reaches, self._names = {}, {}, {}
        monkeypatch.setattr(addresses, "source_towards", source_towards)
        monkeypatch.setattr(addresses, "local_addresses", list)
        monkeypatch.setattr(addresses, "is_local", lambda host: host in (LAN, VPN))
        monkeypatch.setattr(remote_probe, "ping", self._ping)
        monkeypatch.setattr(PathProbe, "is_reached_by", self._is_reached_by)
        bound = gossip.Address("0.0.0.0", 7946)
        config = gossip.Config(bind=str(bound), plaintext=True)
        self.driver = driver = Mock(closed=False, address=gossip.Address(LAN, 7946))
        driver.loop = asyncio.get_running_loop()
        driver.tasks.start = asyncio.create_task
        driver.sockets.address = bound
        driver.size = lambda: len(self.members) + 1
        driver.layer.members = lambda: list(self.members.values())
        driver.is_over_tcp.return_value = False
        driver.advertise_address = AdvertiseAddress(driver, config, bound)
        self._route = RouteToPool(driver, config, AsyncMock())

    @property
    def host(self):
        return self.driver.address.host

    async def _ping(self, address, keys, label, seconds, name="", source=""):
        reached = self.reaches[self._names[address.host]]
        is_answered = {source_towards(address), source or source_towards(address)} <= reached
        return "answered" if is_answered else "silent"

    async def _is_reached_by(self, member):
        return self.host in self.reaches[member.name]

    async def join(self, name, host, *reaches):
        address = gossip.Address(host, 7946)
        member = SimpleNamespace(name=name, address=address, status="alive", silent=False)
        self.members[name], self.reaches[name], self._names[host] = member, {*reaches}, name
        self._route.publish(gossip.MemberJoined(member))
        await asyncio.sleep(4)

    async def start(self, monkeypatch, *, silent_seeds):
        """Joins through 400 seeds in the VPN. Returns how many member lists the node has read,
        and the time and the advertised host of each push/pull."""
        hosts = [f"100.65.{number // 200}.{number % 200 + 1}" for number in range(400)]
        began = self.driver.loop.time()
        lists, joins = [], []

        async def respond(address):
            if address.host in hosts[:silent_seeds]:
                await asyncio.Future()
            await asyncio.sleep(0.01)

        async def pool_at(address, *_):
            await respond(address)
            lists.append(address)
            return [SimpleNamespace(name="web", address=address, status="alive")]

        async def dial(address, _):
            host = self.host
            await respond(address)
            joins.append((self.driver.loop.time() - began, host))
            return False

        monkeypatch.setattr(remote_probe, "pool_at", pool_at)
        joiner = Joiner("me", 7946, frozenset(), False, dial)
        joiner.dialing = self._route.dialing
        await joiner.attempt(hosts, 5, pool=SimpleNamespace(up_at=lambda _: True))
        return len(lists), joins

    def end(self, name, status):
        self.members[name].status = status
        assert self._route.wants(gossip.MemberLeft)
        self._route.publish(gossip.MemberLeft(self.members[name]))


async def visited(monkeypatch):
    """Both workers have moved to the VPN for a laptop."""
    site = Site(monkeypatch)
    await site.join("web", "10.1.0.3", LAN, VPN)
    await site.join("laptop", "100.64.0.9", VPN)
    await site.join("web", "100.64.0.3", LAN, VPN)
    assert site.host == VPN
    return site


@gossip.sim.test(seeds=1)
async def test_a_node_does_not_move_to_an_address_that_a_member_cannot_reach(world, monkeypatch):
    site = Site(monkeypatch)
    await site.join("web", "10.1.0.3", LAN)
    await site.join("laptop", "100.64.0.9", VPN)
    assert site.host == LAN


@pytest.mark.parametrize(("stay", "wait"), [(0, 2), (392, 100), (7200, 300)])
@gossip.sim.test(seeds=1)
async def test_a_node_returns_after_a_quarter_of_the_visit(world, monkeypatch, stay, wait):
    site = await visited(monkeypatch)
    await asyncio.sleep(stay)
    site.end("laptop", "left")
    await asyncio.sleep(wait - 1)
    assert site.host == VPN
    await asyncio.sleep(2)
    assert site.host == LAN


@pytest.mark.parametrize("host", ["100.64.0.9", "100.64.0.10"], ids=["restarted", "another"])
@gossip.sim.test(seeds=1)
async def test_a_node_stays_while_a_machine_needs_the_vpn(world, monkeypatch, host):
    site = await visited(monkeypatch)
    await asyncio.sleep(100)
    site.end("laptop", "left")
    await asyncio.sleep(10)
    await site.join("successor", host, VPN)
    await asyncio.sleep(1000)
    assert site.driver.core.move.call_count == 1


@gossip.sim.test(seeds=1)
async def test_a_node_does_not_return_to_an_address_that_is_not_reached(world, monkeypatch):
    site = await visited(monkeypatch)
    site.reaches["web"] = {VPN}
    site.end("laptop", "left")
    await asyncio.sleep(1000)
    assert site.driver.core.move.call_count == 1


@gossip.sim.test(seeds=1)
async def test_a_node_returns_at_once_if_the_vpn_fails_during_the_visit(world, monkeypatch):
    site = await visited(monkeypatch)
    await asyncio.sleep(1000)
    site.reaches = {"web": {LAN}, "laptop": set()}
    site.members["laptop"].silent = True
    site.end("web", "failed")
    await world.until(lambda: site.host == LAN, within=2)


@gossip.sim.test(seeds=1)
async def test_a_start_among_400_seeds_exchanges_at_most_ten_member_lists(world, monkeypatch):
    lists, joins = await Site(monkeypatch).start(monkeypatch, silent_seeds=0)
    assert lists + len(joins) <= 10
    assert {host for _, host in joins} == {VPN}


@pytest.mark.parametrize("silent_seeds", [1, 7])
@gossip.sim.test(seeds=1)
async def test_silent_seeds_delay_the_choice_only_briefly(world, monkeypatch, silent_seeds):
    _, joins = await Site(monkeypatch).start(monkeypatch, silent_seeds=silent_seeds)
    seconds, host = joins[0]
    assert seconds < 0.3
    assert host == VPN
