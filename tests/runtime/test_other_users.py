"""Without a key, a node talks only to its own user."""

import asyncio
import errno
import pwd
import socket

import pytest

import gossip
from gossip._link.frames import MARK
from gossip._runtime.drivers.streams import Streams
from tests.support.nodes import next_of, node, own_loopback, serf_node
from tests.support.users import (
    NAMELESS,
    NOBODY,
    connection_of,
    give,
    listener_of,
    lookups_failing,
    needs_root,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.sockets, needs_root]

NAME = pwd.getpwuid(NOBODY).pw_name
MESSAGE = b"\x08\x81\xaaUserMsgLen\x05hello"


def refusals(member):
    return {each.where: each for each in member.problems() if each.code == "user"}


def give_port(member, user):
    give(member._require_open().sockets.tcp, user)
    return member


async def all_that_arrives(sock):
    sock.setblocking(False)
    try:
        return await asyncio.get_running_loop().sock_recv(sock, 1000)
    except ConnectionResetError:
        return b""


async def test_another_user_is_refused_and_named_once_however_often_it_tries(caplog):
    async with node("a") as a:
        for _ in range(30):
            with connection_of(NOBODY, a.address) as sock:
                assert await all_that_arrives(sock) == b""
            # The packet thread keeps only the last user until the event loop has its turn.
            await until(lambda: NAME in refusals(a))
        with connection_of(NAMELESS, a.address):
            await until(lambda: refusals(a).keys() == {NAME, str(NAMELESS)})
        assert "GOSSIP_KEY_FILE" in refusals(a)[NAME].text
    assert caplog.text.count(f"refused a process of {NAME}") == 1


async def test_plaintext_admits_every_user():
    async with node("a", plaintext=True) as a:
        messages = a.events(gossip.MessageReceived)
        with connection_of(NOBODY, a.address) as sock:
            sock.sendall(MESSAGE)
            await next_of(messages, gossip.MessageReceived, payload=b"hello")


@pytest.mark.parametrize("settings", [{"plaintext": True}, {"key": bytes(32)}])
async def test_two_users_share_a_pool_by_a_key_or_by_plaintext(settings):
    async with node("a", **settings) as a, node("b", give_port(a, NOBODY), **settings) as b:
        assert len(b.alive()) == 2


async def test_a_system_without_the_lookup_still_forms_a_pool():
    with lookups_failing(errno.EPROTONOSUPPORT):
        async with node("a") as a, node("b", give_port(a, NOBODY)) as b:
            assert len(b.alive()) == 2


async def test_a_node_without_a_key_does_not_start_where_netlink_is_forbidden():
    with (
        lookups_failing(errno.EAFNOSUPPORT),
        pytest.raises(gossip.ConfigError, match=r"AF_NETLINK.*GOSSIP_KEY_FILE"),
    ):
        await node("a").start()


@pytest.mark.parametrize("settings", [{"plaintext": True}, {"key": bytes(32)}])
async def test_a_key_or_plaintext_needs_no_netlink(settings):
    with lookups_failing(errno.EAFNOSUPPORT):
        async with node("a", **settings) as a, node("b", a, **settings) as b:
            assert len(b.alive()) == 2


async def test_a_join_sends_nothing_to_another_users_port():
    with listener_of(NOBODY) as listener:
        async with node("a") as a:
            with pytest.raises(gossip.JoinError, match="it runs as another user"):
                await a.join(str(gossip.Address(*listener.getsockname())))
        with listener.accept()[0] as taken:
            assert taken.recv(100) == b""


async def test_a_start_beside_only_another_users_nodes_fails_and_names_both_remedies():
    async with gossip.Node("a", bind=f"{own_loopback()}:0") as a:
        give_port(a, NOBODY)
        with pytest.raises(gossip.BindError, match=f"of {NAME} at .*GOSSIP_LABEL.*GOSSIP_KEY_FILE"):
            await gossip.Node("b", bind=f"{a.address} or free").start()


@pytest.mark.parametrize("fault", ["another user", "a failed lookup"])
async def test_a_call_goes_to_no_port_whose_user_is_not_known_to_be_ours(fault, caplog):
    async with serf_node("a", topics=True) as a:
        dialer = a._require_open()._streams.port_protocol.dialer
        with listener_of(NOBODY if fault == "another user" else 0) as listener:
            address = gossip.Address(*listener.getsockname())
            if fault == "another user":
                await dialer.dial(address, dialer.hello("b"), pytest.fail).closed.wait()
                await until(lambda: f"{NAME} has its port" in caplog.text)
            else:
                with lookups_failing(errno.ENOBUFS):
                    await dialer.dial(address, dialer.hello("b"), pytest.fail).closed.wait()
            with listener.accept()[0] as taken:
                assert await all_that_arrives(taken) == b""


async def test_a_peer_that_has_closed_may_leave_a_message_but_make_no_call(monkeypatch):
    async with serf_node("a", topics=True, driver="asyncio") as a, node("m", driver="asyncio") as m:
        handed_over = []
        monkeypatch.setattr(Streams, "_hand_over", lambda _, sock: handed_over.append(sock.close()))
        messages = m.events(gossip.MessageReceived)
        for to, data in (a, MARK), (m, MESSAGE):  # the loop accepts only after the close
            with connection_of(NOBODY, to.address) as sock:
                sock.sendall(data)
        await next_of(messages, gossip.MessageReceived, payload=b"hello")
        with socket.create_connection(tuple(a.address)) as own:
            own.sendall(MARK)
            assert await all_that_arrives(own) == b""
        assert len(handed_over) == 1
