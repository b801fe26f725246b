"""A `close()` that is cancelled, as by a timeout, still closes the sockets."""

import asyncio
import socket

import pytest

import gossip
from gossip import rpc
from gossip.mesh import Mesh
from gossip.servers import dns, metrics
from gossip.servers.http import Server
from gossip.servers.http.wan.gateway import GatewayServer
from tests.support.http_client import server
from tests.support.mesh_pool import KEY, call, echo, services
from tests.support.nodes import serf_node
from tests.support.waiting import SECONDS_MAX, until

pytestmark = pytest.mark.sockets(runs=1)


async def cancel_close(closable, steps=1):
    """Lets `close()` run for some iterations of the loop, and cancels it."""
    closing = asyncio.create_task(closable.close())
    for _ in range(steps):
        await asyncio.sleep(0)
    assert closing.cancel()
    with pytest.raises(asyncio.CancelledError):
        await closing


def assert_refused(address):
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(address).close()


@pytest.mark.parametrize("steps", range(1, 10))
async def test_an_http_server_closes_its_port_and_its_connections(steps):
    async with server("a") as served:
        address = served.address
        reader, writer = await asyncio.open_connection(*address)
        writer.write(b"GET /v1/status/leader HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await reader.readuntil(b"\r\n\r\n")

        await cancel_close(served, steps)
        assert_refused(address)
        await asyncio.wait_for(reader.read(), SECONDS_MAX)
        writer.close()


async def test_an_http_server_closes_the_connection_of_a_slow_request():
    reloading, may_end = asyncio.Event(), asyncio.Event()

    async def reload():
        reloading.set()
        await may_end.wait()

    async with services("a") as found, Server(found, "127.0.0.1:0", on_reload=reload) as served:
        reader, writer = await asyncio.open_connection(*served.address)
        writer.write(b"PUT /v1/agent/reload HTTP/1.1\r\nHost: localhost\r\n\r\n")
        await asyncio.wait_for(reloading.wait(), SECONDS_MAX)

        await cancel_close(served, steps=50)
        assert await asyncio.wait_for(reader.read(), SECONDS_MAX) == b""
        may_end.set()
        writer.close()


async def test_a_gateway_closes_its_port():
    async with server("a") as served:
        gateway = GatewayServer(served, None, gossip.Address("127.0.0.1", 0), None, "dc1")
        await gateway.start()
        await cancel_close(gateway)
        assert_refused(("127.0.0.1", gateway.port))


async def test_an_rpc_client_closes_its_connection():
    async with serf_node("a") as node, rpc.Server(node, "127.0.0.1:0") as served:
        client = await rpc.Client(str(served.address)).connect()
        assert served._connections
        await cancel_close(client)
        await until(lambda: not served._connections)


async def close_briefly(closable, steps):
    """The close may have ended within these iterations."""
    closing = asyncio.create_task(closable.close())
    for _ in range(steps):
        await asyncio.sleep(0)
    closing.cancel()
    await asyncio.wait([closing])


@pytest.mark.parametrize("steps", range(1, 6))
async def test_an_rpc_client_can_be_closed_again(steps):
    async with serf_node("a") as node, rpc.Server(node, "127.0.0.1:0") as served:
        client = await rpc.Client(str(served.address)).connect()
        await close_briefly(client, steps)
        await client.close()


SERVERS = {
    "rpc": lambda found: rpc.Server(found.node, "127.0.0.1:0"),
    "dns": lambda found: dns.Server(found, "127.0.0.1:0"),
    "metrics": lambda _: metrics.Server(None, "127.0.0.1:0"),
}


@pytest.mark.parametrize("steps", range(1, 4))
@pytest.mark.parametrize("kind", SERVERS)
async def test_a_server_drops_its_clients_and_one_that_is_just_arriving(kind, steps):
    async with services("a") as found, SERVERS[kind](found) as served:
        port, loop = (
            (served._tcp_socket if kind == "dns" else served._server_socket),
            asyncio.get_running_loop(),
        )
        with socket.create_connection(served.address) as early:
            await until(lambda: port._clients.transports)
            with socket.create_connection(served.address) as late:
                await until(lambda: port._clients.count() == 2, every=0)
                await close_briefly(served, steps)
                for client in early, late:
                    client.setblocking(False)
                    # The servers drop an idle client by themselves, but later.
                    assert await asyncio.wait_for(loop.sock_recv(client, 1), 3) == b""


async def test_a_mesh_closes_its_port_while_it_waits_for_unsent_data():
    async def never_read(reader, writer):
        await asyncio.Event().wait()

    async with services("a", key=KEY) as found, Mesh(found, "db") as db, Mesh(found, "web") as web:
        await db.serve(never_read)
        address = await web.serve(never_read)
        _, writer = await web.connect("db")
        writer.write(bytes(32 << 20))
        writer.close()

        await cancel_close(web)
        assert_refused(address)
        assert not web._connections


async def test_a_mesh_that_its_own_handler_closes_ends_its_calls():
    async def close_mesh(reader, writer):
        await web.close()  # cancels this handler

    async with services("a", key=KEY) as found, Mesh(found, "db") as db, Mesh(found, "web") as web:
        await db.serve(echo)
        await web.serve(close_mesh)
        async with call(web.connect("db")) as (reader, _), call(db.connect("web")):
            with pytest.raises(ConnectionAbortedError, match="the mesh of web is closed"):
                await asyncio.wait_for(reader.read(), SECONDS_MAX)
