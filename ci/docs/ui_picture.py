"""Takes the pictures of the web page: for docs/services.md a small pool, some of it in trouble, and
for README an app whose workers are being replaced."""

from __future__ import annotations

import asyncio
import itertools
import math
import random
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from pathlib import Path
from typing import Any

import gossip
from gossip._admin.app_rates import NEW_SECONDS
from gossip._io.tasks import in_background
from gossip.catalog import TTL, Services
from gossip.servers.http import Server
from tests.support.browser import browser, new_tab
from tests.support.http_client import server as agent
from tests.support.nodes import SERF, SLOW_ENOUGH
from tests.support.site_workers import worker
from tests.support.waiting import until

PICTURES = Path(__file__).parents[2] / "docs/pictures"
ZONES = "eu-1a", "eu-1b", "eu-1c"
OFFERED = {
    "web": range(9),
    "accounts": (0, 3, 6, 9),
    "basket": (1, 4, 7),
    "mailer": (2, 5),
    "payments": (8, 9, 10, 11),
    "reports": (4, 10),
    "search": (0, 1, 2, 3, 5),
}


@asynccontextmanager
async def pool(members: int = 12) -> AsyncIterator[tuple[Server, list[Services]]]:
    """The server of the first member, and the services of all."""
    async with AsyncExitStack() as stack:
        found: list[Services] = []
        for number in range(members):
            settings = SERF | SLOW_ENOUGH | {"driver": "asyncio"}
            settings |= {"seeds": [str(each.node.address) for each in found[:1]]}
            settings |= {"tags": {"zone": ZONES[number % 3]}}
            node = gossip.Node(f"node-{number + 1:02}", state=True, **settings)
            await stack.enter_async_context(node)
            found.append(await stack.enter_async_context(Services(node)))
        server = await stack.enter_async_context(Server(found[0], "127.0.0.1:0"))
        for name, places in OFFERED.items():
            for place in places:
                check = TTL(3600, status="passing")
                await found[place].register(name, port=8080, tags=["v2"], check=check)
        yield server, found


async def overview(place: str) -> None:
    async with pool() as (server, services), new_tab(place) as tab:
        measured = services[0].node._serf.measured_rtt
        await until(lambda: all(measured(each.node.name) for each in services[1:]))
        services[0].node.send_event("deploy", b"web v2")
        services[5].report("mailer", "warning", "412 mails wait")
        services[10].report("payments", "critical", "GET /health: 503 Service Unavailable")
        await services[11].node.close()
        await tab.size(1180, 740)
        await tab.open(f"http://{server.address}/ui")
        await tab.until("document.querySelector('#news').textContent.includes('node-12 failed')")
        await tab.until(r"/Round trip\d/.test(document.querySelector('#facts').textContent)")
        await tab.until("document.querySelector('#services .ill')")
        await tab.picture(PICTURES / "page.png")


async def visit(running: dict[str, Any]) -> None:
    """Calls the functions of the app at a rate that swells and falls. A few calls fail."""
    for step in itertools.count():
        for _ in range(round(5 + 2 * math.sin(step / 60))):
            site, page = random.choice([*running.values()]), f"page-{random.randrange(2000)}"
            with suppress(Exception):
                await site.count.at_owner(page)
                if random.random() < 0.4:
                    await site.render.at_owner("secret" if random.random() < 0.01 else page)
        await asyncio.sleep(0.05)


async def apps(place: str) -> None:
    async with agent("agent") as server, new_tab(place) as tab, AsyncExitStack() as stack:
        running, stacks = {}, {}

        async def start(name: str) -> None:
            stacks[name] = await stack.enter_async_context(AsyncExitStack())
            starting = worker(name, server.services.node, driver="asyncio")
            running[name] = await stacks[name].enter_async_context(starting)

        for number in range(1, 5):
            await start(f"web-{number}")
        await asyncio.gather(*(running["web-1"].count.at_owner(f"page-{it}") for it in range(2000)))
        async with in_background(visit(running)):
            await asyncio.sleep(NEW_SECONDS)  # or the charts would begin with the calls above
            await tab.size(1180, 728)
            await tab.open(f"http://{server.address}/ui#/apps")
            await asyncio.sleep(14)
            for old, new in ("web-1", "web-5"), ("web-2", "web-6"):
                await start(new)
                await asyncio.sleep(8)
                del running[old]
                await stacks[old].aclose()
                await asyncio.sleep(8)
            await tab.picture(PICTURES / "apps.png")
        await asyncio.gather(*(each.node.close() for each in running.values()))


if __name__ == "__main__":
    with browser() as found:
        asyncio.run(overview(found))
        asyncio.run(apps(found))
