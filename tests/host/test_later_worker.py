"""A worker of uvicorn that replaces another one must not harm those that serve."""

import os
import re
import signal
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.support.processes import need, running
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.sockets(runs=1)]

PROGRAM = """
import os, pathlib, signal
import fastapi, gossip, gossip._store.limits
from gossip.contrib.fastapi import lifespan

gossip._store.limits.STORE_OPEN_SECONDS = 1
if pathlib.Path("store").exists():
    os.environ["GOSSIP_STORE"] = pathlib.Path("store").read_text()

def start(app):
    previous = signal.getsignal(signal.SIGTERM)
    signal.signal(signal.SIGTERM, lambda *arguments: previous(*arguments))
    return lifespan(gossip.Node)(app)

app = fastapi.FastAPI(lifespan=start)
"""
SERVERS = {
    "uvicorn": "uvicorn --uds http --workers 2 --timeout-worker-healthcheck 20",
    "gunicorn": "gunicorn --bind unix:http --workers 2 -k uvicorn.workers.UvicornWorker",
}
DOWN, WRONG = "postgresql:///site?host=/nonexistent", "/dev/null/store"
STARTED = "Application startup complete"


@contextmanager
def serving(folder, name):
    need("uvicorn", "gunicorn", "fastapi", "psycopg")
    (folder / "views.py").write_text(PROGRAM)
    with (
        (folder / "log").open("a") as log,
        running(
            *(sys.executable, "-m", *SERVERS[name].split(), "views:app"),
            env=os.environ | {"PYTHONSAFEPATH": "", "HOME": str(folder)},
            cwd=folder,
            stdout=log,
            stderr=subprocess.STDOUT,
            start_new_session=True,
        ) as server,
    ):
        server.log = (folder / "log").read_text
        yield server


async def until_logged(server, text, times):
    def is_logged():
        assert server.poll() is None, server.log()
        return server.log().count(text) >= times

    await until(is_logged, 100, every=0.1)


async def replace_worker(server, folder, store):
    await until_logged(server, STARTED, 2)
    (folder / "store").write_text(store)
    os.kill(int(re.findall(r"Started server process \[(\d+)", server.log())[0]), signal.SIGKILL)


@pytest.mark.parametrize("name", SERVERS)
async def test_an_unreachable_store_ends_only_the_new_worker(gossip_isolated, tmp_path, name):
    with serving(tmp_path, name) as server:
        await replace_worker(server, tmp_path, DOWN)
        await until_logged(server, "Application startup failed", 2)
        (tmp_path / "store").unlink()
        await until_logged(server, STARTED, 3)
        assert "Shutting down" not in server.log()


async def test_a_wrong_setting_still_ends_the_server(gossip_isolated, tmp_path):
    with serving(tmp_path, "gunicorn") as server:
        await replace_worker(server, tmp_path, WRONG)
        await until(lambda: server.poll() is not None, 100, every=0.1)


@pytest.mark.parametrize("name", SERVERS)
async def test_the_first_workers_still_end_the_server(gossip_isolated, tmp_path, name):
    (tmp_path / "store").write_text(DOWN)
    with serving(tmp_path, name) as server:
        await until(lambda: server.poll() is not None, 100, every=0.1)
        assert "Application startup failed" in server.log()
