"""Takes the picture of the page in docs/services.md: a small pool, some of it in trouble."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from pathlib import Path

import gossip
from gossip.catalog import TTL, Services
from gossip.servers.http import Server
from tests.support.browser import browser, new_tab
from tests.support.nodes import SERF, SLOW_ENOUGH
from tests.support.waiting import until

PICTURE = Path(__file__).parents[2] / "docs/pictures/page.png"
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


async def main(place: str) -> None:
    async with pool() as (server, services), new_tab(place) as tab:
        measured = services[0].node._serf.measured_rtt
        await until(lambda: all(measured(each.node.name) for each in services[1:]))
        services[0].node.send_event("deploy", b"web v2")
        services[5].report("mailer", "warning", "412 mails wait")
        services[10].report("payments", "critical", "GET /health: 503 Service Unavailable")
        await services[11].node.close()
        await tab.size(1180, 700)
        await tab.open(f"http://{server.address}/ui")
        await tab.until("document.querySelector('#news').textContent.includes('node-12 failed')")
        await tab.until(r"/Round trip\d/.test(document.querySelector('#facts').textContent)")
        await tab.until("document.querySelector('#services .ill')")
        await tab.picture(PICTURE)


if __name__ == "__main__":
    with browser() as found:
        asyncio.run(main(found))
