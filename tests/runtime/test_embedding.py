"""A node leaves an idle host asleep, and its thread leaves the host's signals and CPUs alone."""

import asyncio
import ctypes
import json
import os
import select
import signal
import sys
import threading
from contextlib import ExitStack
from importlib import metadata
from pathlib import Path

import pytest

import gossip
from gossip._io import clock, limits, shared_port
from tests.support.nodes import SECONDS_MAX, next_of, node, own_loopback
from tests.support.processes import running
from tests.support.waiting import stall, until

pytestmark = pytest.mark.sockets

ENVIRONMENT = {**os.environ, "PYTHONPATH": str(Path(gossip.__file__).parents[1])}

# Prints how often its loop woke in each period, apart from the end of that period.
IDLE_WORKER = """
import asyncio, json, selectors, sys, gossip

class Counting(selectors.DefaultSelector):
    sleeps = 0

    def select(self, timeout=None):
        Counting.sleeps += timeout != 0
        return super().select(timeout)

async def job() -> None: ...
async def load(key: str) -> None: ...
async def call(key: str) -> None: ...

async def count():
    while True:
        Counting.sleeps = 0
        await asyncio.sleep(4)
        print(Counting.sleeps - 1, flush=True)

async def main(settings):
    app = gossip.App("shop") if settings.pop("app", False) else None
    async with gossip.Node(**settings) as node:
        if app is None:
            await count()
        app.every(3600)(job)
        app.cache(ttl=60)(load)
        app.function(handover=gossip.Entries[str, int](), serial=False)(call)
        app.limit("limit", 10, per=1)
        app.presence("users")
        async with app.run(node):
            await count()

loop = asyncio.SelectorEventLoop(Counting())
loop.run_until_complete(main(json.loads(sys.argv[1])))
"""


async def first_beat(one):
    """The packet thread asks for this beat even if the loop is idle."""
    await until(lambda: one._driver.lag_monitor._latest)


def threads_named(name):
    tasks = Path("/proc/self/task")
    ours = (tasks / str(each.native_id) for each in threading.enumerate())
    return [int(task.name) for task in ours if (task / "comm").read_text() == f"{name}\n"]


@pytest.mark.slow
def test_idle_workers_wake_their_loops_rarely():
    """A starved machine causes beats, so one quiet period of each worker is enough."""
    bind = {"bind": f"{own_loopback()}:7946-7977"}
    allowed = [({}, 1), ({}, 1), ({"state": True}, 1), ({"app": True}, 4)]
    allowed.append(({"app_stall_timeout": 24}, 2))
    with ExitStack() as stack:
        commands = [(sys.executable, "-c", IDLE_WORKER, json.dumps(bind | it)) for it, _ in allowed]
        workers = [stack.enter_context(running(*each, env=ENVIRONMENT)) for each in commands]
        for worker, (settings, most) in zip(workers, allowed, strict=True):
            periods = zip(range(30), worker.stdout, strict=False)
            assert any(int(line) <= most for _, line in periods), settings


async def test_a_stall_that_uses_no_processor_time_is_reported_between_two_beats(monkeypatch):
    monkeypatch.setattr(limits, "LAG_INTERVAL_SECONDS", 0.02)
    monkeypatch.setattr(limits, "IDLE_BEAT_SECONDS", 1e9)
    async with node("a", driver="thread", loop_lag_bound=0.1) as a:
        events = a.events(gossip.LoopLagged)
        await first_beat(a)
        while not a._driver._worker.asked_at():
            stall(0.05)
        stall(0.11)
        assert (await next_of(events, gossip.LoopLagged)).seconds > 0.1


async def test_a_loop_that_waits_in_another_epoll_set_is_not_idle(monkeypatch):
    monkeypatch.setattr(limits, "LAG_INTERVAL_SECONDS", 0.02)
    async with node("a", driver="thread") as a:
        await first_beat(a)
        with select.epoll() as other:
            other.register(a._driver._worker.fileno())
            assert other.poll(SECONDS_MAX), "the packet thread asks for a beat"


@pytest.mark.slow
def test_a_loop_that_has_ended_is_stalled_although_the_next_loop_has_its_descriptor():
    """The epoll set of the second loop gets the number of the first one's, and is idle."""
    program = """
import asyncio, gossip, logging, os

async def start():
    settings = {"bind": "127.0.0.1:0", "driver": "thread", "app_stall_timeout": 1.0}
    node = await gossip.Memberlist("a", **settings).start()
    await asyncio.sleep(0.6)  # the packet thread's first look always asks for a beat
    return node

class Exit(logging.Handler):
    def emit(self, record):
        os._exit(0 if "app_stall_timeout" in record.msg else 1)

logging.getLogger("gossip").addHandler(Exit(logging.ERROR))
node = asyncio.run(start())
asyncio.run(asyncio.Event().wait())
"""
    with running(sys.executable, "-c", program, env=ENVIRONMENT) as child:
        assert child.wait(SECONDS_MAX) == 0


async def test_the_packet_thread_asks_for_a_beat_when_another_thread_has_run(monkeypatch):
    """That thread may have kept the GIL, while the loop still waits for events."""
    monkeypatch.setattr(limits, "LAG_INTERVAL_SECONDS", 0.02)
    monkeypatch.setattr(limits, "IDLE_BEAT_SECONDS", 1e9)
    async with node("a", driver="thread", loop_lag_bound=0.1) as a:
        events, done = a.events(gossip.LoopLagged), threading.Event()

        def keep_the_gil():
            while not done.wait(0.1):
                ctypes.PyDLL(None).usleep(300_000)

        (thread := threading.Thread(target=keep_the_gil)).start()
        try:
            await next_of(events, gossip.LoopLagged)
        finally:
            done.set()
            thread.join()


@pytest.mark.parametrize("now", [100.0, 100.3, 99.995])
def test_periodic_tasks_get_the_same_tick_and_never_one_twice(now, monkeypatch):
    monkeypatch.setattr(clock, "monotonic", lambda: now)
    assert now + clock.until_tick(1) == pytest.approx(101)
    assert now + clock.until_tick(2) == pytest.approx(102)


async def test_the_polls_of_a_port_pause_until_its_holder_ends():
    port, asked = gossip.Address(own_loopback(), 7946), []
    with shared_port.hold(port):
        await shared_port.pause(port, 0, lambda: False)
        waiting = asyncio.ensure_future(shared_port.pause(port, 0, lambda: not asked.append(1)))
        await until(lambda: asked)
        for _ in range(10):
            await asyncio.sleep(0)
        assert not waiting.done()
    await asyncio.wait_for(waiting, SECONDS_MAX)
    await shared_port.pause(port, 0, lambda: True)


SIGWAIT = """
import asyncio, os, signal, gossip

async def main():
    async with gossip.Node("a", bind="127.0.0.1:0", driver="thread"):
        assert not signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
        os.kill(os.getpid(), signal.SIGTERM)
        print(signal.sigwait({signal.SIGTERM}).name)

asyncio.run(main())
"""


def test_a_signal_that_the_program_blocks_waits_for_its_sigwait():
    with running(sys.executable, "-c", SIGWAIT, env=ENVIRONMENT) as child:
        assert child.stdout.read() == "SIGTERM\n"


async def test_the_packet_thread_has_a_name_the_cpus_of_its_host_and_only_fault_signals():
    async with node("a", driver="thread"):
        (thread,) = threads_named("gossip packets")
        assert os.sched_getaffinity(thread) == os.sched_getaffinity(0)
        status = Path(f"/proc/self/task/{thread}/status").read_text()
        mask = int(status.split("SigBlk:")[1].split()[0], 16)
        blocked = {each for each in signal.Signals if mask >> (each - 1) & 1}
        assert {signal.SIGTERM, signal.SIGINT, signal.SIGCHLD, signal.SIGALRM} < blocked
        assert not {signal.SIGSEGV, signal.SIGABRT} & blocked


async def test_thread_cpus_pins_only_the_packet_thread():
    cpus = os.sched_getaffinity(0)
    async with node("a", driver="thread", thread_cpus={max(cpus)}):
        (thread,) = threads_named("gossip packets")
        assert (os.sched_getaffinity(thread), os.sched_getaffinity(0)) == ({max(cpus)}, cpus)


@pytest.mark.parametrize("driver", ["thread", "asyncio"])
async def test_thread_cpus_that_cannot_be_used_are_logged(driver, caplog):
    async with node("a", driver=driver, thread_cpus=[60_000]):
        assert "thread_cpus" in caplog.text


@pytest.mark.parametrize("cpus", [[], 0, "0", b"0", [-1], [True], [1.0], [1 << 40]])
def test_thread_cpus_must_be_cpu_numbers(cpus):
    with pytest.raises(gossip.ConfigError, match="thread_cpus"):
        gossip.Config(thread_cpus=cpus)


def test_a_process_keeps_its_version_when_another_is_installed(tmp_path, monkeypatch):
    running_version = gossip.__version__
    (folder := tmp_path / "gossip_core-99.0.dist-info").mkdir()
    (folder / "METADATA").write_text("Name: gossip-core\nVersion: 99.0\n")
    monkeypatch.syspath_prepend(tmp_path)
    assert metadata.version("gossip-core") == "99.0"
    assert gossip.__version__ == running_version
