"""The thread of the server. A test that asks without `await` makes the event loop stand still."""

from __future__ import annotations

import asyncio
import os
import select
import socket
import threading
from contextlib import asynccontextmanager
from dataclasses import replace
from unittest.mock import Mock

import pytest

import gossip
from gossip.catalog import Services, of_service
from gossip.catalog.table import ANYTHING
from gossip.servers.dns import Options, Server
from gossip.servers.dns.answers import answer
from tests.support.catalog_nodes import SECONDS_MAX, node, services, until
from tests.support.dns_queries import drawn, question
from tests.support.waiting import stall

WEB = question("web.service.consul", size=1232)


@pytest.fixture(autouse=True)
def patient(monkeypatch):
    monkeypatch.setattr("gossip.servers.dns.response_cache.LEASE_SECONDS", 3600.0)


class Client:
    def __init__(self, server, own):
        self.server, self.socket = server, own

    def reply(self):
        assert select.select([self.socket], [], [], SECONDS_MAX)[0]
        return self.socket.recv(65_535)

    def without_the_loop(self, packet=WEB):
        """The thread's reply; None if it has passed the question on."""
        self.socket.send(packet)
        ends = [self.socket, self.server._cache_thread._miss_socket]
        [end] = select.select(ends, [], [], SECONDS_MAX)[0]
        return self.reply() if end is self.socket else None

    async def later(self):
        async with asyncio.timeout(SECONDS_MAX):
            return await asyncio.get_running_loop().sock_recv(self.socket, 65_535)

    async def ask(self, packet=WEB):
        return self.without_the_loop(packet) or await self.later()

    async def repeated(self, packet=WEB):
        """Asks until the thread answers."""
        async with asyncio.timeout(SECONDS_MAX):
            while (reply := self.without_the_loop(packet)) is None:
                await self.later()
        return reply


@asynccontextmanager
async def served(found, bind="127.0.0.1:0", **options):
    async with Server(found, bind, thread=True, **options) as server:
        family = socket.AF_INET6 if ":" in server.address.host else socket.AF_INET
        with socket.socket(family, socket.SOCK_DGRAM) as own:
            own.setblocking(False)
            own.connect(tuple(server.address))
            yield Client(server, own)


def hosts(reply):
    return sorted(record[-1] for record in drawn(WEB, reply))


@pytest.mark.parametrize("bind", ["127.0.0.1:0", "[::1]:0"])
async def test_it_answers_and_counts_while_the_loop_stands_still(bind):
    async with services("a") as a:
        await a.register("web", address="10.0.0.1")
        threads = set(threading.enumerate())
        async with served(a, bind) as client:
            first = await client.ask()
            assert await client.repeated() == first
            before = client.server.answers
            assert [client.without_the_loop() for _ in range(10)] == [first] * 10
            assert (await client.ask(WEB[:-1]))[3] & 0xF == 1, "the loop answers a bad question"
            address = client.server.address
        assert client.server.answers == before | {"done": before["done"] + 10, "malformed": 1}
        assert set(threading.enumerate()) <= threads
        await client.server.close()
        async with Server(a, str(address)):
            pass  # the port is free


async def test_after_a_write_no_old_answer_is_given_and_the_new_one_is_made_at_once():
    async with services("a") as a, served(a) as client:
        await a.register("web", id="1", address="10.0.0.1")
        await client.repeated()
        await a.register("web", id="2", address="10.0.0.2")  # the loop does not turn
        assert client.without_the_loop() is None
        assert hosts(await client.later()) == [1, 2]
        await client.repeated()
        topic = of_service("web")
        change = asyncio.create_task(a.deregister("1"))
        await a.changed(topic, a.look().index_of(topic))
        assert hosts(client.without_the_loop()) == [2], "before those who wait have their turn"
        await change


async def test_a_member_that_falls_silent_while_the_loop_stands_still_is_in_no_answer():
    async with (
        services("a", driver="thread", probe_interval=1.0, probe_timeout=0.9) as a,
        services("b", a.node, driver="asyncio") as b,
        node("c", a.node, driver="thread"),
        served(a) as client,
    ):
        await a.register("web", address="10.0.0.1")
        await b.register("web", address="10.0.0.2")
        async with asyncio.timeout(SECONDS_MAX):
            while hosts(await client.repeated()) != [1, 2]:
                await asyncio.sleep(0)
        while (it := a.node.member("b")).status is not gossip.Status.FAILED and not it.silent:
            stall(0.01)  # b needs the loop to answer
        assert client.without_the_loop() is None


async def test_a_change_that_the_core_does_not_count_ends_the_old_answer():
    async with services("a") as a, services("b", a.node) as b, served(a) as client:
        await a.register("web", address="10.0.0.1")
        await b.register("web", address="10.0.0.2")
        await until(a, "web", ["a", "b"], passing=True)
        assert hosts(await client.repeated()) == [1, 2]
        a._tracker._apply_event(
            a.look(), gossip.MemberSilent(replace(a.node.member("b"), silent=True), "a")
        )
        assert client.without_the_loop() is None
        assert hosts(await client.later()) == [1]


async def test_it_stops_when_its_patience_with_the_loop_ends(monkeypatch):
    monkeypatch.setattr("gossip.servers.dns.response_cache.LEASE_SECONDS", 0.1)
    ready = True
    async with services("a") as a, served(a, ready=lambda: ready) as client:
        await client.repeated()
        while client.without_the_loop():
            pass
        await client.later()
        await client.repeated()
        ready = False
        async with asyncio.timeout(SECONDS_MAX):
            while (await client.ask())[3] & 0xF != 2:
                await asyncio.sleep(0)


async def test_the_loop_rests_when_nobody_asks(monkeypatch):
    monkeypatch.setattr("gossip.servers.dns.response_cache.LEASE_SECONDS", 0.1)
    async with services("a") as a, served(a) as client:
        await a.register("web", address="10.0.0.1")
        await client.repeated()
        monkeypatch.setattr("gossip.servers.dns.response_cache.IDLE_SECONDS", 0.0)
        repeating = client.server._cache_thread
        async with asyncio.timeout(SECONDS_MAX):
            while repeating._cache or repeating._repeater.allowed:
                await asyncio.sleep(0)
        await a.register("web", address="10.0.0.2")
        a.look()
        assert repeating._soon is None, "a change costs nothing either"
        monkeypatch.setattr("gossip.servers.dns.response_cache.IDLE_SECONDS", 3600.0)
        assert hosts(await client.repeated()) == [2]


async def test_questions_that_waited_for_a_change_share_one_new_answer(monkeypatch):
    """Each has a cookie and a case of its own, and the answer for a large service takes long."""
    packets = [
        question(f"{name}.service.consul", size=1232, options=b"\0\x0a\0\1" + bytes([number]))
        for number, name in enumerate(["web", "WEB", "wEb"] * 10)
    ]
    async with services("a") as a, served(a) as client:
        await a.register("web", address="10.0.0.1")
        await client.repeated()
        monkeypatch.setattr("gossip.servers.dns.server.answer", made := Mock(wraps=answer))
        await a.register("web", address="10.0.0.2")
        for packet in packets:
            client.socket.send(packet)
        replies = [await client.later() for _ in packets]
        assert sorted(each[12:32] for each in replies) == sorted(each[12:32] for each in packets)
        assert [hosts(each) for each in replies] == [[2]] * len(packets)
        assert made.call_count == 1


async def test_other_datacentres_are_asked_each_time_and_a_closed_node_fails():
    asked = []

    async def elsewhere(datacenter, packet, udp):
        asked.append(datacenter)

    async with services("a") as a, served(a, elsewhere=elsewhere) as client:
        await client.repeated()
        for _ in range(3):
            await client.ask(question("web.service.dc2.consul"))
        assert asked == ["dc2"] * 3
        index = a.look().index_of(ANYTHING)
        closing = asyncio.create_task(a.node.close())
        await a.changed(ANYTHING, index)
        await closing
        assert (await client.ask())[3] & 0xF == 2


@pytest.mark.parametrize(("limit", "value"), [("CACHE_MAX", 4), ("CACHE_BYTES", 2000)])
async def test_the_oldest_answers_make_room(monkeypatch, limit, value):
    monkeypatch.setattr(f"gossip.servers.dns.response_cache.{limit}", value)
    packets = [question(f"n{number}.consul") for number in range(10)]
    async with services("a") as a, served(a) as client:
        for packet in packets:
            await client.repeated(packet)
        reply = client.server._cache_thread._repeater.reply
        assert [bool(reply(each)) for each in packets] == [False] * 6 + [True] * 4


async def test_a_child_that_closes_the_server_leaves_that_of_its_parent_alone():
    async with services("a") as a, served(a) as client:
        first = await client.repeated()
        child = os.fork()
        if child == 0:
            try:
                client.server._cache_thread.close()
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(child, 0)[1] == 0
        assert client.without_the_loop() == first
        assert await client.ask(question("new.consul"))


async def test_a_start_that_fails_leaves_nothing_open(monkeypatch):
    def refuse(thread):
        raise RuntimeError("can't start new thread")

    with pytest.raises(gossip.StateError):
        await Server(Services(node("a")), "127.0.0.1:0", thread=True).start()
    async with services("a") as a:
        files = os.listdir("/dev/fd")
        with monkeypatch.context() as patch:
            patch.setattr(threading.Thread, "start", refuse)
            with pytest.raises(RuntimeError):
                await Server(a, "127.0.0.1:0", thread=True).start()
        assert os.listdir("/dev/fd") == files


async def test_the_thread_follows_new_options_at_once():
    packet = question("web.service.consul")
    async with services("a") as a, served(a) as client:
        for number in range(1, 6):
            await a.register("web", id=f"web{number}", address=f"127.0.2.{number}")
        assert len(drawn(packet, await client.repeated(packet))) == 3
        client.server.configure(Options(enable_truncate=True, udp_answer_limit=4))
        for reply in await client.ask(packet), await client.repeated(packet):
            assert len(drawn(packet, reply)) == 4
            assert reply[2] & 2, "it is marked as truncated"
