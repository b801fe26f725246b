"""A program under the host $HOST that writes snapshots of its process to the current folder.

It joins $SEED. Without a seed, it does the same without gossip-core. It writes a line when it
serves, and continues when it has read one.
"""

import asyncio
import json
import os
import random
import resource
import sys
from contextlib import AsyncExitStack, ExitStack
from pathlib import Path

from tests.host.process_state import snapshot

HOST = os.environ["HOST"]
SEED = os.environ["SEED"]
IS_BLOCKING = HOST in ("blocking", "gunicorn")
SETTINGS = {
    "bind": "127.0.0.1:0",
    "seeds": [SEED],
    "topics": True,
    "key": bytes(range(32)),
    "store": "store",
}


def size(key: str, value: bytes) -> int:
    sizes[key] = len(value)
    return len(value)


def square(number: int) -> int:
    return number * number


def save_snapshot(stage):
    with Path(f"{stage}.json").open("w") as file:
        json.dump(snapshot(), file)  # one large text would move glibc's thresholds


def use_app():
    return [function.at_owner("a", b"x"), cache.get(3), limit.take("a")] if SEED else []


def wait_for_call():
    print("serving", flush=True)
    sys.stdin.readline()


def work():
    use_app()
    wait_for_call()
    save_snapshot("running")
    return ""


async def work_on_loop():
    await asyncio.gather(*use_app())
    await asyncio.to_thread(wait_for_call)
    save_snapshot("running")


async def main():
    async with AsyncExitStack() as stack:
        if SEED:
            node = await stack.enter_async_context(gossip.Node(**SETTINGS))
            await stack.enter_async_context(site.run(node))
        await work_on_loop()
    save_snapshot("closed")


if HOST == "uvicorn":
    import fastapi
elif HOST == "gunicorn":
    import flask

resource.setrlimit(resource.RLIMIT_NOFILE, (1024, resource.getrlimit(resource.RLIMIT_NOFILE)[1]))
random.seed(1)
save_snapshot("before")
if SEED:
    import gossip
save_snapshot("imported")
if SEED:
    site = (gossip.blocking if IS_BLOCKING else gossip).App("site")
    sizes = gossip.Entries[str, int]()
    function = site.function(timeout=60, handover=sizes, serial=False)(size)
    cache = site.cache(ttl=60, timeout=60)(square)
    limit = site.limit("limit", 5, per=60)

if HOST == "asyncio":
    asyncio.run(main())
elif HOST == "blocking":
    with ExitStack() as stack:
        if SEED:
            stack.enter_context(site.run(stack.enter_context(gossip.blocking.Node(**SETTINGS))))
        work()
    save_snapshot("closed")
elif HOST == "uvicorn":
    options = {}
    if SEED:
        from gossip.contrib.fastapi import lifespan

        options["lifespan"] = lifespan(lambda: gossip.Node(**SETTINGS), site, service="web")
    app = fastapi.FastAPI(**options)
    app.get("/")(work_on_loop)
else:
    app = flask.Flask("site")
    app.get("/")(work)
    if SEED:
        from gossip.contrib.flask import init_app

        app.config.update({f"GOSSIP_{name.upper()}": value for name, value in SETTINGS.items()})
        app.config["GOSSIP_SERVICE"] = "web"
        init_app(app, site)
