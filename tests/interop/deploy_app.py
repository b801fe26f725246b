"""The web service of test_deploy.py, for uvicorn and for gunicorn, and gunicorn's hooks.

Each worker writes what it sees to a file of its own in the working directory.
"""

import asyncio
import itertools
import json
import os
import threading
import time

import gossip
import gossip.blocking

node = None
numbers = itertools.count()
publishing = threading.Lock()  # so that the numbers of one worker are published in order


def note(kind, **fields):
    with open(f"{os.getpid()}.worker", "a") as file:
        file.write(json.dumps({"kind": kind, "at": time.monotonic(), **fields}) + "\n")


def begin_to_serve():
    token = node.state.shared.setdefault("token", b"%d" % os.getpid())
    note("serving", name=node.name, token=token.decode(), ready=node.state.ready)


def handle_request():
    with publishing:
        began, message = time.monotonic(), f"{os.getpid()}/{next(numbers)}"
        members = len(node.alive())
        node.topic("news").publish(message.encode())
        note("request", began=began, members=members, message=message)


async def asgi(scope, receive, send):
    global node
    if scope["type"] == "http":
        handle_request()
        await send({"type": "http.response.start", "status": 204})
        await send({"type": "http.response.body"})
        return

    async def listen(topic):
        async for message in topic:
            note("heard", message=message.data.decode())

    await receive()
    note("starting")
    async with (
        gossip.Node(state=True, topics=True) as node,
        node.topic("news", on_gap=lambda: note("gap")) as topic,
    ):
        listener = asyncio.create_task(listen(topic))
        begin_to_serve()
        await send({"type": "lifespan.startup.complete"})
        await receive()
        note("ending")
    await listener
    await send({"type": "lifespan.shutdown.complete"})


def wsgi(environ, start_response):
    handle_request()
    start_response("204 No Content", [])
    return []


def post_worker_init(worker):
    """Nothing closes this node: it has to leave by itself when the worker exits."""
    global node

    def listen():
        for message in topic:
            note("heard", message=message.data.decode())

    note("starting")
    node = gossip.blocking.Node(state=True, topics=True).start()
    topic = node.topic("news", on_gap=lambda: note("gap")).__enter__()
    threading.Thread(target=listen, daemon=True).start()
    begin_to_serve()


def worker_exit(server, worker):
    if worker.pid == os.getpid():
        note("ending")
