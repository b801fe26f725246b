"""README's service keeps its counts through reloads, while a link or a worker is sick."""

import asyncio
import re
import signal
from collections import Counter

import httpx
import pytest

from tests.interop.lab.site import SERVERS, runs, site_with
from tests.interop.lab.web_server import SECONDS_MAX
from tests.support.waiting import repeat, until

PAGES = [f"page-{number}" for number in range(30)]
FAULTS = """
import os, pathlib, time

def wait_while(path):
    while os.path.exists(path):
        time.sleep(0.05)

@app.post("/block")
async def block() -> None:
    pathlib.Path("blocked").write_text(app.state.gossip.name)
    wait_while("blocked")

@app.post("/owner/{page}")
async def owner(page: str) -> str:
    return await name.at_owner(page)

@site.function()
async def name(page: str) -> str:
    return app.state.gossip.name

if os.path.exists("slow"):
    del os.environ["GOSSIP_SEED_WAIT"]  # beside the old workers, missing seeds must cause no wait
    time.sleep(8)
"""
CUT = """table inet cut {
    chain input {
        type filter hook input priority -1;
        ip saddr HOST drop
    }
}"""


class Views:
    """Counts pages, and checks each count."""

    def __init__(self):
        self.counts = Counter()

    async def count(self, machine, pages=PAGES):
        for page in pages:
            self.counts[page] += 1
            assert await machine.post(f"/views/{page}") == self.counts[page], page

    async def count_during(self, step, machine):
        await repeat(lambda: self.count(machine), until=asyncio.ensure_future(step), every=0.05)


@pytest.mark.cell(processes=12, seconds=60)
async def test_a_reload_beside_a_cut_link_or_a_blocked_loop_loses_no_count():
    async with site_with(SERVERS["uvicorn"], FAULTS) as site:
        one, other, third = machines = [site.add_machine() for _ in range(3)]
        await asyncio.gather(*(each.start() for each in machines))
        await site.is_one_pool()
        views = Views()
        await views.count(one)

        for machine, source in (one, other), (other, one):  # first one way, then both
            machine.nft(CUT.replace("HOST", source.host))
            await third.reload()
            await views.count(third)
        for machine in one, other:
            machine.nft("delete table inet cut")
        await site.is_one_pool()

        before = {page: await third.post(f"/owner/{page}") for page in PAGES}
        block = asyncio.ensure_future(one.post("/block"))
        marker = one.folder / "blocked"
        sick = await until(lambda: marker.exists() and marker.read_text())
        old = {each.pid for each in third.workers()}
        reload = asyncio.ensure_future(third.reload())
        await until(lambda: {each.pid for each in third.workers()} - old, SECONDS_MAX)
        # The reload cannot move these pages to the blocked worker.
        healthy = {each.name for each in [*one.workers(), *other.workers()]} - {sick}
        await views.count(other, [page for page in PAGES if before[page] in healthy])
        marker.unlink()
        await asyncio.gather(block, reload)

        (third.folder / "slow").touch()
        await views.count_during(third.end_worker(third.workers()[0], signal.SIGTERM), other)
        await views.count(one)
        for machine in machines:
            assert "Traceback" not in machine.log()


@pytest.mark.cell(processes=5, seconds=30)
async def test_the_counts_wait_for_the_slow_workers_that_gunicorn_has_forked():
    async with site_with(SERVERS["gunicorn"].replace(" --preload", ""), FAULTS) as site:
        machine, views = site.add_machine(), Views()
        await machine.start()
        await site.is_one_pool()
        await views.count(machine)
        (machine.folder / "slow").touch()
        await machine.reload()
        await views.count(machine)
        assert "no member took over" not in machine.log()


BLOCKING = """
import os, time
import gossip.blocking

site = gossip.blocking.App("site")
views = gossip.Entries[str, int]()
logins = site.limit("logins", 1000, per=3600)

@site.function(handover=views, serial=False)
def count(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]

def app(environ, start_response):
    start_response("200 OK", [])
    return [b"%d %d %d" % (os.getpid(), count.at_owner("home"), logins.take().remaining)]

if os.path.exists("slow"):
    time.sleep(11)  # longer than a blocking node otherwise gets at the exit
site.start(gossip.blocking.Node().start())
"""


@pytest.mark.cell(processes=3, seconds=30)
async def test_a_blocking_worker_waits_for_its_successor():
    async with site_with("gunicorn wsgi:app --bind unix:http") as site:
        machine = site.add_machine()
        (site.folder / "wsgi.py").write_text(BLOCKING)
        transport = httpx.AsyncHTTPTransport(uds=str(machine.folder / "http"))
        await machine.launch()
        async with httpx.AsyncClient(transport=transport) as client:

            async def get():
                response = await client.get("http://site/", timeout=SECONDS_MAX)
                return [*map(int, response.text.split())]

            await until(lambda: "Listening at" in machine.log(), SECONDS_MAX)
            old, *counts = await get()
            assert counts == [1, 999]
            (machine.folder / "slow").touch()
            machine.server.send_signal(signal.SIGHUP)
            await until(lambda: not runs(old), SECONDS_MAX)
            assert (await get())[1:] == [2, 998]


USED_UP = """
import contextlib, os
import fastapi, gossip, gossip.blocking, gossip._app.limits

gossip._app.limits.SUCCESSOR_SECONDS = 3600  # so a wait ends with a warning
os.environ["GOSSIP_SEEDS"] = "127.0.0.1"  # without seeds, such a server is refused

if "KIND" == "sync":
    site = gossip.blocking.App("site")
    logins = site.limit("logins", 1000, per=3600)
    site.start(gossip.blocking.Node(seeds=[]).start())

    def app(environ, start_response):
        logins.take()
        start_response("200 OK", [])
        return [b"%d" % os.getpid()]
else:
    site = gossip.App("site")
    logins = site.limit("logins", 1000, per=3600)

    @contextlib.asynccontextmanager
    async def lifespan(app):
        async with gossip.Node(seeds=[]) as node, site.run(node):
            yield

    app = fastapi.FastAPI(lifespan=lifespan)

    @app.get("/")
    async def take() -> int:
        await logins.take()
        return os.getpid()
"""


@pytest.mark.cell(processes=2, seconds=10)
@pytest.mark.parametrize("kind", ["sync", "asgi", "uvicorn.workers.UvicornWorker"])
async def test_the_only_worker_waits_for_no_successor_at_max_requests(kind):
    async with site_with(f"gunicorn one:app --bind unix:http --max-requests 1 -k {kind}") as site:
        machine = site.add_machine()
        (site.folder / "one.py").write_text(USED_UP.replace("KIND", kind))
        transport = httpx.AsyncHTTPTransport(uds=str(machine.folder / "http"))
        await machine.launch()
        async with httpx.AsyncClient(transport=transport) as client:
            await until(lambda: "Listening at" in machine.log(), SECONDS_MAX)
            worker = int((await client.get("http://site/", timeout=SECONDS_MAX)).text)
            await until(lambda: not runs(worker), SECONDS_MAX)
        assert not re.search("did not (drain|end) within", machine.log())
