"""Entries outlive the workers of real servers, although the new ones are slow or mistaken."""

import os
import re
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager
from http.client import HTTPConnection

import pytest

from gossip._app import limits
from gossip._host.gunicorn_master import children_of
from tests.support.processes import need, running
from tests.support.waiting import fault_lasts, until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.sockets(runs=1),
    pytest.mark.usefixtures("gossip_isolated"),
]

COMMON = """
import os
os.environ.pop("_GOSSIP_ISOLATED", None)  # the workers of a test's pool await no successor
"""

FLASK = """
import flask, gossip.blocking, gossip.contrib.flask

site = gossip.blocking.App("site")
views = gossip.Entries[str, int]()

@site.function(handover=views, serial=None if os.path.exists("mistake") else True)
def count(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]

app = flask.Flask(__name__)
gossip.contrib.flask.init_app(app, site)

@app.get("/<page>")
def view(page):
    try:
        return str(count.at_owner(page))
    except gossip.UnavailableError as error:
        return str(error)
"""

FASTAPI = """
import asyncio, signal, time
from contextlib import asynccontextmanager
import fastapi, gossip
from gossip.contrib.fastapi import lifespan

previous = signal.getsignal(signal.SIGTERM)
signal.signal(signal.SIGTERM, lambda *arguments: previous(*arguments))

while os.path.exists("slow import"):
    print("imports", flush=True)
    time.sleep(0.2)

site = gossip.App("site")
views = gossip.Entries[str, int]()

@site.function(handover=views)
async def count(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]

@asynccontextmanager
async def start(app):
    async with lifespan(gossip.Node, site)(app):
        if os.path.exists("slow lifespan"):
            print(f"hangs: {os.getpid()}", flush=True)
            await asyncio.Event().wait()
        yield

app = fastapi.FastAPI(lifespan=start)

@app.get("/{page}")
async def view(page: str) -> int:
    return await count.at_owner(page)
"""
UVICORN = "uvicorn --fd FD --workers 2 --timeout-worker-healthcheck 20"
STARTED = "Application startup complete"
PAGES = 20


@contextmanager
def serving(folder, command, program):
    (folder / "views.py").write_text(COMMON + program)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        (folder / "log").open("a") as log,
        running(
            *(sys.executable, "-m", *command.replace("FD", str(listener.fileno())).split()),
            "views:app",
            cwd=folder,
            stdout=log,
            stderr=subprocess.STDOUT,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        ) as server,
    ):
        server.address = listener.getsockname()
        server.log = (folder / "log").read_text
        yield server


def count_all(server):
    """Returns the distinct responses."""
    responses = set()
    for page in range(PAGES):
        connection = HTTPConnection(*server.address, timeout=60)
        connection.request("GET", f"/{page}")
        responses.add(connection.getresponse().read().decode())
        connection.close()
    return responses


async def while_serving(server, condition):
    def holds():
        assert server.poll() is None, server.log()
        return condition()

    await until(holds, 100, every=0.1)


async def until_logged(server, text, times=1):
    await while_serving(server, lambda: server.log().count(text) >= times)


@pytest.mark.parametrize("kind", ["gevent", "sync"])
async def test_a_refused_declaration_in_a_reload_of_gunicorn_keeps_the_entries(tmp_path, kind):
    async def reload():
        old = {*children_of(server.pid)}
        server.send_signal(signal.SIGHUP)
        await while_serving(server, lambda: old.isdisjoint(children_of(server.pid)))

    need("gunicorn", "flask", "gevent")
    with serving(tmp_path, f"gunicorn --bind fd://FD -k {kind}", FLASK) as server:
        assert count_all(server) == {"1"}
        (tmp_path / "mistake").touch()
        await reload()
        assert all("Give it serial=True" in each for each in count_all(server))
        (tmp_path / "mistake").unlink()
        await reload()
        assert count_all(server) == {"2"}


async def test_the_last_worker_of_uvicorn_waits_for_one_that_still_imports(tmp_path):
    need("uvicorn", "fastapi")
    with serving(tmp_path, UVICORN, FASTAPI) as server:
        await until_logged(server, STARTED, 2)
        assert count_all(server) == {"1"}
        first, last = map(int, re.findall(r"Started server process \[(\d+)", server.log()))
        (tmp_path / "slow import").touch()
        os.kill(first, signal.SIGTERM)
        await until_logged(server, "imports")
        os.kill(last, signal.SIGTERM)
        await until_logged(server, "Waiting for application shutdown", 2)
        await fault_lasts(limits.SUCCESSOR_SECONDS + 1)
        (tmp_path / "slow import").unlink()
        await until_logged(server, "Application shutdown complete", 2)
        assert count_all(server) == {"2"}


async def test_a_new_worker_of_uvicorn_that_is_killed_in_its_start_has_no_entries(tmp_path):
    need("uvicorn", "fastapi")
    with serving(tmp_path, UVICORN, FASTAPI) as server:
        await until_logged(server, STARTED, 2)
        assert count_all(server) == {"1"}
        (tmp_path / "slow lifespan").touch()
        server.send_signal(signal.SIGTTIN)
        await until(lambda: re.search(r"hangs: \d+\n", server.log()), every=0.1)
        os.kill(int(re.findall(r"hangs: (\d+)", server.log())[0]), signal.SIGKILL)
        assert count_all(server) == {"2"}
