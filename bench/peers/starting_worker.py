"""README's `views.py`, started as uvicorn starts a worker, with gossip or without it.

`python -m bench.peers.starting_worker gossip|plain` prints a line when the lifespan has begun. It
answers each line with the number of gossip's modules, and stops with its standard input.
"""

from __future__ import annotations

import asyncio
import json
import logging
import sys

import uvicorn
from fastapi import FastAPI


async def count_alone(page: str) -> int:
    return 1


def application(with_gossip: bool) -> FastAPI:
    if with_gossip:
        import gossip
        from gossip.contrib.fastapi import lifespan

        site = gossip.App("site")
        app = FastAPI(lifespan=lifespan(gossip.Node, site))
        views = gossip.Entries[str, int]()
        count = site.function(handover=views)(count_alone).at_owner
    else:
        app = FastAPI()
        count = count_alone

    @app.post("/views/{page}")
    async def view(page: str) -> int:
        return await count(page)

    return app


async def serve(with_gossip: bool) -> None:
    app = application(with_gossip)
    uvicorn.Config(app, log_level="error").load()
    async with app.router.lifespan_context(app):
        port = app.state.gossip.address.port if with_gossip else 0
        print(json.dumps({"port": port}), flush=True)
        while await asyncio.to_thread(sys.stdin.readline):
            modules = [name for name in sys.modules if name.partition(".")[0] == "gossip"]
            print(json.dumps({"modules": len(modules)}), flush=True)


if __name__ == "__main__":
    logging.getLogger("gossip").setLevel(logging.ERROR)
    asyncio.run(serve(sys.argv[1] == "gossip"))
