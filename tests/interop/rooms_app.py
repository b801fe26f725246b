"""The rooms of test_rooms.py: for uvicorn `asgi`, and for gunicorn `wsgi` and a hook.

A worker creates a file in the working directory when it begins to serve.
"""

import os
import threading
from contextlib import asynccontextmanager
from pathlib import Path

import gossip
import gossip.blocking

rooms = gossip.Entries[str, int]()
lock = threading.Lock()


def say(room: str) -> int:
    with lock:
        rooms[room] = rooms.get(room, 0) + 1
        return rooms[room]


def asgi():
    from fastapi import FastAPI

    from gossip.contrib.fastapi import lifespan

    chat = gossip.App("chat")
    remote = chat.function(handover=rooms, serial=False)(say)

    async def announcing(app):
        async with lifespan(gossip.Node, chat)(app):
            Path(f"{os.getpid()}.serves").touch()
            yield

    app = FastAPI(lifespan=asynccontextmanager(announcing))

    @app.post("/{room}")
    async def post(room: str) -> int:
        return await remote.at_owner(room)

    return app


blocking_chat = gossip.blocking.App("chat")
blocking_say = blocking_chat.function(handover=rooms, serial=False)(say)


def wsgi(environ, start_response):
    body = b"%d" % blocking_say.at_owner(environ["PATH_INFO"][1:])
    start_response("200 OK", [("Content-Length", str(len(body)))])
    return [body]


def post_worker_init(worker):
    """Nothing stops this app: it has to hand over its rooms by itself when the worker exits."""
    blocking_chat.start(gossip.blocking.Node().start())
    Path(f"{os.getpid()}.serves").touch()
