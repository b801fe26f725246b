"""What a FastAPI worker loads, and when, in an interpreter of its own."""

import json
import subprocess
import sys

import pytest

from tests.support.manual import ROOT

pytest.importorskip("fastapi")
pytestmark = [pytest.mark.slow, pytest.mark.sockets]

FEATURES = {"cache", "jobs", "presence", "rate_limit", "tasks"}

WORKER = """
import asyncio, json, sys
from fastapi import FastAPI
import gossip
from gossip.contrib.fastapi import lifespan, rate_limit

def declare():
    site = gossip.App("site")
    views = gossip.Entries[str, int]()

    @site.function(handover=views)
    async def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    return site, [count.at_owner, *declare_more(site)]

def declare_more(site):
    if sys.argv[1] == "functions":
        return []

    @site.cache(ttl=60)
    async def price(page: str) -> int:
        return 1

    @site.every(0.1)
    async def report(): ...

    @site.task
    async def consume():
        await asyncio.Event().wait()

    online, logins = site.presence("online"), site.limit("logins", 5, per=60)
    rate_limit(logins.blocking)

    async def visit(page):
        with online.track(page, "ann"):
            pass

    return [price.get, logins.take, visit]

async def main():
    (site, calls), (twin, _) = declare(), declare()
    app = FastAPI(lifespan=lifespan(lambda: gossip.Node("a", bind="127.0.0.1:0"), site))

    async def serve():
        for page in "abcdefgh":
            for call in calls:
                await call(page)

    async with app.router.lifespan_context(app):
        at_start = set(sys.modules)
        await serve()
        peer = gossip.Node("b", bind="127.0.0.1:0", seeds=[str(app.state.gossip.address)])
        async with peer, twin.run(peer):
            await serve()
    print(json.dumps([sorted(at_start), sorted(set(sys.modules) - at_start)]))

asyncio.run(main())
"""


def modules_at_start_and_later(declared):
    command = [sys.executable, "-c", WORKER, declared]
    return json.loads(subprocess.check_output(command, cwd=ROOT, timeout=120))


def features_among(modules):
    return FEATURES & {name.removeprefix("gossip._app.") for name in modules}


def test_a_worker_with_only_functions_loads_no_other_feature_and_nothing_after_its_start():
    at_start, later = modules_at_start_and_later("functions")
    assert features_among(at_start) == set()
    assert not {"gossip.records", "gossip.catalog", "gossip._store", "cryptography"} & {*at_start}
    assert later == []


def test_requests_a_join_and_a_stop_import_nothing_for_the_features_that_an_app_declares():
    at_start, later = modules_at_start_and_later("all")
    assert features_among(at_start) == FEATURES
    assert later == []
