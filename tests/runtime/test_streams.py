"""The connections of the core's streams, with each driver. test_driver.py has their limits."""

import asyncio
import ctypes
import errno
import os
import resource
import socket
import subprocess
import sys
from contextlib import ExitStack, suppress

import pytest

import gossip
from gossip._io import clock, limits
from gossip._io.tcp_state import reset_on_close
from gossip._native.tcp import HAS_POLLER
from tests.support.nodes import node, serf_node
from tests.support.stream_fuzz import PING, read_all
from tests.support.tcp_packets import block_tcp_data
from tests.support.waiting import until

from .helpers import connections_of

pytestmark = pytest.mark.sockets(runs=4)


async def ping_over_tcp(sock, address):
    sock.setblocking(False)
    loop = asyncio.get_running_loop()
    await loop.sock_connect(sock, tuple(address))
    await loop.sock_sendall(sock, PING)
    return await read_all(sock)


def has_ipv6():
    with suppress(OSError), socket.create_server(("::1", 0), family=socket.AF_INET6):
        return True
    return False


@pytest.mark.skipif(not has_ipv6(), reason="this machine has no ::1")
async def test_streams_are_dialed_and_accepted_over_ipv6():
    async with node("a", bind="[::1]:0") as a, node("b", a, bind="[::1]:0") as b:
        messages = a.events(gossip.MessageReceived, snapshot=False)
        await b.send("a", b"six", reliable=True)
        message = await messages.get()
        assert (message.payload, message.source.host) == (b"six", "::1")


async def test_a_refused_dial_is_reported_as_one():
    async with node("a", retry_join=0) as a:
        with socket.socket() as closed:
            closed.bind(("127.0.0.1", 0))  # and does not listen
            with pytest.raises(gossip.JoinError, match="connection refused"):
                await a.join(f"127.0.0.1:{closed.getsockname()[1]}")
        assert not connections_of(a)


async def test_a_reset_is_reported_as_one():
    async with node("a", retry_join=0) as a:
        with socket.create_server(("127.0.0.1", 0)) as server:
            server.setblocking(False)
            joining = asyncio.ensure_future(a.join(f"127.0.0.1:{server.getsockname()[1]}"))
            peer, _ = await asyncio.get_running_loop().sock_accept(server)
            with peer:
                await asyncio.get_running_loop().sock_recv(peer, 1)
                reset_on_close(peer)
            with pytest.raises(gossip.JoinError, match="connection reset by peer"):
                await joining


async def test_a_request_that_is_given_up_at_once_leaves_no_connection():
    async with node("a") as a, node("b", a):
        core, now = a._driver.core, clock.monotonic_ns()
        core.give_up(core.ask(b"b", b"?", 10**10, now), now)
        await a.send("b", b"later", reliable=True)
        await until(lambda: not connections_of(a))


async def test_a_peer_that_never_closes_is_closed_after_the_linger_time(monkeypatch):
    monkeypatch.setattr(limits, "LINGER_SECONDS", 0.01)
    async with node("a") as a:
        with socket.socket() as peer:
            assert await ping_over_tcp(peer, a.address)
            await until(lambda: not connections_of(a))
        assert a.stats().streams_cut_off == 0


async def test_streams_beyond_the_limit_of_the_core_are_closed():
    async with node("a", tcp_timeout=60.0) as a:
        with ExitStack() as stack:
            for _ in range(120):
                stack.enter_context(socket.create_connection(a.address))
            await until(lambda: a.stats().core["streams_refused"] == 8)
            assert len(connections_of(a)) == 112
        await until(lambda: not connections_of(a))


@pytest.mark.skipif(not HAS_POLLER, reason="needs the build for Linux")
@pytest.mark.parametrize("transport", ["udp", "tcp"])
async def test_a_reliable_message_fails_if_its_stream_is_beyond_the_limit(transport):
    settings = {"tcp_timeout": 60.0, "transport": transport, "crash_evidence": False}
    async with node("a", **settings) as a, node("b", a, **settings) as b:
        messages = a.events(gossip.MessageReceived, snapshot=False)
        # Opens the connection for packets. A later one would take a slot, and then free it.
        await b.send("a", b"first")
        await messages.get()
        await until(lambda: not connections_of(a))
        with ExitStack() as stack:
            for _ in range(113):
                stack.enter_context(socket.create_connection(a.address))
            await until(lambda: a.stats().core["streams_refused"])
            # Many at once, so that some are closed before their first byte is sent.
            sends = [b.send("a", b"refused", reliable=True) for _ in range(60)]
            results = await asyncio.gather(*sends, return_exceptions=True)
            assert {type(each) for each in results} == {gossip.RequestError}
        await until(lambda: not connections_of(a))
        await b.send("a", b"accepted", reliable=True)
        assert (await messages.get()).payload == b"accepted"


async def test_a_join_that_a_proxy_closes_before_the_first_byte_keeps_its_advice():
    with socket.create_server(("127.0.0.1", 0)) as proxy:
        proxy.setblocking(False)
        block_tcp_data(proxy)
        async with node("a") as a:
            join = asyncio.create_task(a.join("{}:{}".format(*proxy.getsockname())))
            accepted, _ = await asyncio.get_running_loop().sock_accept(proxy)
            with accepted:
                accepted.shutdown(socket.SHUT_WR)
                with pytest.raises(gossip.JoinError, match="behind a sidecar"):
                    await join


async def test_without_descriptors_a_dial_fails_and_accepting_resumes_later(monkeypatch, caplog):
    monkeypatch.setattr(limits, "ACCEPT_PAUSE_SECONDS", 0.01)
    before = resource.getrlimit(resource.RLIMIT_NOFILE)
    async with node("a") as a, node("b", a):
        await until(lambda: not connections_of(a))
        with socket.socket() as peer, ExitStack() as stack:
            stack.callback(resource.setrlimit, resource.RLIMIT_NOFILE, before)
            resource.setrlimit(resource.RLIMIT_NOFILE, (peer.fileno() + 1, before[1]))
            pinging = asyncio.ensure_future(ping_over_tcp(peer, a.address))
            await until(lambda: "cannot accept connections: too many open files" in caplog.text)
            with pytest.raises(gossip.GossipError, match="too many open files"):
                await a.send("b", b"x", reliable=True)
            stack.close()
            assert await pinging


async def test_a_start_without_a_descriptor_for_the_streams_is_a_bind_error(monkeypatch):
    def refuse(*_, **__):
        raise OSError(errno.EMFILE, "")

    monkeypatch.setattr("gossip._runtime.drivers.streams.Connections", refuse)
    with pytest.raises(gossip.BindError, match="node a: too many open files") as raised:
        await node("a").start()
    assert raised.value.errno == errno.EMFILE


async def test_a_further_listener_serves_streams_until_it_is_stopped():
    async with node("a") as a:
        with socket.socket() as other, socket.socket() as peer, socket.socket() as late:
            other.bind(("127.0.0.1", 0))
            other.setblocking(False)
            stop = a._driver.listen(other)
            assert await ping_over_tcp(peer, other.getsockname())
            stop()
            late.connect(other.getsockname())
            with socket.socket() as peer_of_first:
                assert await ping_over_tcp(peer_of_first, a.address)
            other.accept()[0].close()  # the node has left it in the backlog


async def test_a_connection_of_the_links_is_no_stream_of_the_core():
    async with serf_node("a", topics=True) as a, serf_node("b", a, topics=True) as b:
        await until(lambda: a._links.peers and b._links.peers)
        await until(lambda: not connections_of(a) and not connections_of(b))
        assert a.stats().core["streams_failed"] == b.stats().core["streams_failed"] == 0


async def test_a_child_forked_without_the_hooks_of_python_holds_no_connection():
    """uWSGI forks like that."""
    libc = ctypes.PyDLL(None)
    async with node("a") as a:
        reading, writing = os.pipe()
        with socket.create_connection(a.address) as peer:
            peer.setblocking(False)
            [(descriptor, *_)] = await until(lambda: connections_of(a))
            inode = os.fstat(descriptor).st_ino
            child = libc.fork()
            if child == 0:
                os.write(writing, b"%d" % (os.fstat(descriptor).st_ino == inode))
                libc._exit(0)
            os.close(writing)
            with open(reading, "rb") as pipe:
                assert pipe.read() == b"0"
            os.waitpid(child, 0)
            peer.send(PING)
            assert await read_all(peer)


TWO_ADDRESSES = """
import asyncio, sys, gossip

async def main():
    fields = {"driver": sys.argv[1], "plaintext": True}
    for dials in False, True:
        async with (
            gossip.Memberlist("a", bind="0.0.0.0:0", **fields) as a,
            gossip.Memberlist("b", bind="10.9.0.2:0", **fields) as b,
        ):
            assert a.address.host == "10.9.0.1", a.address
            await (a.join(str(b.address)) if dials else b.join(f"10.9.0.2:{a.address.port}"))
            print(a.address.host, b.member("a").address.host)

asyncio.run(main())
"""


@pytest.mark.slow
@pytest.mark.skipif(sys.platform != "linux", reason="it needs a network namespace")
@pytest.mark.parametrize("driver", ["thread", "asyncio"])
def test_a_lone_node_chooses_its_address_before_it_sends_on_a_stream(driver):
    if subprocess.run(["unshare", "-rn", "true"], check=False).returncode:
        pytest.skip("this user may not make a network namespace")
    machine = "ip link set lo up; for n in 1 2; do ip addr add 10.9.0.$n/32 dev lo; done"
    command = "unshare", "-rn", "sh", "-c", f'{machine}; exec "$@"', "sh", sys.executable
    said = subprocess.check_output([*command, "-c", TWO_ADDRESSES, driver], text=True)
    assert said.split() == ["10.9.0.2"] * 4
