"""What the pool sees when a program ends without having closed its node."""

import subprocess
import sys

import pytest

import gossip
from gossip._serf.snapshot import replay
from gossip.blocking import Node
from tests.support.nodes import SECONDS_MAX
from tests.support.processes import need

pytestmark = pytest.mark.sockets


START = """
import sys
def start(**settings):
    from gossip.blocking import Node
    return Node("program", bind="127.0.0.1:0", seeds=sys.argv[1:], **settings).start()
"""

ON_A_DAEMON_THREAD = """
import asyncio, atexit, sys, threading
loop = asyncio.new_event_loop()
threading.Thread(target=loop.run_forever, daemon=True).start()
def run(work):
    return asyncio.run_coroutine_threadsafe(work, loop).result()
def leave():
    run(node.ping("witness"))
    run(node.__aexit__(None, None, None))
atexit.register(leave)
import gossip
node = gossip.Node("program", bind="127.0.0.1:0", seeds=sys.argv[1:], probe_timeout=10,
                   probe_interval=10)
run(node.start())
"""

FORKS = """
import os, warnings
warnings.filterwarnings("ignore", ".*use of fork", DeprecationWarning)  # since Python 3.12
node = start()
if os.fork() == 0:
    sys.exit()
os.wait()
node.ping("witness")
assert node.local_member.status == "alive"
os._exit(0)
"""

SURVIVES_AN_ERROR = """
import code
node = start()
console = code.InteractiveInterpreter()
console.write = len
console.runsource("1 / 0")
"""

CELERY_CHILD = """
import os
from celery.signals import worker_process_shutdown
node = start()
worker_process_shutdown.send(None, pid=os.getpid(), exitcode=0)
os._exit(0)
"""

RQ_JOB = """
import rq
nodes = []

class Worker(rq.Worker):
    execution = None

    def __init__(self):
        pass  # no Redis

    def perform_job(self, *_):
        nodes.append(start())
        for method in {methods}:
            getattr(self, method)()

def needs_the_node(self):
    assert nodes[0].alive()

for method in {methods}:
    setattr(Worker, method, needs_the_node)

Worker().main_work_horse(None, None)
"""

THREAD_HANGS_AT_EXIT = """
import threading, gossip.blocking, logging
logging.disable()
site, began = gossip.blocking.App("site"), threading.Event()

@site.function(timeout=600)
def export() -> None:
    began.set()
    threading.Event().wait()

def call():
    try:
        export.at("program")
    except gossip.GossipError:
        pass

site.start(node := start(drain_timeout=1))
threading.Thread(target=call, daemon=True).start()
began.wait()
"""

CALL_RUNS_AT_EXIT = """
import asyncio, threading, gossip.blocking, gossip._io.limits
gossip._io.limits.LOOP_END_SECONDS = 0.1  # what the exit gets without the setting
site, began = gossip.blocking.App("site"), threading.Event()

@site.function(timeout=60)
async def export() -> None:
    began.set()
    await asyncio.sleep(1)

site.start(node := start(drain_timeout=50))
threading.Thread(target=export.at, args=["program"], daemon=True).start()
began.wait()
"""

DELIVERS_AT_CLOSE = """
import asyncio, gossip._io.limits, gossip._link.manager
gossip._io.limits.LOOP_END_SECONDS = 2  # as if the earlier steps had used up the rest
gossip._link.manager.Links._wait_for_delivery = lambda *_: asyncio.sleep(2.5)
node = start(topics=True)
node.leave()
"""


def end_of(program, code=0):
    """Runs a program, and returns the class of the event that ends its membership."""
    with Node("witness", bind="127.0.0.1:0") as witness:
        events = witness.events(gossip.MemberLeft, gossip.MemberFailed, snapshot=False)
        command = [sys.executable, "-c", START + program, str(witness.address)]
        ended = subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)
        assert (ended.returncode, bool(ended.stderr)) == (code, code == 1), ended.stderr
        return type(events.get(timeout=SECONDS_MAX))


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "code", "event"),
    [
        pytest.param("node = start(); sys.exit(3)", 3, gossip.MemberLeft, id="exit"),
        pytest.param("start()", 0, gossip.MemberLeft, id="forgotten"),
        pytest.param("node = start(); 1 / 0", 1, gossip.MemberFailed, id="exception"),
        pytest.param(SURVIVES_AN_ERROR, 0, gossip.MemberLeft, id="caught-exception"),
        pytest.param(CALL_RUNS_AT_EXIT, 0, gossip.MemberLeft, id="drain-timeout"),
        pytest.param(THREAD_HANGS_AT_EXIT, 0, gossip.MemberLeft, id="drain-timeout-of-a-thread"),
        pytest.param(DELIVERS_AT_CLOSE, 0, gossip.MemberLeft, id="slow-link"),
        pytest.param(DELIVERS_AT_CLOSE + "node.close()", 0, gossip.MemberLeft, id="slow-close"),
        pytest.param(FORKS, 0, gossip.MemberFailed, id="only-a-child-exits"),
        pytest.param(ON_A_DAEMON_THREAD, 0, gossip.MemberLeft, id="daemon-thread"),
    ],
)
def test_only_a_normal_exit_is_a_leave(program, code, event):
    assert end_of(program, code) is event


@pytest.mark.slow
def test_a_child_of_celery_leaves_although_it_runs_no_exit_handlers():
    need("celery")
    assert end_of(CELERY_CHILD) is gossip.MemberLeft


@pytest.mark.parametrize(
    "steps", ["job_success", "job_retry", "job_failure exception", "exception job_failure"]
)
def test_the_process_of_a_job_of_rq_leaves_although_it_runs_no_exit_handlers(steps):
    need("rq")
    import rq

    methods = [f"handle_{step}" for step in steps.split()]
    assert all(hasattr(rq.Worker, method) for method in methods)
    assert end_of(RQ_JOB.format(methods=methods)) is gossip.MemberLeft


@pytest.mark.slow
def test_the_snapshot_still_has_the_members_after_a_leave_at_exit(tmp_path):
    path = tmp_path / "snapshot"
    assert end_of(f"node = start(snapshot_path={str(path)!r})") is gossip.MemberLeft
    before = replay(path.read_bytes(), rejoin_after_leave=False)
    assert "witness" in before.alive
