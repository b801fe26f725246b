"""A `close()` that is cancelled in its first wait still does its last step."""

import asyncio
from types import SimpleNamespace

import pytest

from gossip._io import limits
from gossip.contrib.httpx import AsyncTransport
from gossip.servers.http.wan.hops import WanForwarder
from tests.support.fake_gateway import used_gateway
from tests.support.http_client import server
from tests.support.mesh_pool import services
from tests.support.nodes import serf_node
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)


async def cancel(close):
    closing = asyncio.create_task(close())
    await asyncio.sleep(0)
    assert closing.cancel()
    with pytest.raises(asyncio.CancelledError):
        await closing


@pytest.mark.parametrize(("setting", "part"), [("state_path", "_file"), ("store", "_stored")])
async def test_the_last_shared_records_are_saved(tmp_path, monkeypatch, setting, part):
    monkeypatch.setattr(limits, "STATE_FILE_PAUSE", 3600)
    settings = {"state": True, setting: str(tmp_path / "saved")}
    async with serf_node("a", **settings) as node:
        node.state.shared["key"] = b"value"
        await cancel(getattr(node._driver.layer, part).close)
        setattr(node._driver.layer, part, None)  # or the node's own close would save them
    async with serf_node("a", **settings) as node:
        assert node.state.shared["key"] == b"value"


async def test_a_pool_of_gateway_connections_ends_them_and_its_task():
    async with used_gateway() as gateway:
        await cancel(gateway.pool.close)
        assert gateway.pool._expiring.done()
        await until(lambda: not gateway.open)


@pytest.mark.parametrize("of_siblings", [False, True])
async def test_a_forwarder_ends_its_connections(of_siblings):
    async with serf_node("a") as node, used_gateway() as gateway:
        forwarder = WanForwarder(node, "dc1", node)
        forwarder._rechecking = asyncio.create_task(asyncio.Event().wait())
        (forwarder.siblings if of_siblings else forwarder)._connections = gateway.pool
        await cancel(forwarder.close)
        assert not gateway.pool._open


async def test_the_data_of_the_page_drops_its_readings():
    async with server("a") as served:
        served.page._readings.ask("verdict", "a")
        await cancel(served.page.close)
        assert not served.page._readings._readings


async def test_an_httpx_transport_closes_the_connections_to_every_instance():
    closed = []
    closes = asyncio.Event().wait, lambda: closed.append(True)
    pools = [SimpleNamespace(connections=SimpleNamespace(aclose=each)) for each in closes]
    async with services("a") as found:
        transport = AsyncTransport(found)
        transport._transport._pool._pools.pop_all = lambda: pools
        await cancel(transport.aclose)
    assert closed
