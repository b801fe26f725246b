"""Workers of an app that declares one of each kind, all in this process."""

import asyncio
import time
from contextlib import AsyncExitStack, asynccontextmanager
from types import SimpleNamespace

import gossip
from gossip._admin.app_summary import summarize
from gossip._admin.roster import judge, learn
from gossip._admin.workers import app_digest
from gossip._serf.crash_log import CrashLog
from gossip._serf.tags import CHANNELS, encode_tags

from .catalog_nodes import node


def app_member(name, *apps, **fields):
    """A row of a member table. An app that is named twice is only called, as by a client."""
    meta = encode_tags({CHANNELS: "".join(map(app_digest, apps))})
    return gossip.Member(name, gossip.Address("127.0.0.1", 1), meta, **fields)


async def summaries_of(answers, key=None):
    """What `gossip app` makes of these answers of workers."""
    log = CrashLog()
    await learn(log, answers)
    roster = await judge(log, [each.member for each in answers], answers)
    return [*(await summarize(roster, log.names, key)).values()]


def site():
    app = gossip.App("site")
    views = gossip.Entries[str, int]()

    @app.function(handover=views)
    async def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    @app.function()
    async def render(page: str) -> str:
        if page.startswith("secret"):
            raise LookupError("a secret text")
        return page

    @app.every(3600)
    async def sitemap():
        pass

    @app.task(keys=["prices", "news"])
    async def poll(feed: str):
        await asyncio.Event().wait()

    logins = app.limit("logins", 5, per=60)
    return SimpleNamespace(app=app, views=views.local, count=count, render=render, logins=logins)


def seats():
    """Its timer forgets to change the entry."""
    app = gossip.App("seats")
    holds = gossip.Entries[str, float]()

    @app.function(handover=holds)
    async def hold(seat: str, seconds: float) -> None:
        holds[seat] = time.time() + seconds

    @app.function(handover=holds, due=float)
    async def release(seat: str) -> None:
        pass

    return SimpleNamespace(app=app, hold=hold)


@asynccontextmanager
async def worker(name, seed, declare=site, **settings):
    """It hands over its entries, and leaves."""
    declared = declare()
    async with node(name, seed, **settings) as declared.node, declared.app.run(declared.node):
        yield declared


@asynccontextmanager
async def workers(seed, *names, **settings):
    """They end at once, because the last worker of a limit would wait for a successor."""
    async with AsyncExitStack() as stack:
        started = [await stack.enter_async_context(worker(it, seed, **settings)) for it in names]
        try:
            yield started
        finally:
            await asyncio.gather(*(each.node.close() for each in started))
