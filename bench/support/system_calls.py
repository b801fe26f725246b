"""Counts the system calls of a node's packet thread, or of a whole program, with strace."""

from __future__ import annotations

import itertools
import os
import re
import signal
import socket
import statistics
import subprocess
import sys
from collections import defaultdict
from pathlib import Path
from tempfile import TemporaryDirectory

from bench.support import lab, packets

BURSTS, PINGS = 20, 10
PATIENCE_SECONDS = 60
DEPENDS_ON_HOST = re.compile(r"clock_gettime\(|recvmmsg\(.* EAGAIN")
"""Only some kernels need a system call to read the clock. And the thread reads the socket once more
only if the last batch was quick."""

NOT_COUNTED = "futex", "epoll_wait", "epoll_pwait", "clock_gettime", "getpid"
"""In a whole program, the waits depend on the order of its threads, and the others on the kernel
and on the version of asyncio."""


def of_a_ping() -> float:
    """The calls for one of ten pings that wait in the socket together. The cheapest burst counts,
    because the thread's timers add calls to the others."""
    with TemporaryDirectory() as folder:
        tracer = "strace", "--follow-forks", "--output-separately", f"--output={folder}/thread"
        with lab.running(node := lab.ours(driver="thread", under=tracer)):
            _send_bursts(node)
        logs = (path.read_text() for path in Path(folder).iterdir())
        log = max(logs, key=lambda text: text.count("sendmmsg("))
    calls = [line for line in log.splitlines() if not DEPENDS_ON_HOST.match(line)]
    answered, ends = 0, []
    for number, call in enumerate(calls):
        if sent := re.fullmatch(r"sendmmsg\(.* = (\d+)", call):
            answered += int(sent[1])
            ends += [number] * (answered % PINGS == 0)
    assert len(ends) == BURSTS, f"{answered} answers in {len(ends)} bursts"
    return min(end - start for start, end in itertools.pairwise(ends)) / PINGS


def _send_bursts(tracer: lab.Node) -> None:
    """While strace is stopped, the node cannot begin a system call. So it finds a whole burst."""
    with socket.socket(type=socket.SOCK_DGRAM) as sender:
        sender.settimeout(PATIENCE_SECONDS)
        sender.bind(("127.0.0.1", packets.PORT))
        for _ in range(BURSTS):
            os.kill(tracer.pid, signal.SIGSTOP)
            try:
                os.waitpid(tracer.pid, os.WUNTRACED)
                for ping in packets.pings(PINGS):
                    sender.sendto(ping, ("127.0.0.1", tracer.port))
            finally:
                os.kill(tracer.pid, signal.SIGCONT)
            for _ in range(PINGS):
                sender.recv(2000)


def mark(name: str) -> None:
    """In the measured program: ends one repetition of the work with this name."""
    os.access(f"mark:{name}", os.F_OK)


def between_marks(module: str) -> dict[str, int]:
    """Runs a module, and returns the calls of all its threads for one repetition of each work. The
    most common number counts, because timers add calls to some repetitions."""
    with TemporaryDirectory() as folder:
        log = Path(folder, "log")
        tracer = "strace", "--follow-forks", f"--output={log}"
        subprocess.run([*tracer, sys.executable, "-P", "-m", module], check=True)
        calls = re.findall(r'^\d+ +(\w+)\((?:.*"mark:(\w+)")?', log.read_text(), re.M)
    counts, count = defaultdict(list), 0
    for call, name in calls:
        if name:
            counts[name].append(count)
            count = 0
        elif call not in NOT_COUNTED:
            count += 1
    return {name: statistics.mode(each) for name, each in counts.items()}
