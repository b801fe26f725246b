"""A Spring Boot application with the manual's properties, at an agent that has tokens.

`python -m tests.interop.spring_cloud` runs each version of Spring Cloud Consul with the full token
and with a token of its own, each with and without Raft. Arguments such as `5.1` choose versions.
`peers/spring.sh` builds the application.
"""

import asyncio
import itertools
import signal
import sys
import tempfile
from contextlib import AsyncExitStack
from pathlib import Path

import aiohttp
from aiohttp import web
from aiohttp.test_utils import RawTestServer

import gossip
from gossip.catalog import TTL, Services
from gossip.catalog.check_runner import FIRST_RUN_SECONDS
from gossip.contrib.aiohttp import middleware
from tests.interop.engine.pool import ROOT
from tests.interop.lab.addresses import Network
from tests.interop.lab.agent import Agent
from tests.interop.lab.process import Process
from tests.support import waiting
from tests.support.http_client import ask
from tests.support.manual import block
from tests.support.signing_agents import secret

TOKEN, OWN_TOKEN = "the-full-token", "the-token-of-the-shop"
ONE_FOLDER = """
spring.cloud.consul.config.default-context=shop
spring.cloud.consul.config.profile-separator=/"""
WITHIN = 180.0


async def until(condition):
    return await waiting.until(condition, WITHIN, every=0.1)


class Shop(Process):
    """The application, on the address of its agent."""

    token, properties = TOKEN, ""

    def use_own_token(self, folder, has_one_folder):
        """Returns the agent's options for that."""
        self.token, self.properties = OWN_TOKEN, block("docs/from-consul.md", "heartbeat.enabled")
        settings = block("docs/from-consul.md", "http_service_kv_read")
        settings = settings.replace("/etc/gossip/shop.token", str(secret(folder, "own", OWN_TOKEN)))
        options = [f"--config-file={secret(folder, 'agent.toml', settings)}"]
        if has_one_folder:
            self.properties += ONE_FOLDER
            options.append("--http-service-kv-read=shop=config/shop/")
        return options

    async def start(self, version, agent, folder):
        host = agent.address.host
        file = folder / "application.properties"
        file.write_text(f"""{block("docs/from-consul.md", "spring.config.import")}
            {self.properties}
            server.address={host}
            spring.cloud.consul.host={host}
            spring.cloud.consul.discovery.hostname={host}
            spring.cloud.consul.discovery.health-check-interval=1s
            spring.cloud.consul.config.watch.wait-time=2
            spring.cloud.inetutils.ignored-interfaces=.*""")
        built = ROOT / "build/peers/spring" / version / "target"
        java = "java", "-XX:TieredStopAtLevel=1", "-cp", f"{built}/classes:{built}/dependency/*"
        program = "shop.Shop", f"--spring.config.location={file}"
        await self.spawn(["env", f"CONSUL_TOKEN={self.token}", *java, *program])
        await self.until("a start", WITHIN, lambda: "Started Shop" in self.report() or None)


async def stock(request):
    return web.Response(text="7")


async def start_worker(stack, host, agent):
    """Starts a Python member with the service `stock`, of which one instance is dead."""
    node = gossip.Node("worker", bind=f"{host}:7946", seeds=[agent.address.host], state=True)
    await stack.enter_async_context(node)
    services = await stack.enter_async_context(Services(node))
    server = await stack.enter_async_context(RawTestServer(stock, host=host))
    await services.register("stock", port=server.port)
    await services.register("stock", id="dead", port=1, check=TTL(3600, status="critical"))
    return services


async def set_color(agent, color):
    async def is_written():
        reply = await ask(agent.address, "kv/config/shop/color", color, X_Consul_Token=TOKEN)
        return reply.status == 200

    await until(is_written)


async def scenario(stack, version, agent, shop, host, folder):
    await agent.start()
    if version == "4.3":  # does not start at an agent that has not joined
        services = await start_worker(stack, host, agent)
        await set_color(agent, b"red")
        await shop.start(version, agent, folder)
    else:
        await shop.start(version, agent, folder)
        services = await start_worker(stack, host, agent)
        # Spring ignores a change until it is ready, which is a moment after "Started".
        await until(lambda: services.find("shop", passing=True))
        await set_color(agent, b"red")
    await until(lambda: services.find("shop", passing=True))
    session = aiohttp.ClientSession(middlewares=[middleware(services)], raise_for_status=True)
    await stack.enter_async_context(session)

    async def call(path):
        async with session.get(f"http://shop/{path}") as response:
            return await response.json(content_type=None)

    async def has_color(color):
        return (await call("colors"))[-1] == color

    async def restart():
        agent.signal(signal.SIGQUIT)
        await agent.ended(WITHIN)
        await agent.close()
        await agent.start()
        await set_color(agent, b"blue")
        await until(lambda: has_color("blue"))
        await waiting.fault_lasts(FIRST_RUN_SECONDS)  # the restored check runs within this time

    async def assert_healthy():
        assert services.find("shop", passing=True), services.find("shop")
        assert await call("colors")

    await until(lambda: has_color("red"))
    await set_color(agent, b"green")
    await until(lambda: has_color("green"))
    assert [await call("stock") for _ in range(4)] == [7] * 4
    await waiting.repeat(assert_healthy, until=asyncio.create_task(restart()), every=0.1)
    assert await call("stock") == 7
    colors = await call("colors")
    assert "unset" not in colors[colors.index("red") :], colors
    return colors


async def run(version, has_own_token, has_raft):
    async with AsyncExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        network = Network()
        stack.callback(network.close)
        shop, token = Shop("shop"), secret(folder, "token", TOKEN)
        options = [f"--http-token-file={token}", f"--join={network.host(2)}"]
        if has_raft:
            options += [f"--raft={folder / 'raft'}", "--raft-expect=1"]
        if has_own_token:
            options += shop.use_own_token(folder, has_one_folder=has_raft)
        agent = Agent("agent", network.host(1), folder, *options)
        for each in agent, shop:
            stack.push_async_callback(each.close)
        try:
            colors = await scenario(stack, version, agent, shop, network.host(2), folder)
            assert not [
                line for line in agent.log if "may not" in line or "cannot register" in line
            ]
        except BaseException:
            print(agent.report(), shop.report(), sep="\n")
            raise
    token, raft = "its own" if has_own_token else "the full", "with" if has_raft else "without"
    print(f"Spring Cloud Consul {version}, with {token} token, {raft} Raft: saw {colors}")


if __name__ == "__main__":
    for version in sys.argv[1:] or ["4.3", "5.1"]:
        for has_own_token, has_raft in itertools.product([True, False], repeat=2):
            asyncio.run(run(version, has_own_token, has_raft))
