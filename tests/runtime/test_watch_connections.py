"""Connections between real processes that stay open: their ends, and what keeps them."""

from __future__ import annotations

import asyncio
import os
import signal
import socket
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

import gossip
from gossip._io.tcp import TCP_KEEPIDLE
from tests.support import waiting
from tests.support.nodes import SECONDS_MAX, node
from tests.support.processes import running

from .helpers import connections_of

pytestmark = pytest.mark.sockets


# Whom to watch is looked at once a probe interval; a slow machine has time to refute.
WATCHING = {
    "crash_evidence": True,
    "probe_interval": 0.2,
    "probe_timeout": 0.2,
    "suspicion_mult": 34,
}

# A node that forks: its child lives until nobody can write to it any more.
FORKS = """
import asyncio, os, sys, gossip, warnings
warnings.simplefilter("ignore", DeprecationWarning)

async def main():
    async with gossip.Memberlist("b", bind="127.0.0.1:0", seeds=[sys.argv[1]],
                                 crash_evidence=True, plaintext=True):
        asked, ask = os.pipe()
        if os.fork() == 0:
            os.close(ask)
            sys.stdin.read()
            os._exit(0)
        print("forked", flush=True)
        await asyncio.Event().wait()

asyncio.run(main())
"""


async def until(watched: gossip.Memberlist, condition: Callable[[dict[str, int]], bool]) -> None:
    """Waits until the counters of a node are so; it probes often, so it has events."""
    async with asyncio.timeout(SECONDS_MAX):
        async for _ in watched.events(gossip.PingCompleted):
            if condition(watched.stats().core):
                return


async def test_two_nodes_watch_each_other_and_part_without_a_probe() -> None:
    async with node("a", **WATCHING, report_pings=True) as a:
        async with node("b", a, **WATCHING) as b:
            await until(a, lambda core: core["members_watched"] == core["watched_by"] == 1)
            await waiting.until(lambda: not b.stats().core["streams_open"])
            while len(connections := connections_of(a)) != 2:  # one dialed, one accepted
                await a.ping("b")
            for descriptor, *_ in connections:
                with socket.socket(fileno=os.dup(descriptor)) as sock:
                    assert sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY)
                    assert sock.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
                    assert sock.getsockopt(socket.IPPROTO_TCP, TCP_KEEPIDLE) == 120
        await waiting.until(lambda: not a.stats().core["members_watched"])
        assert a.stats().core["watches_ended"] == 0


LIKE_MACOS = """
import socket
socket.TCP_KEEPALIVE = socket.TCP_KEEPIDLE
del socket.TCP_KEEPIDLE, socket.TCP_INFO
import gossip._virtual.tcp
from gossip._io.tcp import tune
with socket.socket() as sock:
    tune(sock)
    print(sock.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPALIVE))
"""


def test_a_silent_stream_is_kept_alive_on_macos_too():
    """It has another name for the option, which the simulator needs as well."""
    environment = {**os.environ, "PYTHONPATH": str(Path(gossip.__file__).parents[1])}
    assert subprocess.check_output([sys.executable, "-c", LIKE_MACOS], env=environment) == b"120\n"


@pytest.mark.slow
async def test_the_end_of_a_process_is_noticed_though_its_child_lives() -> None:
    async with node("a", **WATCHING, report_pings=True) as a:
        command = sys.executable, "-c", FORKS, str(a.address)
        environment = {**os.environ, "PYTHONPATH": str(Path(gossip.__file__).parents[1])}
        with running(*command, env=environment, stdin=-1) as child:
            assert child.stdout is not None
            assert await asyncio.to_thread(child.stdout.readline) == "forked\n"
            await until(a, lambda core: core["members_watched"] == 1)
            port = next(member for member in a.members() if member.name == "b").address
            child.send_signal(signal.SIGKILL)
            await waiting.until(lambda: a.stats().core["watches_ended"])
            child.wait()  # its connections may end before its other sockets do
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as successor:
                successor.bind((port.host, port.port))  # nobody has it any more
