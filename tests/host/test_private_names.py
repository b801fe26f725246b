"""The names of other libraries that have no public form, and whose loss would be silent.

Each test asks the real library. The weekly stage `newest` runs them with the newest releases.
"""

import json
import os
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager

import pytest

from tests.support.nodes import SECONDS_MAX
from tests.support.processes import need, running

pytestmark = [pytest.mark.slow, pytest.mark.sockets(runs=1)]

COMMON = """
import json, os, signal
from gossip._host import gunicorn, gunicorn_master, later_worker, main_thread, master, web_servers

def report(look):
    try:
        seen = look()
    except Exception as error:
        seen = repr(error)
    os.write(1, json.dumps(seen).encode() + b"\\n")

def wrap_handler(number):
    previous = signal.getsignal(number)
    signal.signal(number, lambda *arguments: previous(*arguments))
"""

ASGI = """
is_imported_by_worker = web_servers.is_in_worker()

def look():
    return {
        "requests": main_thread.uvicorn_server().server_state.total_requests,
        "master": gunicorn_master.process_id() or master.uvicorn_master(),
        "is later": later_worker._starting_server() is not None,
        "may be killed": later_worker.may_be_killed(),
        "is imported by worker": is_imported_by_worker,
        "is in lifespan": web_servers.uvicorn.LIFESPAN_MODULE in web_servers._callers(),
    }

async def app(scope, receive, send):
    wrap_handler(signal.SIGTERM)
    report(look)
"""

WSGI = """
def look():
    return [gunicorn_master.current_worker().age, gunicorn_master.process_id()]

if os.environ["WHEN"] == "import":
    wrap_handler(signal.SIGUSR1)
    report(look)

def app(environment, respond):
    report(look)
    respond("200 OK", [])
    return []
"""

HOOKS = """
gunicorn.call_before_fork(lambda: report(lambda: "forks"))
web_servers.call_at_start(lambda attach: report(lambda: "serves"))
app = print
"""


@contextmanager
def serving(folder, command, program, **variables):
    """Yields the server. Its `seen()` returns the next report of a worker."""
    need(command.split()[0])
    (folder / "probe.py").write_text(COMMON + program)
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        running(
            *(sys.executable, "-m", *command.replace("FD", str(listener.fileno())).split()),
            "probe:app",
            env=os.environ | variables,
            cwd=folder,
            pass_fds=[listener.fileno()],
            start_new_session=True,
        ) as server,
    ):
        server.address = listener.getsockname()
        server.seen = lambda: json.loads(server.stdout.readline())
        yield server


@pytest.mark.parametrize(
    ("command", "kills"),
    [
        ("uvicorn --fd FD --timeout-worker-healthcheck 60", True),
        ("gunicorn --bind fd://FD --worker-class uvicorn.workers.UvicornWorker", False),
    ],
    ids=["uvicorn", "gunicorn"],
)
def test_a_worker_of_uvicorn_finds_its_server_behind_another_handler(tmp_path, command, kills):
    with serving(tmp_path, f"{command} --workers 2", ASGI) as server:
        first = {
            "requests": 0,
            "master": server.pid,
            "is later": False,
            "may be killed": False,
            "is imported by worker": True,
            "is in lifespan": True,
        }
        assert [server.seen(), server.seen()] == [first, first]
        server.send_signal(signal.SIGTTIN)
        assert server.seen() == first | {"is later": True, "may be killed": kills}


def test_a_lone_server_of_uvicorn_has_no_master(tmp_path):
    with serving(tmp_path, "uvicorn --fd FD", ASGI) as server:
        assert server.seen()["master"] is None


@pytest.mark.parametrize("when", ["import", "request"])
@pytest.mark.parametrize("kind", ["sync", "gthread", "gevent"])
def test_a_worker_of_gunicorn_finds_itself_and_its_master_without_a_hook(tmp_path, kind, when):
    if kind == "gevent":
        need("gevent")
    with (
        serving(tmp_path, f"gunicorn --bind fd://FD -k {kind}", WSGI, WHEN=when) as server,
        socket.create_connection(server.address) as client,
    ):
        client.sendall(b"GET / HTTP/1.0\r\n\r\n")
        assert server.seen() == [1, server.pid]


def test_gunicorn_calls_our_hooks(tmp_path):
    with serving(tmp_path, "gunicorn --bind fd://FD --preload", HOOKS) as server:
        assert server.seen() == "forks"
        assert server.seen() == "serves"


def library_path(name):
    """ddtrace would load its plug-in into each test run, and setproctitle changes each gunicorn. So
    they are installed in a folder of their own."""
    if not (folder := os.environ.get("GOSSIP_TEST_LIBRARIES")):
        pytest.skip(f"needs GOSSIP_TEST_LIBRARIES, from `pip install --target FOLDER {name}`")
    return os.pathsep.join(filter(None, [os.environ.get("PYTHONPATH"), folder]))


def test_the_master_of_gunicorn_is_known_by_its_title(tmp_path):
    variables = {"WHEN": "import", "PYTHONPATH": library_path("setproctitle")}
    with serving(tmp_path, "gunicorn --bind fd://FD", WSGI, **variables) as server:
        assert server.seen() == [1, server.pid]
        with open(f"/proc/{server.pid}/cmdline") as title:
            assert "probe:app]" in title.read()


def run(program, **variables):
    command = sys.executable, "-uc", program
    environment = os.environ | variables
    done = subprocess.run(
        command, env=environment, stdout=subprocess.PIPE, text=True, timeout=6 * SECONDS_MAX
    )
    return done.stdout.splitlines(), done.returncode


DDTRACE = """
import ddtrace
import asyncio, signal, uvicorn, gossip

class Server(uvicorn.Server):
    async def main_loop(self):
        signal.raise_signal(signal.SIGTERM)
        await super().main_loop()

class Node(gossip.Node):
    async def leave(self, **options):
        await super().leave(**options)
        print("left")

async def main():
    async with Node():
        await Server(uvicorn.Config(lambda scope: None, port=0, lifespan="off", ws="none")).serve()

assert callable(signal.getsignal(signal.SIGTERM))
asyncio.run(main())
"""


def test_a_node_leaves_before_the_real_ddtrace_kills_the_process(gossip_isolated, tmp_path):
    offline = {
        "DD_TRACE_AGENT_URL": f"unix://{tmp_path}/agent",
        "DD_INSTRUMENTATION_TELEMETRY_ENABLED": "0",
        "DD_REMOTE_CONFIGURATION_ENABLED": "0",
        "DD_CRASHTRACKING_ENABLED": "0",
    }
    outcome = run(DDTRACE, PYTHONPATH=library_path("ddtrace"), **offline)
    assert outcome == (["left"], -signal.SIGTERM)


NAMES = {
    "rq": """
from rq import Worker
from gossip._host.rq import _ENDINGS
print(all(hasattr(Worker, name) for name in {"main_work_horse"}.union(*_ENDINGS)))
""",
    "django": """
import django.conf, django.test.utils
django.conf.settings.configure()
django.test.utils.setup_test_environment()
from gossip.contrib.django._setup import _Django
print(_Django().is_testing())
""",
    "anyio": """
import anyio
from gossip._host.cancellation import _shield_from_anyio
async def main():
    print(isinstance(_shield_from_anyio(), anyio.CancelScope))
anyio.run(main)
""",
}


@pytest.mark.parametrize("library", NAMES)
def test_a_library_still_has_the_names_that_we_look_for(library):
    need(library)
    assert run(NAMES[library]) == (["True"], 0)
