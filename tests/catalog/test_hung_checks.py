"""Scripts that cannot be killed, and name lookups that do not return."""

import asyncio
import os
import signal
import socket
import subprocess
import threading

import pytest

from gossip.catalog import Health, Script, check_runner, subprocesses
from gossip.catalog.check_dns_lookup import resolve_host
from tests.support.catalog_nodes import SECONDS_MAX, services
from tests.support.waiting import until

pytestmark = pytest.mark.sockets(runs=1)


@pytest.fixture
def unkillable(monkeypatch):
    """Lists the started processes. Their groups refuse signals, as under sudo."""
    started = []

    class Recorded(subprocess.Popen):
        def __init__(self, *args, **options):
            super().__init__(*args, **options)
            started.append(self)

    def refuse(*_):
        raise PermissionError

    monkeypatch.setattr(subprocess, "Popen", Recorded)
    monkeypatch.setattr(os, "killpg", refuse)
    monkeypatch.setattr(subprocesses, "EXIT_SECONDS", 0.01)
    monkeypatch.setattr(check_runner, "FIRST_RUN_SECONDS", 0)
    yield started
    for each in started:
        each.send_signal(signal.SIGKILL)
        each.wait()


async def test_a_script_that_cannot_be_killed_times_out_and_does_not_pile_up(unkillable, caplog):
    async with asyncio.timeout(SECONDS_MAX), services("a") as a:
        for timeout in 0.01, 0.02:  # the second registration replaces the check's runner
            check = Script(["sleep", "60"], interval=1, timeout=timeout, status=Health.PASSING)
            await a.register("web", check=check)
            await until(lambda t=timeout: f"within {t} s" in a.own_checks["service:web"].output)
        assert a.own_checks["service:web"].status == "critical"
        [first] = unkillable
        assert caplog.text.count(f"process {first.pid} ") == 1
        first.kill()
        await a.register("web", check=Script(["sleep", "60"], timeout=3600))
        await until(lambda: len(unkillable) == 2)
    assert unkillable[1].returncode is None  # it has not prevented the close


async def test_a_name_that_hangs_delays_no_other_name(monkeypatch):
    released, hanging = threading.Event(), []

    def lookup(host, *_, flags=0):
        if flags:
            raise socket.gaierror
        if host == "slow.test":
            hanging.append(host)
            released.wait()
        return [host]

    monkeypatch.setattr(socket, "getaddrinfo", lookup)
    slow = asyncio.gather(*(resolve_host("slow.test", 80) for _ in range(20)))
    try:
        await until(lambda: len(hanging) >= 4)
        assert await asyncio.wait_for(resolve_host("quick.test", 80), SECONDS_MAX) == ["quick.test"]
        assert len(hanging) == 4
    finally:
        released.set()
        await slow
