"""The programs that processes.py starts. They must also run with the last release."""

import asyncio
import os
import signal
import sys
import threading
from contextlib import ExitStack, asynccontextmanager
from types import SimpleNamespace

import gossip
import gossip.blocking
from gossip.catalog import Services, blocking
from tests.support.waiting import fault_lasts, stall

PORT = 8000
REQUEST_SECONDS = 0.1
LONG_CALL_SECONDS = 8

_open_services = ExitStack()


def declare(api):
    app = api.App("site")
    views = gossip.Entries[str, int]()

    @app.function(timeout=30, handover=views)
    async def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    @app.function(timeout=30)
    async def work(seconds: float) -> None:
        await fault_lasts(seconds)

    @app.function()
    def work_in_thread(key: int, seconds: float) -> None:
        stall(seconds)

    return SimpleNamespace(
        app=app, views=views.local, count=count, work=work, work_in_thread=work_in_thread
    )


def flask_site():
    import flask

    from gossip.contrib.flask import init_app, node

    stall(float(os.environ["IMPORT_SECONDS"]))
    web = flask.Flask("site")
    web.config["GOSSIP_STATE"] = True
    web.add_url_rule("/", "home", lambda: stall(REQUEST_SECONDS) or "")
    init_app(web, declare(gossip.blocking).app)
    if address := os.environ["SERVICE_ADDRESS"]:
        services = _open_services.enter_context(blocking.Services(node.get()))
        services.register("web", address=address, port=PORT)
    return web


def fastapi_site():
    import fastapi

    from gossip.contrib.fastapi import lifespan

    run_node = lifespan(lambda: gossip.Node(state=True), declare(gossip).app)

    @asynccontextmanager
    async def live(web):
        async with run_node(web), Services(web.state.gossip) as services:
            if address := os.environ["SERVICE_ADDRESS"]:
                await services.register("web", address=address, port=PORT)
            yield

    web = fastapi.FastAPI(lifespan=live)

    @web.get("/")
    async def home():
        await fault_lasts(REQUEST_SECONDS)

    return web


async def async_program():
    async with gossip.Node(handle_signals=True) as node, declare(gossip).app.run(node):
        await asyncio.Event().wait()


def blocking_program():
    stop = threading.Event()
    for number in signal.SIGINT, signal.SIGTERM:
        signal.signal(number, lambda *_: sys.exit() if stop.is_set() else stop.set())
    with gossip.blocking.Node() as node, declare(gossip.blocking).app.run(node):
        stop.wait()


if __name__ == "__main__":
    if sys.argv[1] == "async":
        asyncio.run(async_program())
    else:
        blocking_program()
