"""The service of test_stored_entries.py, for uvicorn and gunicorn, in both releases.

`GET /KIND/KEY/NUMBER` makes one call of tests/support/entry_history.py, and returns its outcome.
"""

import asyncio
import json
import os
import random
import socket
import threading
from pathlib import Path

import gossip
import gossip.blocking
from tests.support.entry_history import apply
from tests.support.waiting import stall, until

socket.gethostname = lambda: Path.cwd().name  # a network namespace has no host name of its own
MEMBERS = int(os.environ.get("MEMBERS_AT_START", "1"))
SETTINGS = json.loads(os.environ.get("NODE_SETTINGS", "{}"))
OPTION = {"failover": True} if "FAILOVER" in os.environ else {}
lists = gossip.Entries[str, list[int]]()


def act(key: str, kind: str, number: int) -> list[int]:
    if kind == "fill":
        lists[key] = [random.getrandbits(60) for _ in range(20_000)]
        return []
    saw = apply(lists, key, kind, number)
    if kind == "raise":
        raise ValueError(json.dumps(saw))
    return saw


def outcome(result):
    if isinstance(result, gossip.RemoteError):
        result = json.loads(result.text)
    if isinstance(result, list):
        return {"outcome": "acknowledged", "saw": result}
    is_refused = isinstance(result, gossip.UnavailableError)
    return {"outcome": "refused" if is_refused else "unknown", "error": str(result)}


def status(node):
    return {
        "name": node.name,
        "host": node.address.host,
        "port": node.address.port,
        "alive": [member.name for member in node.alive()],
        "known_hosts": sorted({member.address.host for member in node.alive()}),
        "problems": [[each.code, each.text] for each in node.problems()],
    }


def report_start(node):
    Path(f"{os.getpid()}.draft").write_text(json.dumps(status(node)))
    Path(f"{os.getpid()}.draft").rename(f"{os.getpid()}.worker")


def add_job(site):
    @site.every(1, **OPTION)
    async def tick(slot) -> None:
        with Path("slots").open("a") as file:
            print(slot.timestamp(), file=file)


def block_on_request():
    while Path("blocked").exists():
        stall(0.05)
    asyncio.get_running_loop().call_later(0.1, block_on_request)


def asgi():
    site, nodes = gossip.App("site"), []
    if "FAILOVER" in os.environ:
        add_job(site)

    @site.function(timeout=3, handover=lists, **OPTION)
    async def change(key: str, kind: str, number: int) -> list[int]:
        return act(key, kind, number)

    async def answer(kind, key, number):
        if kind == "status":
            return status(nodes[0])
        try:
            return outcome(await change.at_owner(key, kind, int(number)))
        except gossip.GossipError as error:
            return outcome(error)

    async def app(scope, receive, send):
        if scope["type"] == "http":
            body = json.dumps(await answer(*scope["path"].split("/")[1:])).encode()
            # Without a length, uvicorn's httptools sends chunks, even to a client of HTTP/1.0.
            headers = [(b"content-length", b"%d" % len(body))]
            await send({"type": "http.response.start", "status": 200, "headers": headers})
            await send({"type": "http.response.body", "body": body})
            return
        await receive()
        async with gossip.Node(**SETTINGS) as node:
            await until(lambda: len(node.alive()) >= MEMBERS, None, every=0.05)
            async with site.run(node):
                nodes.append(node)
                block_on_request()
                await send({"type": "lifespan.startup.complete"})
                report_start(node)
                await receive()
        await send({"type": "lifespan.shutdown.complete"})

    return app


def wsgi():
    site = gossip.blocking.App("site")

    @site.function(timeout=3, serial=False, handover=lists)
    def change(key: str, kind: str, number: int) -> list[int]:
        with lock:
            return act(key, kind, number)

    def answer(kind, key, number):
        if kind == "status":
            return status(node)
        try:
            return outcome(change.at_owner(key, kind, int(number)))
        except gossip.GossipError as error:
            return outcome(error)

    def app(environ, start_response):
        body = json.dumps(answer(*environ["PATH_INFO"].split("/")[1:])).encode()
        start_response("200 OK", [])
        return [body]

    lock, node = threading.Lock(), gossip.blocking.Node(**SETTINGS).start()
    while len(node.alive()) < MEMBERS:
        stall(0.05)
    site.start(node)
    report_start(node)
    return app
