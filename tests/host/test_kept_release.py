"""The workers of a preloading master run its release, whatever is on the disk by then."""

import json
import os
import shutil
import signal
import sys
from contextlib import suppress
from pathlib import Path

import httpx
import pytest

import gossip
from bench.reports import preload_costs
from tests.support.processes import need, running
from tests.support.waiting import until

pytestmark = [
    pytest.mark.slow,
    pytest.mark.sockets(runs=1),
    pytest.mark.usefixtures("gossip_isolated"),
]

SECONDS = 60
COMMON = """
import json, os, sys
import gossip

def report():
    import gossip.contrib.httpx, gossip.catalog  # as the views of Django do, after the fork
    master = sys.modules.get("gossip._host.kept_release")
    found = {"pid": os.getpid(), "keeps": bool(master), "has_new": hasattr(gossip, "brand_new")}
    return found | {"count": count("home")}
"""
WSGI = """
import gossip.blocking
site, views = gossip.blocking.App("site"), gossip.Entries[str, int]()

@site.function(handover=views, serial=True, timeout=60)
def add(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]

count = add.at_owner
(node := gossip.ProcessNode()).add(site)

def application(environ, start_response):
    start_response("200 OK", [])
    return [json.dumps(report()).encode()]
"""
FASTAPI = """
from fastapi import FastAPI
from gossip.contrib.fastapi import lifespan
site, views = gossip.App("site"), gossip.Entries[str, int]()

@site.function(handover=views, timeout=60)
async def add(page: str) -> int:
    views[page] = views.get(page, 0) + 1
    return views[page]

count = add.blocking.at_owner
application = FastAPI(lifespan=lifespan(lambda: gossip.Node(), site))
application.get("/")(report)
"""
GUNICORN = "-m", "gunicorn", "--timeout=90", "--bind=unix:http", "wsgi"
UWSGI = "-c", "import pyuwsgi; pyuwsgi.run()", "--master", "--http-socket=./http", "--module=wsgi"


def install_another_release(package):
    """No file of it can be imported, and some modules have gone."""
    for file in package.rglob("*.so"):
        file.unlink()
    for file in package.rglob("*.py"):
        file.write_text("raise SystemExit('a module of the next release')")
    shutil.rmtree(package / "catalog")
    (package / "brand_new.py").touch()


async def ask(folder):
    async def attempt():
        with suppress(httpx.TransportError):
            return (await client.get("http://site/")).raise_for_status().json()

    transport = httpx.AsyncHTTPTransport(uds=str(folder / "http"))
    async with httpx.AsyncClient(transport=transport, timeout=SECONDS) as client:
        return await until(attempt, SECONDS, every=0.1)


def server(folder, program, *arguments):
    need("gunicorn", "pyuwsgi", "fastapi")
    shutil.copytree(Path(gossip.__file__).parent, folder / "gossip")
    (folder / "wsgi.py").write_text(COMMON + program)
    variables = os.environ | {"PYTHONPATH": str(folder), "HOME": str(folder)}
    del variables["_GOSSIP_ISOLATED"]  # with it, no worker would wait for its successor
    return running(sys.executable, *arguments, cwd=folder, env=variables, start_new_session=True)


@pytest.mark.parametrize(
    ("program", "options"), [(WSGI, ()), (FASTAPI, ("-k", "asgi"))], ids=["wsgi", "fastapi"]
)
async def test_a_reload_of_gunicorn_after_an_upgrade_keeps_the_release_and_the_entries(
    tmp_path, program, options
):
    with server(tmp_path, program, *GUNICORN, "--preload", *options) as master:
        old = await ask(tmp_path)
        install_another_release(tmp_path / "gossip")
        master.send_signal(signal.SIGHUP)
        await until(lambda: not Path(f"/proc/{old['pid']}").exists(), SECONDS, every=0.1)
        new = await ask(tmp_path)
        assert (new["count"], new["has_new"], master.poll()) == (2, False, None)


async def test_a_worker_that_uwsgi_replaces_after_an_upgrade_serves(tmp_path):
    with server(tmp_path, WSGI, *UWSGI):
        old = await ask(tmp_path)
        install_another_release(tmp_path / "gossip")
        os.kill(old["pid"], signal.SIGKILL)
        await until(lambda: not Path(f"/proc/{old['pid']}").exists(), SECONDS, every=0.1)
        new = await ask(tmp_path)
        assert (new["count"], new["has_new"]) == (1, False)


@pytest.mark.parametrize("command", [GUNICORN, (*UWSGI, "--lazy-apps")], ids=["gunicorn", "uwsgi"])
async def test_a_worker_without_such_a_master_keeps_nothing_even_if_it_forks(tmp_path, command):
    with server(tmp_path, WSGI + "os.fork() or os._exit(0)", *command):
        assert not (await ask(tmp_path))["keeps"]


def test_the_workers_share_what_their_master_keeps():
    preload_costs.measure("plain")  # writes the bytecode
    plain, keeps = map(preload_costs.measure, ["plain", "keeps"])
    assert keeps["its own memory, MB"] - plain["its own memory, MB"] < keeps["master, MB"] / 2


def test_a_master_starts_no_thread_and_imports_no_package_that_gevent_would_patch():
    program = """
import json, os, sys, gossip
from gossip._host.kept_release import keep_release
keep_release()
print(json.dumps([len(os.listdir("/proc/self/task")), [*sys.modules]]))
"""
    with running(sys.executable, "-c", program) as master:
        threads, modules = json.load(master.stdout)
    assert threads == 1
    assert not {"urllib3", "psycopg", "aiohttp", "django"} & {*modules}
