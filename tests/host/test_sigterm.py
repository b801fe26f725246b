"""A process that serves an app hands over at a signal that nothing handles, and then dies of it."""

import asyncio
import os
import re
import shutil
import signal
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest

import gossip
import gossip.blocking
from gossip._app.limits import DRAIN_SECONDS
from tests.support import processes, unguarded_worker
from tests.support.nodes import SECONDS_MAX, blocking_node
from tests.support.waiting import repeat

pytestmark = pytest.mark.sockets(runs=1)

PAGES = [f"page-{number}" for number in range(40)]
AS_FIRST_PROCESS = "unshare", "--pid", "--fork", "--kill-child"


class Pair:
    """A worker in this process, which stays, and the one that a test stops."""

    def __init__(self, stack):
        self._stack = stack
        self._threads = stack.enter_context(ThreadPoolExecutor(1))
        site, self.views, self._count, self._hold = unguarded_worker.declare(gossip.blocking)
        self._node = stack.enter_context(blocking_node("new"))
        stack.enter_context(site.run(self._node))
        stack.callback(self.views.clear)  # or its stop would wait for a successor

    def start(self, program, *prefix, has_entries=True, **variables):
        command = *prefix, sys.executable, "-P", unguarded_worker.__file__, program
        roots = Path(gossip.__file__).parents[1], Path(__file__).parents[2]
        environment = os.environ | {"PYTHONPATH": os.pathsep.join(map(str, roots))} | variables
        running = processes.running(
            *command,
            str(self._node.address),
            env=environment,
            stdin=subprocess.PIPE,
            start_new_session=True,
        )
        self.old = old = self._stack.enter_context(running)
        assert old.stdout.readline() == "ready\n"
        if has_entries:
            for page in PAGES:
                self._count.at_owner(page)
            assert len(self.views) < len(PAGES)
        return old

    def hold_a_call(self):
        self._threads.submit(self._hold.at, "old")
        assert self.old.stdout.readline() == "holding\n"

    def assert_has_left(self):
        assert self.views.items() >= dict.fromkeys(PAGES, 1).items()
        assert self._node.member("old").status == "left"


@pytest.fixture
def pair():
    with ExitStack() as stack:
        yield Pair(stack)


def slow(*values):
    return pytest.param(*values, marks=pytest.mark.slow)


@pytest.mark.parametrize(
    ("program", "number"),
    [
        ("blocking", signal.SIGTERM),
        slow("blocking", signal.SIGHUP),
        slow("no block", signal.SIGTERM),
        slow("library call", signal.SIGTERM),
        slow("stubborn loop", signal.SIGTERM),
        slow("faulthandler", signal.SIGTERM),
    ],
)
def test_a_blocking_program_hands_over_and_dies_of_sigterm(pair, program, number):
    old = pair.start(program)
    old.send_signal(number)
    assert old.wait(SECONDS_MAX) == -signal.SIGTERM
    assert "exits" not in old.stdout.read()
    pair.assert_has_left()


@pytest.mark.slow
@pytest.mark.parametrize("program", ["asyncio", "uvloop", "loop of a thread"])
def test_the_block_of_an_async_app_is_cancelled_while_the_app_still_serves(pair, program):
    if program == "uvloop":
        processes.need("uvloop")
    old = pair.start(program)
    old.terminate()
    assert old.wait(SECONDS_MAX) == -signal.SIGTERM
    pair.assert_has_left()
    assert pair.views["in finally"] == 1


@pytest.mark.slow
@pytest.mark.parametrize("program", ["uvicorn that starts first", "uvicorn that is imported late"])
def test_a_program_that_embeds_uvicorn_hands_over_in_any_order(pair, program):
    processes.need("uvicorn")
    old = pair.start(program)
    old.terminate()
    assert old.wait(SECONDS_MAX) == -signal.SIGTERM
    pair.assert_has_left()


@pytest.mark.slow
@pytest.mark.parametrize("program", ["consumer", "gevent"])
def test_a_waiting_main_thread_is_interrupted_before_the_handover_ends(pair, program):
    if program == "gevent":
        processes.need("gevent")
    old = pair.start(program)
    old.terminate()
    assert (old.wait(SECONDS_MAX), old.stdout.read()) == (-signal.SIGTERM, "interrupted\n")
    pair.assert_has_left()


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
@pytest.mark.parametrize("program", ["own handler", "earlier handler"])
def test_the_handler_of_the_program_wins_and_also_gets_a_sighup(pair, program, number):
    old = pair.start(program)
    old.send_signal(number)
    assert old.wait(SECONDS_MAX) == 3
    pair.assert_has_left()


@pytest.mark.slow
@pytest.mark.parametrize("program", ["nohup", "parent of a fork"])
def test_an_ignored_sighup_and_the_signal_of_a_child_do_not_end_the_program(pair, program):
    old = pair.start(program)
    old.communicate("\n", SECONDS_MAX)
    assert old.returncode == 0


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "first"),
    [
        ("end of session", "SIGHUP"),
        ("end of session", "SIGTERM"),
        ("end of session with handle_signals", "SIGTERM"),
    ],
)
def test_a_sighup_becomes_no_second_sigterm(pair, program, first):
    old = pair.start(program, has_entries=False, FIRST=first)
    assert (old.wait(SECONDS_MAX), old.stdout.read()) == (0, "1\n")


@pytest.mark.slow
def test_a_sigterm_does_not_cut_the_stop_of_a_program_that_exits_already(pair):
    old = pair.start("slow stop")
    old.stdin.write("\n")
    old.stdin.flush()
    assert old.stdout.readline() == "stopping\n"
    old.terminate()
    assert old.wait(SECONDS_MAX) == -signal.SIGTERM
    pair.assert_has_left()


@pytest.mark.slow
def test_a_child_of_multiprocessing_hands_over_at_terminate(pair):
    parent = pair.start("child of multiprocessing")
    assert parent.communicate("\n", SECONDS_MAX)[0] == f"{-signal.SIGTERM}\n"
    assert parent.returncode == 0
    pair.assert_has_left()


@pytest.mark.slow
def test_a_warm_shutdown_of_celery_is_left_to_celery(pair):
    processes.need("celery")
    worker = pair.start("celery", C_FORCE_ROOT="1")
    worker.terminate()
    assert worker.wait(SECONDS_MAX) == 0
    pair.assert_has_left()


@pytest.mark.slow
@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGHUP])
def test_the_first_process_of_a_container_hands_over_and_exits_with_143(pair, number):
    if not shutil.which("unshare") or subprocess.call([*AS_FIRST_PROCESS, "true"]):
        pytest.skip("needs a PID namespace")
    outer = pair.start("blocking", *AS_FIRST_PROCESS)
    stats = (each.read_text() for each in Path("/proc").glob("[0-9]*/stat") if each.exists())
    [first] = [int(each.split()[0]) for each in stats if re.search(rf"\) . {outer.pid} ", each)]
    os.kill(first, number)
    assert outer.wait(SECONDS_MAX) == 143
    pair.assert_has_left()


@pytest.mark.slow
@pytest.mark.parametrize("program", ["computation", "blocked loop"])
def test_a_process_that_cannot_hand_over_still_dies(pair, program):
    old = pair.start(program, has_entries=False)
    old.terminate()
    assert old.wait(SECONDS_MAX) == -signal.SIGTERM


@pytest.mark.slow
def test_a_second_signal_kills_at_once(pair):
    old = pair.start("blocking")
    pair.hold_a_call()

    async def keep_signalling():
        ended = asyncio.ensure_future(asyncio.to_thread(old.wait, DRAIN_SECONDS / 2))
        return await repeat(lambda: asyncio.to_thread(old.terminate), until=ended, every=0.1)

    assert asyncio.run(keep_signalling()) == -signal.SIGTERM


@pytest.mark.slow
def test_a_handler_that_outlives_the_app_writes_into_no_file(pair):
    old = pair.start("faulthandler after the block", has_entries=False)
    old.terminate()
    assert (old.wait(SECONDS_MAX), old.stdout.read()) == (-signal.SIGTERM, "")


def is_caught(number):
    [mask] = re.findall(r"SigCgt:\s*(\w+)", Path("/proc/self/status").read_text())
    return bool(int(mask, 16) >> (number - 1) & 1)


@pytest.mark.parametrize(
    ("serve", "patch", "is_guarded"), [(True, "", True), (False, "", False), (True, "0", False)]
)
def test_the_handlers_and_their_thread_last_while_any_app_serves(
    monkeypatch, serve, patch, is_guarded
):
    def found():
        has_thread = any(each.name == "gossip signals" for each in threading.enumerate())
        return {has_thread, is_caught(signal.SIGTERM), is_caught(signal.SIGHUP)}

    monkeypatch.setenv("GOSSIP_PATCH", patch)
    with ExitStack() as stack:
        for number in signal.SIGTERM, signal.SIGHUP:
            stack.callback(signal.signal, number, signal.signal(number, signal.SIG_DFL))
        node = stack.enter_context(blocking_node("a"))
        with gossip.blocking.App("outer").run(node, serve=serve):
            with gossip.blocking.App("inner").run(node, serve=serve):
                pass
            assert found() == {is_guarded}
        assert found() == {False}
