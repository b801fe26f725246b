"""Instances of a service on real sockets, and a client with an adapter."""

import asyncio
from contextlib import AsyncExitStack, aclosing, asynccontextmanager

from aiohttp import web

from tests.support import catalog_nodes
from tests.support.routed_clients import CLIENTS


class Site:
    """Instances of `web`, and the requests that they got."""

    def __init__(self, services):
        self.services, self.proceed = services, asyncio.Event()
        self.seen, self.ports, self.connections = [], [], []

    async def handle(self, request):
        self.seen.append(request)
        self.ports.append(request.transport.get_extra_info("sockname")[1])
        self.connections.append(request.transport)
        match request.path:
            case "/stream":
                await (response := web.StreamResponse()).prepare(request)
                await response.write(b"first")
                await self.proceed.wait()
                await response.write(b"second")
                return response
            case "/relative" | "/absolute":
                await request.read()
                root = f"http://{request.host}" if request.path == "/absolute" else ""
                response = web.Response(status=307, headers={"Location": f"{root}/end"})
                response.set_cookie("from", request.path[1:])
                return response
            case "/hang":
                await self.proceed.wait()
            case _ if request.path == f"/hang/{self.ports[-1]}":
                await self.proceed.wait()
            case "/first-503" if len(self.seen) == 1:
                return web.Response(status=503)
            case "/empty":
                return web.Response()
            case "/reset":
                request.transport.abort()
                return web.Response()
        size = sum([len(chunk) async for chunk in request.content.iter_any()])
        return web.Response(text=f"{size} bytes")

    @asynccontextmanager
    async def instance(self, host="127.0.0.1", tls=None):
        runner = web.ServerRunner(web.Server(self.handle, handler_cancellation=True))
        await runner.setup()
        try:
            await web.TCPSite(runner, host, 0, ssl_context=tls).start()
            port = runner.addresses[0][1]
            await self.services.register("web", id=str(port), address=host, port=port, tags=["v2"])
            yield
        finally:
            self.proceed.set()
            await runner.cleanup()


@asynccontextmanager
async def site_and_client(kind, instances=2, host="127.0.0.1", tls=None, **options):
    async with catalog_nodes.services("a") as services, AsyncExitStack() as stack:
        site = Site(services)
        for _ in range(instances):
            await stack.enter_async_context(site.instance(host, tls))
        async with aclosing(CLIENTS[kind](services, **options)) as client:
            yield site, client
