"""The programs of the recipe "Call another service", with uvicorn and grpcio."""

import asyncio
import os
import subprocess
import sys
from contextlib import AsyncExitStack

import httpx
import pytest
from aiohttp import web

from tests.support import catalog_nodes
from tests.support.manual import block
from tests.support.nodes import own_loopback
from tests.support.processes import need, running
from tests.support.routed_servers import Site
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.sockets(runs=1)]

BLOCKING_CALLER = """
import requests

import gossip.blocking
from gossip.catalog.blocking import Services
from gossip.contrib.requests import Adapter

with gossip.blocking.Node(state=True) as node, Services(node) as services:
    session = requests.Session()
    session.mount("http://", Adapter(services))
    print(session.get("http://web/hello").json())
"""


@pytest.fixture(autouse=True)
def _no_proxy(monkeypatch):
    monkeypatch.setenv("no_proxy", "127.0.0.1")


async def accepts(host, port):
    try:
        _, writer = await asyncio.open_connection(host, port)
    except OSError:
        return False
    writer.close()
    return True


async def test_the_callers_and_another_service_reach_the_server(tmp_path):
    server = block("docs/recipes/call-another-service.md", 'service="web"')
    shop = block("docs/recipes/call-another-service.md", 'service="shop"')
    callers = [
        block("docs/recipes/call-another-service.md", "asyncio.run("),
        BLOCKING_CALLER,
    ]
    (tmp_path / "web.py").write_text(server)
    (tmp_path / "shop.py").write_text(shop)
    host = own_loopback()
    uvicorn = sys.executable, "-m", "uvicorn", "--host", host
    options = {"cwd": tmp_path, "env": os.environ | {"GOSSIP_BIND": f"{host} or free"}}
    with running(*uvicorn, "web:app", **options):
        await until(lambda: accepts(host, 8000), seconds=60, every=0.1)
        for caller in callers:
            command = sys.executable, "-c", caller
            printed = await asyncio.to_thread(subprocess.check_output, command, **options)
            assert printed == b"hello\n"
        with running(*uvicorn, "--port", "8001", "shop:app", **options):
            await until(lambda: accepts(host, 8001), seconds=60, every=0.1)
            async with httpx.AsyncClient(trust_env=False, timeout=60) as client:
                response = await client.get(f"http://{host}:8001/welcome")
            assert response.json() == "hello from the shop"


async def test_each_client_reaches_a_service_and_an_ordinary_host():
    async def handle(request):
        return web.Response(text=request.host)

    await (runner := web.ServerRunner(web.Server(handle))).setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    port = runner.addresses[0][1]
    async with catalog_nodes.services("a") as services, AsyncExitStack() as stack:
        stack.push_async_callback(runner.cleanup)
        await services.register("web", port=port)
        names = {"services": services}
        exec(block("docs/recipes/call-another-service.md", "mounts="), names)
        blocking = [stack.enter_context(names[name]) for name in ("client", "session")]
        session = await stack.enter_async_context(names["async_session"])
        for host in "web", f"127.0.0.1:{port}":
            for client in blocking:
                assert (await asyncio.to_thread(client.get, f"http://{host}/")).text == host
            async with session.get(f"http://{host}/") as response:
                assert await response.text() == host


def test_the_mocks_answer_without_a_node(tmp_path):
    for name in "pytest_httpx", "responses", "respx":
        need(name)
    tests = block("docs/testing.md", "import respx")
    (tmp_path / "test_caller.py").write_text(tests)
    printed = subprocess.check_output([sys.executable, "-m", "pytest"], cwd=tmp_path, text=True)
    assert "3 passed" in printed


async def test_the_sdk_of_openai_reaches_a_service():
    need("openai")
    async with catalog_nodes.services("a") as services, (site := Site(services)).instance():
        await services.register("model", port=services.pick("web").port)
        names = {"services": services}
        exec(block("docs/recipes/call-another-service.md", "import openai"), names)
        async with names["model"] as model:
            await model.models.with_raw_response.list()
        assert [str(each.url) for each in site.seen] == ["http://model/v1/models"]


async def test_a_grpc_call_leaves_an_unavailable_server_only_if_it_is_repeatable():
    need("grpc")
    import grpc

    statuses = []

    async def echo(request, context):
        if statuses:
            await context.abort(statuses.pop())
        return request

    methods = {"Echo": grpc.unary_unary_rpc_method_handler(echo)}
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("Web", methods)])
    ports = [server.add_insecure_port("127.0.0.1:0") for _ in range(2)]
    await server.start()
    async with catalog_nodes.services("a") as services:
        for port in ports:
            await services.register("web", id=str(port), port=port)
        names = {"services": services}
        exec(block("docs/recipes/call-another-service.md", "import grpc"), names)
        try:
            statuses.append(grpc.StatusCode.UNAVAILABLE)
            assert await names["call"]("web", "/Web/Echo", b"hi", repeat=True) == b"hi"
            assert len(names["channels"]) == 2
            statuses.append(grpc.StatusCode.UNAVAILABLE)
            with pytest.raises(grpc.aio.AioRpcError):
                await names["call"]("web", "/Web/Echo", b"hi")
        finally:
            await asyncio.gather(*(each.close() for each in names["channels"].values()))
            await server.stop(None)
