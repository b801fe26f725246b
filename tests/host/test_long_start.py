"""Workers of real servers wait for their pool longer than their masters' timeouts allow."""

import os
import signal
import socket
import subprocess
import sys
from contextlib import asynccontextmanager

import pytest

from gossip._host.gunicorn_master import children_of
from tests.support.processes import need, running
from tests.support.waiting import fault_lasts, until

pytestmark = [pytest.mark.sockets(runs=1), pytest.mark.usefixtures("gossip_isolated")]

NAME_SERVER = """
import os, socket
import gossip

def getaddrinfo(host, *arguments, real=socket.getaddrinfo, **options):
    is_pool = str(host).startswith("pool")
    if is_pool and not os.path.exists("dns"):
        raise socket.gaierror(socket.EAI_AGAIN, "down")
    return real("127.0.0.1" if is_pool else host, *arguments, **options)

socket.getaddrinfo = getaddrinfo
"""
PROGRAMS = {
    "asgi": """
from fastapi import FastAPI
from gossip.contrib.fastapi import lifespan
app = FastAPI(lifespan=lifespan(gossip.Node, gossip.App("site")))
""",
    "default": """
del os.environ["GOSSIP_SEED_WAIT"]
os.environ["GOSSIP_SEEDS"] = "pool.example"
from fastapi import FastAPI
from gossip.contrib.fastapi import lifespan
site = gossip.App("site")
@site.function()
async def echo(text: str) -> str:
    return text
app = FastAPI(lifespan=lifespan(gossip.Node, site))
""",
    "wsgi": """
node = gossip.ProcessNode()
def app(environment, respond):
    respond("200 OK", [])
    return []
""",
    "flags": """
del os.environ["GOSSIP_SEED_WAIT"]
os.environ.pop("_GOSSIP_ISOLATED", None)
node = gossip.ProcessNode(state=True, seeds=["pool.example"])
def app(environment, respond):
    respond("200 OK", [])
    return []
""",
    "flags_at_import": """
from flags import app, node
node.get().state.shared.setdefault("flag", b"off")
""",
    "slow": """
import threading
from wsgi import app, node
node.get()
threading.Event().wait(6)
""",
    "in_request": """
def app(environment, respond):
    import gossip.blocking
    with gossip.blocking.Node():
        respond("200 OK", [])
    return []
""",
    "after_server": """
import asyncio, uvicorn

async def main():
    server = uvicorn.Server(uvicorn.Config(lambda scope: None, port=0, lifespan="off", ws="none"))
    serving = asyncio.create_task(server.serve())
    while not server.started:
        await asyncio.sleep(0.01)
    server.should_exit = True
    await serving
    async with gossip.Node():
        pass

asyncio.run(main())
""",
    "script": """
import signal
signal.signal(signal.SIGTERM, lambda *_: None)
import gossip.blocking
gossip.blocking.Node().start()
""",
}
VARIABLES = {"GOSSIP_SEEDS": "pool", "GOSSIP_SEED_WAIT": "1", "PYTHONSAFEPATH": ""}
TIMEOUT = 12  # enough for the imports on a busy machine
GUNICORN = f"gunicorn --preload --workers 2 --timeout {TIMEOUT} --bind fd://FD"
UVICORN = f"uvicorn --workers 2 --timeout-worker-healthcheck {TIMEOUT} --fd FD"
SERVERS = {
    "gunicorn": f"{GUNICORN} wsgi:app",
    "gunicorn with uvicorn": f"{GUNICORN} -k uvicorn.workers.UvicornWorker asgi:app",
    "uvicorn": f"{UVICORN} asgi:app",
    "an app without the setting": f"{GUNICORN} -k uvicorn.workers.UvicornWorker default:app",
    "uvicorn with ProcessNode": f"{UVICORN} --interface wsgi --lifespan off wsgi:app",
}


async def until_waiting(server, workers):
    def are_waiting():
        assert server.poll() is None, server.log()
        return server.log().count("until the name server") >= workers

    await until(are_waiting, 50, every=0.05)


@asynccontextmanager
async def waiting(folder, command, workers=2):
    for name in "gunicorn", "uvicorn", "fastapi":
        need(name)
    for name, text in PROGRAMS.items():
        (folder / f"{name}.py").write_text(NAME_SERVER + text)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        (folder / "log").open("a") as log,
        running(
            *(sys.executable, "-m", *command.replace("FD", str(listener.fileno())).split()),
            env=os.environ | VARIABLES,
            cwd=folder,
            stdout=log,
            stderr=subprocess.STDOUT,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        ) as server,
        socket.create_connection(listener.getsockname(), timeout=30) as server.client,
    ):
        server.log = (folder / "log").read_text
        server.client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        await until_waiting(server, workers)
        yield server


def assert_no_response(server):
    server.client.setblocking(False)
    with pytest.raises(BlockingIOError):
        server.client.recv(1)
    server.client.settimeout(30)


@pytest.mark.slow
@pytest.mark.parametrize("name", [*SERVERS][:4])
async def test_workers_outlast_their_masters_timeout_and_then_serve(tmp_path, name):
    # This starts gunicorn's timeout at the fork, as its releases before 22 do.
    (tmp_path / "gunicorn.conf.py").write_text("def post_fork(_, worker): worker.notify()")
    async with waiting(tmp_path, SERVERS[name]) as server:
        await fault_lasts(TIMEOUT + 3)
        assert_no_response(server)
        (tmp_path / "dns").touch()
        assert server.client.recv(4) == b"HTTP"
        log = server.log()
        assert log.count("Booting worker" if "gunicorn" in name else "Started server") == 2, log


@pytest.mark.slow
@pytest.mark.parametrize("program", ["flags", "flags_at_import"])
@pytest.mark.parametrize(
    "command",
    [GUNICORN.replace("--preload ", ""), f"{UVICORN} --interface wsgi --lifespan off"],
    ids=["gunicorn", "uvicorn"],
)
async def test_two_workers_with_shared_records_wait_for_the_pool(tmp_path, command, program):
    async with waiting(tmp_path, f"{command} {program}:app") as server:
        await fault_lasts(3)
        assert_no_response(server)
        (tmp_path / "dns").touch()
        assert server.client.recv(4) == b"HTTP"


@pytest.mark.slow
async def test_the_wait_does_not_start_gunicorns_timeout_for_a_slow_import(tmp_path):
    async with waiting(tmp_path, "gunicorn --timeout 3 --bind fd://FD slow:app", 1) as server:
        (tmp_path / "dns").touch()
        assert server.client.recv(4) == b"HTTP"
        assert server.log().count("Booting worker") == 1, server.log()


@pytest.mark.slow
async def test_a_worker_that_waits_in_its_first_request_outlasts_gunicorns_timeout(tmp_path):
    command = f"gunicorn --preload --timeout {TIMEOUT} --bind fd://FD in_request:app"
    async with waiting(tmp_path, command, 1) as server:
        await fault_lasts(TIMEOUT + 3)
        (tmp_path / "dns").touch()
        assert server.client.recv(12) == b"HTTP/1.0 200"
        assert server.log().count("Booting worker") == 1, server.log()


@pytest.mark.parametrize(
    "name", [pytest.param(x, marks=() if x == "gunicorn" else pytest.mark.slow) for x in SERVERS]
)
async def test_sigterm_ends_waiting_workers_before_they_serve(tmp_path, name):
    async with waiting(tmp_path, SERVERS[name]) as server:
        server.terminate()
        assert server.wait(20) == 0, server.log()
        assert server.log().count("was stopped while it waited for its pool\n") == 2
        assert_no_response(server)


@pytest.mark.slow
@pytest.mark.parametrize("name", [*SERVERS][:2])
async def test_a_reload_of_waiting_workers_does_not_end_gunicorn(tmp_path, name):
    async with waiting(tmp_path, SERVERS[name]) as server:
        server.send_signal(signal.SIGHUP)
        await until(lambda: server.log().count("was stopped while it waited") >= 2, every=0.05)
        await until_waiting(server, 4)
        await until(lambda: len(children_of(server.pid)) <= 2)
        assert "exited with code" not in server.log()
        assert_no_response(server)
        (tmp_path / "dns").touch()
        assert server.client.recv(4) == b"HTTP"


@pytest.mark.slow
async def test_sigterm_ends_the_wait_although_the_programs_handler_does_nothing(tmp_path):
    async with waiting(tmp_path, "script", workers=1) as program:
        program.terminate()
        assert program.wait(20) == 1
        assert "StartStoppedError" in program.log()


@pytest.mark.slow
async def test_a_server_that_has_ended_does_not_end_the_wait_of_a_later_node(tmp_path):
    async with waiting(tmp_path, "after_server", workers=1) as program:
        (tmp_path / "dns").touch()
        assert program.wait(20) == 0, program.log()
