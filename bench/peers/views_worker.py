"""A uvicorn worker that counts page views, as README's service does.

`python -m bench.peers.views_worker FD [SEED]` serves on an inherited socket. With a seed, each
request calls the page's owner; without one, the worker has no node and counts alone. It prints a
line when it is ready, and stops with its standard input.
"""

from __future__ import annotations

import asyncio
import gc
import hashlib
import logging
import socket
import sys
from contextlib import AsyncExitStack
from typing import Any

import uvicorn
import uvloop

import gossip

KEY = hashlib.sha256(b"bench").digest()

site = gossip.App("site")
views = gossip.Entries[str, int]()


async def count_here(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]


count = site.function(handover=views)(count_here)


async def serve(descriptor: str, *seeds: str) -> None:
    view = count.at_owner if seeds else count_here

    async def answer(scope: Any, receive: Any, send: Any) -> None:
        body = b"%d" % await view(scope["path"])
        headers = [(b"content-length", b"%d" % len(body))]
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body", "body": body})

    config = uvicorn.Config(answer, http="httptools", lifespan="off", log_level="error")
    config.load()  # as before a lifespan; later, uvicorn's imports would delay the calls
    # Otherwise a few imported objects decide whether Python's first full collection, of about
    # 30 ms, falls into the measured deploy.
    gc.collect()
    async with AsyncExitStack() as stack:
        if seeds:
            node = gossip.Node(bind="127.0.0.1:0", seeds=seeds, key=KEY)
            await stack.enter_async_context(node)
            await stack.enter_async_context(site.run(node))
        server, loop = uvicorn.Server(config), asyncio.get_running_loop()

        def stop() -> None:
            loop.remove_reader(0)
            server.should_exit = True

        loop.add_reader(0, stop)
        print(flush=True)
        await server.serve([socket.socket(fileno=int(descriptor))])


if __name__ == "__main__":
    logging.getLogger("gossip").setLevel(logging.ERROR)
    uvloop.run(serve(*sys.argv[1:]))
