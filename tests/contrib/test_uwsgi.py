"""Reloads and stops of a real uWSGI."""

import asyncio
import os
import sys
from pathlib import Path

import httpx
import pytest

import gossip
from tests.support.nodes import SECONDS_MAX
from tests.support.processes import need, running
from tests.support.waiting import until

pytestmark = [
    pytest.mark.sockets(runs=1),
    pytest.mark.slow,
    pytest.mark.usefixtures("gossip_isolated"),
]

SITE = """
import os, pathlib, time
import gossip.blocking, gossip._app.limits

gossip._app.limits.SUCCESSOR_SECONDS = 3600  # so a wait ends with a warning
site = gossip.blocking.App("site")
views = gossip.Entries[str, int]()

@site.function(handover=views, timeout=100, serial=False)
def count(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]

def application(environ, start_response):
    start_response("200 OK", [])
    return [b"%d" % sum(map(count.at_owner, "abcdefghij"))]

def serve_late():
    # uWSGI already counts this worker as ready, and goes on to stop the next.
    while os.path.exists("hold"):
        time.sleep(0.02)
    serve()
    pathlib.Path(f"serves-{os.getpid()}").touch()

(node := gossip.ProcessNode()).add(site)
serve, node._runner.serve = node._runner.serve, serve_late
"""


async def test_a_chain_reload_keeps_the_state_and_a_stop_waits_for_no_successor(tmp_path):
    need("pyuwsgi")
    (tmp_path / "wsgi.py").write_text(SITE)
    (chain := tmp_path / "chain").touch()
    (log := tmp_path / "log").touch()
    options = "--master --die-on-term --workers 2 --lazy-apps --touch-chain-reload chain"
    options += " --http-socket ./http --wsgi-file wsgi.py --logto log"
    variables = os.environ | {"PYTHONPATH": str(Path(gossip.__file__).parents[1])}
    del variables["_GOSSIP_ISOLATED"]  # with it, no worker would wait
    command = sys.executable, "-c", "import pyuwsgi; pyuwsgi.run()", *options.split()
    transport = httpx.AsyncHTTPTransport(uds=str(tmp_path / "http"))

    def have_served(workers):
        return until(lambda: len([*tmp_path.glob("serves-*")]) == workers, SECONDS_MAX, 0.05)

    with running(*command, cwd=tmp_path, env=variables, start_new_session=True) as server:
        async with httpx.AsyncClient(transport=transport, timeout=SECONDS_MAX) as client:
            await have_served(2)
            assert (await client.get("http://site/")).text == "10"
            (tmp_path / "hold").touch()
            os.utime(chain, (later := chain.stat().st_mtime + 10, later))
            await until(lambda: log.read_text().count("Gracefully killing") == 2, SECONDS_MAX, 0.05)
            (tmp_path / "hold").unlink()
            await have_served(4)
            assert (await client.get("http://site/")).text == "20"
        server.terminate()
        await asyncio.to_thread(server.wait, SECONDS_MAX)
    assert "no member took over" in log.read_text()
    assert "did not drain" not in log.read_text()


OWN_NODE = """
import gossip.blocking

site = gossip.blocking.App("site")
views = gossip.Entries[str, int]()

@site.function(handover=views, serial=False)
def count(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]

site.start(gossip.blocking.Node().start())

def application(environ, start_response):
    start_response("200 OK", [])
    yield b"%d" % sum(map(count.at_owner, "abcdefghij"))
    if environ["PATH_INFO"] == "/export":
        raise ConnectionError("the database is gone")
"""


@pytest.mark.parametrize("path", ["/", "/export"])
async def test_a_worker_hands_over_at_its_stop_although_a_request_has_raised(tmp_path, path):
    need("pyuwsgi")
    (tmp_path / "wsgi.py").write_text(OWN_NODE)
    options = "--master --die-on-term --lazy-apps --http-socket ./http --wsgi-file wsgi.py"
    variables = os.environ | {"PYTHONPATH": str(Path(gossip.__file__).parents[1])}
    command = sys.executable, "-c", "import pyuwsgi; pyuwsgi.run()", *options.split()
    transport = httpx.AsyncHTTPTransport(uds=str(tmp_path / "http"))
    site = gossip.App("site")
    views = gossip.Entries[str, int]()

    @site.function(handover=views, serial=False)
    def count(page: str) -> int:
        views[page] = views.get(page, 0) + 1
        return views[page]

    async with gossip.Node("other") as other, site.run(other):
        events = other.events(gossip.MemberLeft, gossip.MemberFailed, snapshot=False)
        with running(*command, cwd=tmp_path, env=variables, start_new_session=True) as server:
            await other.wait_for(2, timeout=SECONDS_MAX)
            async with httpx.AsyncClient(transport=transport, timeout=SECONDS_MAX) as client:
                assert (await client.get(f"http://site{path}")).text == "10"
            server.terminate()
            await asyncio.to_thread(server.wait, SECONDS_MAX)
        assert isinstance(await events.get(timeout=SECONDS_MAX), gossip.MemberLeft)
        assert views.local == dict.fromkeys("abcdefghij", 1)
