"""A worker of gunicorn keeps the shared records through a reload, or warns that they are lost."""

import fcntl
import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

import gossip
import gossip.blocking
from gossip._admin.connect.manager import FILE_ACTION
from gossip._io.limits import RELOAD_SECONDS
from gossip._runtime.storage.lost_records import warn_if_lost
from gossip._serf.tags import STATE, encode_tags
from gossip.catalog import external_nodes, intention_store, kv
from gossip.members import Address, Member, Status
from gossip.servers.http.restore import UNFINISHED
from tests.support.nodes import own_loopback
from tests.support.processes import need, running
from tests.support.waiting import stall

WARNING = "this reload loses 1 shared record,"
UVICORN = "-k uvicorn.workers.UvicornWorker"
PATIENT = {"probe_interval": 60.0, "probe_timeout": 30.0, "silence_timeout": 0}

START = """
import fcntl, os, gossip
with open("imports") as lock:
    fcntl.flock(lock, fcntl.LOCK_SH)

def begin(node):
    flag = node.state.shared.setdefault("flag", b"%d" % os.getpid())
    os.write(2, b"serving %d %s\\n" % (os.getpid(), flag))
"""
ASGI = """
async def app(scope, receive, send):
    await receive()
    async with gossip.Node(**SETTINGS) as node:
        await send({"type": "lifespan.startup.complete"})
        begin(node)
        await receive()
    await at_shutdown()
    await send({"type": "lifespan.shutdown.complete"})

async def at_shutdown():
    pass
"""
LATE_NODE = """
async def at_shutdown():
    async with gossip.Node(**SETTINGS):
        os.write(2, b"the late node runs\\n")
"""
WSGI = """
import flask
from gossip.contrib.flask import init_app, node
app = flask.Flask("flags")
app.config.update({f"GOSSIP_{name.upper()}": value for name, value in SETTINGS.items()})
init_app(app)
"""
HOOK = """
def post_worker_init(worker):
    run = worker.run

    def begin_and_run():
        import flags
        if hasattr(flags, "node"):
            flags.begin(flags.node.get())
        run()

    worker.run = begin_and_run
"""


def wait_until(condition):
    for _ in range(1200):
        if condition():
            return
        stall(0.1)
    raise AssertionError("the condition never held")


class Server:
    def __init__(self, folder, stack):
        self.folder = folder
        self.settings = PATIENT | {"state": True, "bind": own_loopback()}
        self._stack = stack

    def start(self, options, workers=1, ending="", **settings):
        program = START + (ASGI if options == UVICORN else WSGI) + ending
        (self.folder / "flags.py").write_text(f"SETTINGS = {self.settings | settings}\n{program}")
        (self.folder / "gunicorn.conf.py").write_text(HOOK)
        (self.folder / "imports").touch()
        command = f"-m gunicorn -b 127.0.0.1:0 -w {workers} --timeout 300 {options} flags:app"
        paths = {
            "PYTHONPATH": str(Path(gossip.__file__).parents[1]),
            "HOME": str(self.folder),
            "XDG_RUNTIME_DIR": str(self.folder),
        }
        server = running(
            *(sys.executable, *command.split()),
            cwd=self.folder,
            env=os.environ | paths,
            stdout=self._stack.enter_context((self.folder / "log").open("a")),
            stderr=subprocess.STDOUT,
            start_new_session=True,
        )
        self.master = self._stack.enter_context(server)
        wait_until(lambda: len(self.flags()) == workers)

    def log(self):
        return (self.folder / "log").read_text()

    def flags(self):
        """The flag that each worker had at its start, by process ID."""
        lines = self.log().splitlines()
        return dict(line.split()[1:] for line in lines if line.startswith("serving "))

    def reload(self, import_seconds=None):
        """Holds the new workers for that time, or else until the old ones have ended. Returns
        whether the flag is kept."""
        old = self.flags()

        def have_ended():
            return not any(Path("/proc", pid).exists() for pid in old)

        with (self.folder / "imports").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            self.master.send_signal(signal.SIGHUP)
            stall(import_seconds) if import_seconds else wait_until(have_ended)
        wait_until(lambda: len(self.flags()) == 2 * len(old) and have_ended())
        return {*self.flags().values()} == {*old.values()}


@pytest.fixture
def server(tmp_path):
    need("gunicorn", "flask", "gevent")
    with ExitStack() as stack:
        yield (server := Server(tmp_path, stack))
        print(server.log())  # pytest shows it if the test has failed
        assert "Traceback" not in server.log()


@pytest.mark.slow
@pytest.mark.sockets
class TestUnderGunicorn:
    @pytest.mark.parametrize(
        ("options", "workers"), [(UVICORN, 1), (UVICORN, 3), ("", 2), ("-k gevent", 1)]
    )
    def test_old_workers_stay_until_a_new_one_has_the_records(self, server, options, workers):
        server.start(options, workers, bind=f"{server.settings['bind']} or free")
        began = time.monotonic()
        assert server.reload(import_seconds=3)
        assert time.monotonic() - began < RELOAD_SECONDS
        assert WARNING not in server.log()

    def test_a_reload_that_takes_too_long_loses_the_records_and_warns(self, server):
        shorter = "import gossip._io.limits\ngossip._io.limits.RELOAD_SECONDS = 2\n"
        server.start(UVICORN, 2, shorter, bind=f"{server.settings['bind']} or free")
        assert not server.reload()
        assert 1 <= server.log().count(WARNING) <= 2

    @pytest.mark.parametrize("needed", ["port", "name"])
    def test_a_worker_leaves_at_once_if_the_new_one_needs_its(self, server, needed):
        host = server.settings["bind"].partition(":")[0]
        settings = {"port": {"bind": f"{host}:7946"}, "name": {"name": "web"}}[needed]
        server.start(UVICORN, **{"bind": f"{host}:7946-7950"} | settings)
        began = time.monotonic()
        assert not server.reload()
        assert time.monotonic() - began < RELOAD_SECONDS
        assert WARNING in server.log()

    @pytest.mark.parametrize("setting", ["store", "state_path"])
    def test_saved_records_survive_a_reload_without_a_warning(self, server, setting):
        server.start(UVICORN, **{setting: str(server.folder / "saved")})
        assert server.reload()
        assert WARNING not in server.log()

    def test_a_member_that_stays_keeps_the_records_without_a_warning(self, server):
        with gossip.blocking.Node("other", **server.settings) as other:
            server.start(UVICORN, seeds=[str(other.address)])
            assert server.reload()
        assert WARNING not in server.log()

    def test_a_member_that_has_left_with_a_state_file_prevents_the_warning(self, server):
        saved = str(server.folder / "saved")
        with gossip.blocking.Node("other", state_path=saved, **server.settings) as other:
            server.start(UVICORN, seeds=[str(other.address)])
        server.reload()
        assert WARNING not in server.log()

    def test_a_node_starts_after_the_worker_has_closed_its_sockets(self, server):
        server.start(UVICORN, ending=LATE_NODE)
        server.master.terminate()
        wait_until(lambda: "Finished server process" in server.log())
        assert "the late node runs" in server.log()

    def test_a_server_that_stops_does_not_warn_although_a_worker_is_starting(self, server):
        server.start(UVICORN)
        [pid] = server.flags()
        with (server.folder / "imports").open() as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            server.master.send_signal(signal.SIGTTIN)
            wait_until(lambda: server.log().count("Booting worker") == 2)
            newer = server.log().rpartition("Booting worker with pid:")[2].split()[0]
            os.kill(int(newer), signal.SIGSTOP)  # or SIGTERM would end that worker first
            server.master.terminate()
            wait_until(lambda: f"Finished server process [{pid}]" in server.log())
        assert WARNING not in server.log()


@pytest.mark.parametrize(
    ("status", "host", "tags", "warns"),
    [
        (Status.ALIVE, "127.0.0.1", STATE, False),
        (Status.SUSPECT, "127.0.0.1", STATE, False),
        (Status.FAILED, "127.0.0.2", STATE, False),
        (Status.FAILED, "127.0.0.1", STATE, True),
        (Status.LEAVING, "127.0.0.1", STATE, True),
        (Status.LEFT, "127.0.0.1", STATE, True),
        (Status.LEFT, "127.0.0.2", STATE, False),
        (Status.ALIVE, "127.0.0.2", {}, True),
    ],
)
def test_a_member_that_may_keep_the_records_prevents_the_warning(caplog, status, host, tags, warns):
    other = Member("other", Address(host, 7946), encode_tags(tags), status, since=time.monotonic())
    warn_if_lost("web", "127.0.0.1", [other], ["flag"], age=60, workers=2)
    assert (WARNING in caplog.text) == warns


@pytest.mark.parametrize(("seconds_ago", "workers"), [(120, 2), (0, 1)])
def test_a_member_that_was_no_old_worker_prevents_the_warning(caplog, seconds_ago, workers):
    since = time.monotonic() - seconds_ago
    other = Member("other", Address("127.0.0.1", 1), encode_tags(STATE), Status.LEFT, since=since)
    warn_if_lost("web", "127.0.0.1", [other], ["flag"], age=60, workers=workers)
    assert not caplog.records


def test_the_records_of_agents_cause_no_warning(caplog):
    names = "INTENTION", "CHANGED", "SIGNED", "BOOTSTRAPPED", "OVERRIDE"
    keys = [getattr(intention_store, name) for name in names]
    keys += kv.KEY, external_nodes.EXTERNAL, UNFINISHED, FILE_ACTION
    warn_if_lost("web", "127.0.0.1", [], keys, age=60, workers=1)
    assert not caplog.records
