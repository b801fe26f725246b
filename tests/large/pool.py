"""Starts and stops the processes of `worker.py`, and reads their records."""

import base64
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

from tests.interop.lab.releases import site_of
from tests.large import worker
from tests.support.waiting import stall

WORKERS_PER_MACHINE = 8
WAIT_SECONDS = 120
SPARE_GIGABYTES = 1.5
# The checkout comes last in the path, so that it does not hide an installed or released package.
PROGRAM = f"""
import sys
sys.path.append({str(Path(__file__).resolve().parents[2])!r})
from {worker.__name__} import main
main()
"""


class Aborted(Exception):
    """The run cannot go on."""


def available_gigabytes():
    return int(re.search(r"MemAvailable:\s+(\d+)", Path("/proc/meminfo").read_text())[1]) / 1e6


def is_alive(pid):
    return Path(f"/proc/{pid}").exists()


class Pool:
    """Each loopback address stands for one machine.

    Attributes:
        pids: of the workers that should run, by name, oldest first.
        ended_at: when each other worker got its signal.
        records: by kind. The caller clears them.
    """

    def __init__(self, folder, store, calls_per_second):
        self._calls_per_second = calls_per_second
        self.pids, self.ended_at, self.records = {}, {}, defaultdict(list)
        self._folder, self._hosts, self._parents = folder, {}, {}
        key = base64.b64encode(os.urandom(32)).decode()
        inherited = {name: text for name, text in os.environ.items() if "GOSSIP_" not in name}
        self._environment = inherited | {"GOSSIP_KEY": key, "GOSSIP_STORE": store}
        for name in "log", "records", "rate":
            (folder / name).write_text("")
        self._file, self._unread = (folder / "records").open(), ""

    def close(self):
        for parent in self._parents.values():
            parent.communicate()
        self._file.close()

    def start(self, count, release):
        """Returns when the new workers serve. `release` is None for today's package."""
        machines = [*dict.fromkeys(self._hosts[name] for name in self.pids)]
        names = {self._fork(release, machines[-3:]) for _ in range(count)}
        self._wait_for("start", lambda: names - self._senders_of("started"))
        self.resume_calls()

    def stop(self, names):
        self._end(names, signal.SIGTERM)
        if failed := {*names} - self._senders_of("stopped"):
            raise Aborted(f"the stop of {sorted(failed)} has failed")

    def kill(self, names):
        self._end(names, signal.SIGKILL)

    def resume_calls(self):
        (self._folder / "rate").write_text(str(self._calls_per_second / max(1, len(self.pids))))

    def views(self):
        """Ends all calls, and returns the dict of each worker."""
        (self._folder / "rate").write_text("0")
        deadline = time.monotonic() + WAIT_SECONDS
        while any(each["calls"] for each in self._reports()):
            if time.monotonic() > deadline:
                raise Aborted("some calls do not end")
        # An owner may have reported before the last call of another worker.
        return {each["worker"]: each["views"] for each in self._reports()}

    def _reports(self):
        self._check()
        for pid in self.pids.values():
            os.kill(pid, signal.SIGUSR1)
        self._wait_for("report", lambda: self.pids.keys() - self._senders_of("report"))
        return self.records.pop("report")

    def _fork(self, release, seeds):
        number = len(self._hosts)
        name, machine = f"web-7d9c5b6f4-{number:05}", number // WORKERS_PER_MACHINE
        host = self._hosts[name] = f"127.1.{machine // 250}.{machine % 250 + 1}"
        settings = {"name": name, "host": host, "seeds": seeds or [host], "is_first": not number}
        parent = self._parent(release)
        print(json.dumps(settings), file=parent.stdin, flush=True)
        self.pids[name] = int(parent.stdout.readline())
        return name

    def _parent(self, release):
        if release not in self._parents:
            path = {"PYTHONPATH": str(site_of(release))} if release else {}
            self._parents[release] = subprocess.Popen(
                [sys.executable, "-P", "-c", PROGRAM, self._folder],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
                env=self._environment | path,
            )
        return self._parents[release]

    def _end(self, names, signal_number):
        pids = {name: self.pids.pop(name) for name in names}
        for name, pid in pids.items():
            self.ended_at[name] = time.monotonic()
            os.kill(pid, signal_number)
        self._wait_for("end", lambda: [name for name, pid in pids.items() if is_alive(pid)])

    def _senders_of(self, kind):
        *lines, self._unread = (self._unread + self._file.read()).split("\n")
        for record in map(json.loads, lines):
            self.records[record["kind"]].append(record)
        return {each["worker"] for each in self.records[kind]}

    def _wait_for(self, verb, late_workers):
        deadline = time.monotonic() + WAIT_SECONDS
        while late := late_workers():
            if time.monotonic() > deadline:
                raise Aborted(f"{sorted(late)} did not {verb} within {WAIT_SECONDS} s")
            self._check()
            stall(0.2)

    def _check(self):
        if ended := [name for name, pid in self.pids.items() if not is_alive(pid)]:
            raise Aborted(f"{ended} have ended by themselves")
        if available_gigabytes() < SPARE_GIGABYTES:
            raise Aborted(f"the machine has too little memory for {len(self.pids)} workers")
