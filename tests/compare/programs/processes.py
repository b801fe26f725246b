"""Real programs and web servers that get real signals. A member in this process watches them.

A busy server has a proxy with a fixed upstream, which keeps six requests open. If it has a
service, it also gets requests by name. A busy plain program gets calls of its app.
"""

import os
import random
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from functools import partial
from http.client import HTTPConnection, HTTPException
from ipaddress import IPv4Address
from itertools import product
from pathlib import Path

import gossip
import gossip.blocking
from gossip.catalog.blocking import Services
from tests.compare.programs import hosted
from tests.compare.programs.trouble import Trouble
from tests.support.processes import running
from tests.support.waiting import stall

GUNICORN = "gunicorn {module}:flask_site() --bind {address}:{port} --workers 2"
COMMANDS = {
    "async": "{module} async",
    "blocking": "{module} blocking",
    "uvicorn": "uvicorn --factory {module}:fastapi_site --host {address} --port {port}",
    "gunicorn sync": GUNICORN,
    "gunicorn threads": f"{GUNICORN} --threads 4",
}
PLAIN = ("async", "blocking")
PAGES = [f"page-{number}" for number in range(60)]
KILL_SECONDS = 10  # as `docker stop`
GRACEFUL_SECONDS = 30  # as gunicorn and Kubernetes
SETUP_SECONDS = 120
STEADY_CALLERS = 90  # below the default concurrency


class Run(ExitStack):
    """One program with its callers."""

    def __init__(self, program, is_busy, has_service):
        super().__init__()
        self.program, self.is_busy, self.has_service = program, is_busy, has_service
        # Other processes play at the same time.
        self.address = str(IPv4Address("127.64.0.0") + os.getpid())
        self.workers = 2 if "gunicorn" in program else 1
        self.failures, self.lookups = [], []
        self._is_over = threading.Event()
        self._callers = []

    def start(self, *options, import_seconds=0, takes_entries=True):
        """Starts the program, and gives it entries."""
        label = os.urandom(8).hex()
        node = gossip.blocking.Node("caller", bind="127.0.0.1:0", label=label, state=True)
        self.threads = self.enter_context(ThreadPoolExecutor(10 + STEADY_CALLERS))
        self.node = self.enter_context(node)
        self.services = self.enter_context(Services(node))
        self.site = hosted.declare(gossip.blocking)
        self.enter_context(self.site.app.run(node, serve=takes_entries))
        self.callback(self.site.views.clear)  # or the app would wait for a successor
        self.callback(self._is_over.set)
        self.process = self.enter_context(self._launch(options, import_seconds))
        until(lambda: self.is_served(without=set()))
        until(lambda: self.program in PLAIN or self._get())
        self.first_workers = self.members()
        for page in PAGES:
            self.site.count.at_owner(page)
        assert len(self.site.views) < len(PAGES)

    def _launch(self, options, import_seconds):
        names = {"module": hosted.__name__, "address": self.address, "port": hosted.PORT}
        command = COMMANDS[self.program].format(**names).split()
        build = Path(gossip.__file__).parents[1]
        environment = os.environ | {
            "PYTHONPATH": f"{build}:{Path(__file__).parents[3]}",
            "GOSSIP_BIND": "127.0.0.1:0",
            "GOSSIP_SEEDS": str(self.node.address),
            "GOSSIP_LABEL": self.node.config.label,
            "IMPORT_SECONDS": str(import_seconds),
            "SERVICE_ADDRESS": self.address if self.has_service else "",
        }
        return running(
            *(sys.executable, "-m", *command, *options),
            cwd=build,  # the servers import from their working directory first
            env=environment,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )

    def members(self):
        return {each.name for each in self.node.members() if each.status == "alive"} - {"caller"}

    def is_served(self, *, without):
        assert self.process.poll() is None, f"{self.process.args} has ended"
        workers = self.members() - without
        try:
            for name in workers:
                self.site.work.at(name, 0.0)
        except gossip.GossipError:
            return False
        listed = {each.node for each in self.services.find("web")}
        return len(workers) == self.workers and (workers <= listed or not self.has_service)

    def begin_load(self, *, port_stays_open):
        if self.has_service and port_stays_open:
            self._repeat(lambda: self.lookups.append(self.services.pick("web")), 0.05)
        if self.is_busy and self.program in PLAIN:
            self._repeat(self._call, 0.02)
        elif self.is_busy:
            for _ in range(6):
                self._repeat(self._request if port_stays_open else self._get, 0.02)
            self._repeat(lambda: self.services.pick("web") and self._request(), 0.02)
        stall(0.5)

    def begin_steady_calls(self):
        """Keeps the workers' threads busy with calls of about 2 s."""

        def call(key):
            try:
                self.site.work_in_thread.at_owner(key, random.uniform(1.5, 2.5))
            except gossip.GossipError:
                self.failures.append("call")

        for key in range(STEADY_CALLERS):
            self._repeat(partial(call, key), 0)
        stall(3)

    def losses(self):
        self._is_over.set()
        for caller in self._callers:
            caller.result()
        return {
            "lost entries": sum(self.site.count.at_owner(page) != 2 for page in PAGES),
            "failed requests": len(self.failures),
            "empty lookups": self.lookups.count(None),
        }

    def stop(self, number, kill_seconds=KILL_SECONDS):
        began = time.monotonic()
        self.process.send_signal(number)
        with suppress(subprocess.TimeoutExpired):
            self.process.wait(kill_seconds)
        seconds = time.monotonic() - began
        with suppress(ProcessLookupError):
            os.killpg(self.process.pid, signal.SIGKILL)
        expected = -signal.SIGTERM if self.program == "uvicorn" else 0
        return {"time to the exit, s": seconds, "wrong exit codes": self.process.wait() != expected}

    def _repeat(self, action, pause):
        def repeat():
            while not self._is_over.wait(pause):
                action()

        self._callers.append(self.threads.submit(repeat))

    def _call(self):
        try:
            self.site.count.at_owner(os.urandom(1).hex())
        except gossip.GossipError:
            self.failures.append("call")

    def _request(self):
        if not self._get():
            self.failures.append("request")

    def _get(self):
        try:
            with closing(HTTPConnection(self.address, hosted.PORT, timeout=30)) as connection:
                connection.request("GET", "/")
                return connection.getresponse().status == 200
        except (OSError, HTTPException):
            return False


def until(condition):
    deadline = time.monotonic() + SETUP_SECONDS
    while not condition():
        assert time.monotonic() < deadline, "the program did not get that far"
        stall(0.1)


def terminate(run):
    run.start()
    run.begin_load(port_stays_open=False)
    return run.stop(signal.SIGTERM) | run.losses()


def terminate_under_steady_calls(run):
    """The entries are idle, but their worker hands them over only after a wait for its threads."""
    run.workers = 1  # so that it gets half of the calls
    run.start("--workers", "1")
    run.begin_steady_calls()
    return run.stop(signal.SIGTERM, GRACEFUL_SECONDS) | run.losses()


def signal_twice(run):
    """Whoever cuts a stop short accepts losses, so they are not measured."""
    run.start()
    run.threads.submit(run.site.work.at, min(run.first_workers), hosted.LONG_CALL_SECONDS)
    run.begin_load(port_stays_open=False)
    run.process.terminate()
    stall(2)
    return run.stop(signal.SIGINT)


def reload(run):
    """Only the new workers can take the entries."""
    run.start(import_seconds=2, takes_entries=False)
    run.begin_load(port_stays_open=True)
    run.process.send_signal(signal.SIGHUP)
    until(lambda: run.is_served(without=run.first_workers))
    until(lambda: not run.members() & run.first_workers)
    return run.losses()


def recycle(run):
    run.start("--max-requests", "30", import_seconds=1)
    run.begin_load(port_stays_open=True)
    until(lambda: not run.members() & run.first_workers)
    stall(1)  # the next workers import the program
    return run.losses()


EVENTS = {
    "SIGTERM": terminate,
    "SIGTERM under steady calls": terminate_under_steady_calls,
    "two signals": signal_twice,
    "SIGHUP": reload,
    "recycling": recycle,
}


def play(event, program, is_busy, has_service, _seed):
    for name in [name for name in os.environ if name.startswith("GOSSIP_")]:
        del os.environ[name]  # a developer's seeds or store
    with Run(program, is_busy, has_service) as run:
        return EVENTS[event](run)


def is_played(event, program, is_busy, has_service):
    if program in PLAIN and has_service:
        return False
    if event == "SIGTERM under steady calls":
        return program == "gunicorn sync" and is_busy and not has_service
    if event == "two signals":
        return is_busy
    if event == "recycling":
        return is_busy and "gunicorn" in program
    return event == "SIGTERM" or "gunicorn" in program


def name_of(event, program, is_busy, has_service):
    load = "busy" if is_busy else "idle"
    service = "a service" if has_service else "no service"
    return f"process: {event}, {program}, {load}, {service}"


TROUBLES = [
    Trouble(name_of(*case), partial(play, *case), has_processes=True)
    for case in product(EVENTS, COMMANDS, (False, True), (False, True))
    if is_played(*case)
]
