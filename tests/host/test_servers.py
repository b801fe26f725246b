"""Real servers report the events of a stop, in their order. A recorder stands for the node."""

import os
import signal
import socket
import subprocess
import sys
from contextlib import contextmanager
from http.client import HTTPConnection

import pytest

from tests.support.nodes import SECONDS_MAX
from tests.support.processes import need, running

pytestmark = pytest.mark.sockets(runs=1)

PROGRAM = """
import asyncio, os, signal, sys, threading
from gossip._host import backlog, interpreter_exit, phases, uvicorn as hooks, web_servers

def say(*words):
    os.write(1, f"{' '.join(map(str, words))}\\n".encode())

class Recorder:
    started = property(lambda self: self)
    def call(self, work, *arguments): return work(*arguments)
    def wait(self, work, *arguments): asyncio.run(work(*arguments))
    def soon(self, function): self.loop.call_soon_threadsafe(function)
    def has_registered(self): return True
    async def register_sockets(self, sockets):
        say("registered")
        if __name__ == "__main__":
            for name in sys.argv[1:]:
                signal.raise_signal(signal.Signals[name])
    async def drain(self, is_replaced): say("drain", is_replaced)
    async def withdraw(self, is_replaced): say("withdraw", is_replaced)

async def leave_process_nodes(): say("process nodes")
async def leave_all_nodes(): say("all nodes")
async def accept_backlog(worker): say("backlog")
def drain_apps():
    if "STOP_IN_START" in os.environ:
        signal.raise_signal(signal.SIGTERM)  # as the master repeats it in a reload
    say("apps")
def leave(): say("leave")
def close(): say("close")

def serve(attach):
    service = Recorder()
    service.loop = asyncio.new_event_loop()
    threading.Thread(target=service.loop.run_forever, daemon=True).start()
    phases.leave_process_nodes.add(leave_process_nodes)
    phases.leave_all_nodes.add(leave_all_nodes)
    phases.drain_apps_of_workers.add(drain_apps)
    phases.leave_blocking_nodes.add(leave)
    phases.stop_packet_threads.add(close)
    interpreter_exit.call_when_main_thread_ends(phases.main_thread_ended)
    attach(service)
    if "STOP_IN_START" in os.environ:
        threading.Timer(10, say, ["the exit has waited for a thread"]).start()
        say("registered")
        signal.raise_signal(signal.SIGTERM)

def app(environment, respond):
    respond("200 OK", [])
    return []

backlog.wait_until_accepted = accept_backlog
if "HIDE_MASTER" in os.environ:
    os.access = lambda *_: False
if __name__ == "__main__":
    import uvicorn
    signal.signal(signal.SIGINT, signal.default_int_handler)
    web_servers.call_at_start(serve)
    hooks.watch_shutdown()
    hooks.watch_termination()
    uvicorn.run(app, port=0, lifespan="off", ws="none", log_level="error")
else:
    web_servers.call_at_start(serve)
"""
EXIT = ["apps", "leave", "close"]


@pytest.mark.parametrize(
    ("signals", "expected"),
    [
        (["SIGTERM"], ["drain False", "withdraw False", "process nodes", "all nodes"]),
        (["SIGTERM", "SIGINT"], ["process nodes"]),
    ],
)
def test_uvicorn_runs_all_phases_unless_a_second_signal_comes(signals, expected):
    need("uvicorn")
    command = sys.executable, "-c", PROGRAM, *signals
    done = subprocess.run(command, capture_output=True, text=True, timeout=3 * SECONDS_MAX)
    assert done.stdout.splitlines() == ["registered", *expected], done.stderr
    assert done.returncode == -signal.SIGTERM


@contextmanager
def gunicorn(folder, *options, **variables):
    need("gunicorn")
    (folder / "recorded.py").write_text(PROGRAM)
    with socket.create_server(("127.0.0.1", 0)) as listener:
        descriptor = listener.fileno()
        with running(
            *(sys.executable, "-m", "gunicorn", "--preload", "recorded:app"),
            *("--bind", f"fd://{descriptor}", *options),
            cwd=folder,
            env=os.environ | variables,
            pass_fds=[descriptor],
            start_new_session=True,
        ) as server:
            assert server.stdout.readline() == "registered\n"
            server.address = listener.getsockname()
            yield server


def next_stop(server, *, has_successor):
    events = []
    while "close" not in events or (has_successor and "registered" not in events):
        events.append(server.stdout.readline().strip())
        assert events[-1], events
    return [each for each in events if each != "registered"]


@pytest.mark.parametrize("variables", [{}, {"HIDE_MASTER": "1"}], ids=["same user", "other user"])
def test_a_worker_of_gunicorn_knows_whether_its_master_stays(tmp_path, variables):
    with gunicorn(tmp_path, "--max-requests", "1", "--threads", "2", **variables) as server:
        server.send_signal(signal.SIGHUP)
        reload = ["drain True", "withdraw True", "withdraw True", *EXIT]
        assert next_stop(server, has_successor=True) == reload

        connection = HTTPConnection(*server.address)
        connection.request("GET", "/")
        connection.getresponse().close()
        connection.close()
        assert next_stop(server, has_successor=True) == ["withdraw True", *EXIT]

        server.terminate()
        stop = ["drain False", "withdraw False", "backlog", *EXIT]
        assert next_stop(server, has_successor=False) == stop


def test_another_child_of_the_master_is_not_taken_for_a_new_worker(tmp_path):
    config = tmp_path / "with_child.py"
    config.write_text("from subprocess import PIPE, Popen\nchild = Popen('cat', stdin=PIPE)")
    with gunicorn(tmp_path, "--config", str(config), "--threads", "2", HIDE_MASTER="1") as server:
        server.terminate()
        stop = ["drain False", "withdraw False", "backlog", *EXIT]
        assert next_stop(server, has_successor=False) == stop


def test_a_worker_of_uvicorn_knows_that_gunicorn_reloads(tmp_path):
    with gunicorn(tmp_path, "--worker-class", "uvicorn.workers.UvicornWorker") as server:
        server.send_signal(signal.SIGHUP)
        assert next(line for line in server.stdout if "drain" in line) == "drain True\n"


def test_a_starting_worker_of_uvicorn_leaves_at_sigterm_and_waits_for_no_thread(tmp_path):
    options = "--worker-class", "uvicorn.workers.UvicornWorker"
    with gunicorn(tmp_path, *options, STOP_IN_START="1") as server:
        assert [server.stdout.readline().strip() for _ in EXIT] == EXIT
        assert server.stdout.readline() == "registered\n"  # the master has replaced the worker


WAITS_FOR_ITS_STORE = """
import asyncio, signal, threading, gossip, uvicorn.server
from gossip._host.uvicorn import exit_at_sigterm_until_serve
from gossip._store.store import Store

async def wait_for_the_database(store):
    signal.pthread_kill(threading.main_thread().ident, signal.SIGTERM)
    await asyncio.Event().wait()

Store.open = wait_for_the_database
exit_at_sigterm_until_serve()
gossip.ProcessNode(store="store", bind="127.0.0.1:0").get()
"""


def test_a_worker_of_uvicorn_that_waits_for_its_store_logs_no_error_at_sigterm(tmp_path):
    need("uvicorn")
    command = sys.executable, "-c", WAITS_FOR_ITS_STORE
    done = subprocess.run(command, capture_output=True, cwd=tmp_path, timeout=3 * SECONDS_MAX)
    assert (done.returncode, done.stderr) == (-signal.SIGTERM, b"")


def test_a_serving_worker_of_uvicorn_still_dies_of_sigterm_after_its_leave(tmp_path):
    """An ordinary exit would wait for the threads of the program."""
    with gunicorn(tmp_path, "--worker-class", "uvicorn.workers.UvicornWorker") as server:
        server.terminate()
        assert server.stdout.read().splitlines()[-1] == "all nodes"


@pytest.mark.parametrize(
    ("workers", "limit", "is_replaced"),
    [
        (2, 0, True),
        pytest.param(1, 0, False, marks=pytest.mark.slow),
        pytest.param(2, 9, False, marks=pytest.mark.slow),
    ],
    ids=["recycled", "no master", "terminated"],
)
def test_a_worker_of_uvicorn_knows_whether_it_is_recycled(tmp_path, workers, limit, is_replaced):
    need("uvicorn")
    (tmp_path / "recorded.py").write_text(PROGRAM)
    with running(
        *(sys.executable, "-m", "uvicorn", "recorded:app", f"--app-dir={tmp_path}", "--port=0"),
        *("--lifespan=off", "--ws=none", f"--workers={workers}", f"--limit-max-requests={limit}"),
        start_new_session=True,
    ) as server:
        assert server.stdout.readline() == "registered\n"
        if limit:
            server.terminate()
        line = next(line for line in server.stdout if "drain" in line)
        os.killpg(server.pid, signal.SIGKILL)
    assert line == f"drain {is_replaced}\n"
