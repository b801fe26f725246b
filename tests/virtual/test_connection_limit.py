"""Members at their limit of connections, and newcomers with many peers."""

import asyncio

import pytest

import gossip
import gossip.sim
from gossip._link import limits
from gossip._link.dialer import Dialer
from gossip._link.sockets import ConnectError, Sockets
from gossip._runtime.drivers.driver import Driver
from gossip._topics.link_service import TopicService

from .topic_pool import Log, listener, pool


def connections(host):
    return host.node.stats().serf["topic_connections"]


@gossip.sim.test(seeds=1)
async def test_a_limit_that_is_reached_during_a_handshake_is_reported_at_both_ends(
    world, monkeypatch
):
    hosts, _ = await pool(world, "b", "c", "d")
    monkeypatch.setattr(limits, "CONNECTIONS_MAX", 1)
    await pool(world, "a")
    texts = [each.text for host in hosts for each in host.node.problems()]
    assert texts == ["no connection with a: a has reached the limit of 1 connections"] * 2


@pytest.mark.parametrize("newcomer", ["a", "z"], ids=["dials", "is dialed"])
@gossip.sim.test(seeds=2)
async def test_the_connection_of_an_app_evicts_one_of_topics(world, monkeypatch, newcomer):
    monkeypatch.setattr(limits, "CONNECTIONS_MAX", 2)
    reached = {}

    async def worker(name):
        app = gossip.App("shop")

        @app.function()
        async def hello() -> int:
            return 1

        async with gossip.Node(name, topics=True) as node, app.run(node):
            reached[name] = await hello.at_all()
            await asyncio.Future()

    first = await world.run(worker, "m")
    _, logs = await pool(world, "b", "c")
    await world.run(worker, newcomer)
    await world.until(lambda: newcomer in reached, within=2)
    assert reached[newcomer] == {"m": 1, newcomer: 1}
    assert connections(first) == 2
    assert logs[1].gaps


async def beside_a_busy_newcomer(world, seconds):
    """Starts 12 members, and one whose loop is blocked before it has any connection."""
    await pool(world, *(f"w{number:02}" for number in range(12)), app_stall_timeout=60)
    newcomer = world.start(listener, "w05-new", Log(), {"app_stall_timeout": 60})
    await world.until(
        lambda: any(host.node.member("w05-new") for host in world.hosts[:12]), step=0.0001
    )
    world.block_loop(newcomer, seconds)
    await asyncio.sleep(seconds + 3)
    assert connections(newcomer) == 12


@gossip.sim.test(seeds=1)
async def test_few_peers_send_their_member_list_to_a_busy_newcomer(world, monkeypatch):
    monkeypatch.setattr(limits, "INTRODUCE_PEERS", 1)
    senders = []
    monkeypatch.setattr(Driver, "push_pull", lambda driver, _: senders.append(driver.name))
    await beside_a_busy_newcomer(world, 1.9)
    assert "w06" in senders
    assert len(senders) <= 4


@gossip.sim.test(seeds=1)
async def test_no_peer_warns_of_a_busy_newcomer(world, monkeypatch, caplog):
    monkeypatch.setattr(limits, "BUSY_SECONDS_PER_PEER", 2)
    await beside_a_busy_newcomer(world, 22)
    assert "no connection" not in caplog.text


@gossip.sim.test(seeds=1)
async def test_each_of_many_peers_dials_a_busy_newcomer_only_twice(world, monkeypatch):
    dial, callers = Dialer.dial, []

    def counted_dial(dialer, address, hello, *arguments):
        if hello.receiver == "w05-new":
            callers.append(hello.sender)
        return dial(dialer, address, hello, *arguments)

    monkeypatch.setattr(limits, "BUSY_SECONDS_PER_PEER", 2)
    monkeypatch.setattr(Dialer, "dial", counted_dial)
    await beside_a_busy_newcomer(world, 22)
    assert sorted(callers) == sorted(2 * [f"w{number:02}" for number in range(6)])


@gossip.sim.test(seeds=1)
async def test_one_lost_handshake_is_repeated_after_10_s_among_many_peers(world, monkeypatch):
    async def lose_one(*_, may_omit_tls):
        monkeypatch.setattr(Sockets, "answer", answer)
        await asyncio.Future()

    answer = Sockets.answer
    monkeypatch.setattr(limits, "BUSY_SECONDS_PER_PEER", 50)
    monkeypatch.setattr(Sockets, "answer", lose_one)
    [a, _], _ = await pool(world, "a", "b")
    assert connections(a) == 0
    await world.until(lambda: connections(a) == 1, within=11)


@gossip.sim.test(seeds=1)
async def test_unanswered_handshakes_are_reported_among_many_peers(world, monkeypatch, caplog):
    async def never_answer(*_, may_omit_tls):
        await asyncio.Future()

    monkeypatch.setattr(limits, "BUSY_SECONDS_PER_PEER", 50)
    monkeypatch.setattr(Sockets, "answer", never_answer)
    await pool(world, "a", "b")
    await world.until(lambda: "does not complete the handshake" in caplog.text, within=160)


@gossip.sim.test(seeds=1)
async def test_a_closed_port_is_reported_early_among_many_peers(world, monkeypatch, caplog):
    async def refuse(*_, omit_tls):
        raise ConnectError("connection refused")

    monkeypatch.setattr(limits, "BUSY_SECONDS_PER_PEER", 100)
    monkeypatch.setattr(Sockets, "dial", refuse)
    await pool(world, "a", "b")
    await world.until(lambda: "in all firewalls" in caplog.text, within=10)


@pytest.mark.parametrize("name", ["a", "z"], ids=["outbound", "inbound"])
@gossip.sim.test(seeds=1)
async def test_the_handshakes_of_a_slow_newcomer_do_not_expire_together(world, monkeypatch, name):
    """Each handshake blocks the newcomer's loop for a second, and 12 exceed the timeout."""
    settings = {"key": bytes(32), "app_stall_timeout": 60}
    monkeypatch.setattr(  # the others need no connections among themselves
        TopicService,
        "needs",
        lambda service, peer, _: name in (peer.decode(), service._driver.name),
    )
    await pool(world, *"bcdefghijklm", **settings)
    make_tls, due = Sockets._tls, []

    def block():
        world.block_loop(world.hosts[-1], len(due))
        due.clear()

    async def slow_tls(sockets, **options):
        if sockets not in others:
            if not due:
                asyncio.get_running_loop().call_soon(block)
            due.append(1)
        return await make_tls(sockets, **options)

    others = [host.node._links.sockets for host in world.hosts]
    monkeypatch.setattr(limits, "HANDSHAKES_AT_ONCE", 1)
    monkeypatch.setattr(Sockets, "_tls", slow_tls)
    newcomer = await world.run(listener, name, Log(), settings)
    await world.until(lambda: connections(newcomer) == 12, within=60)


@gossip.sim.test(seeds=1)
async def test_a_refused_client_starts_and_says_what_may_fail(world, monkeypatch, caplog):
    monkeypatch.setattr(limits, "CONNECTIONS_MAX", 1)

    async def worker(name, serve):
        async with gossip.Node(name) as node, gossip.App("shop").run(node, serve=serve):
            await asyncio.Future()

    for name in "abc":
        client = await world.run(worker, name, name != "c")
        await asyncio.sleep(3)
    text = "app shop starts, but its calls and drops may fail: it has no connection to a"
    assert text in caplog.text
    assert any(text in each.text for each in client.node.problems())
